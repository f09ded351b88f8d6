package agent

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func copyAt(file string, lasts time.Duration, key *string) *offlineCache {
	a := &agent{Tell: func(bool, string) {}, CopyKey: func() (string, error) { return *key, nil }, config: Config{CopyFile: file, CopyFor: lasts}}
	return a.openCache()
}

// The cache follows a key change, and serves nothing past its maximum age or its lease. Proxied responses cannot evict the
// secrets of templates.
func TestCopy(t *testing.T) {
	file, key := filepath.Join(t.TempDir(), "copy"), "first"
	c := copyAt(file, time.Hour, &key)
	c.put("template", []byte(`1`), time.Time{})
	c.put("ended", []byte(`1`), time.Now().Add(-time.Second))
	for i := range 20 {
		c.put(fmt.Sprint(apiPrefix, i), []byte(`"`+strings.Repeat("a", maxResponse)+`"`), time.Time{})
	}
	for _, key = range []string{"first", "second"} {
		if err := c.save(); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]bool{"template": true, "ended": false, apiPrefix + "0": false, apiPrefix + "19": true} {
		if _, got := copyAt(file, time.Hour, &key).get(name); got != want {
			t.Errorf("%s serves: %v, want %v", name, got, want)
		}
	}
	if _, serves := copyAt(file, time.Nanosecond, &key).get("template"); serves {
		t.Error("it serves an agent that permits less time")
	}
}
