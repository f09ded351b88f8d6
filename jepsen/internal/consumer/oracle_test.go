package consumer

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Each story begins with an application that holds the value 1, and a write of 2.
func TestOracle(t *testing.T) {
	for story, want := range map[string]string{
		"value 2, wait":                  "",
		"wait":                           "does not report",
		"it may be stale, wait":          "",
		"it may be stale, current, wait": "does not report",
		"it may be stale, serve, wait":   "can reach",
		"it may be stale, wait, watching works again, value 2": "",
		"it may be stale, wait, watching works again, wait":    "does not report",
		"value 2, value 1":                         "older",
		"value 2, restore, value 1, serve, wait":   "",
		"value 2, restore, serve, wait":            "can reach",
		"value 2, may be stale, serve, wait, wait": "keeps reporting",
		"user a wrong, wait":                       "does not report",
		"user a wrong, user b wrong, serve, wait":  "can reach",
		"user a wrong, user b right, serve, wait":  "",
	} {
		synctest.Test(t, func(t *testing.T) {
			var found string
			o := NewOracle(func(format string, args ...any) { found += fmt.Sprintf(format, args...) })
			write := func(value string) { _ = o.Change(value, func() error { return nil }) }
			write("1")
			o.Observe("app", "value 1")
			write("2")
			for step := range strings.SplitSeq(story, ", ") {
				switch step {
				case "wait":
					<-time.After(Bound + 1)
				case "serve":
					o.Probed(0, true)
				case "restore":
					write("1")
				default:
					o.Observe("app", step)
				}
				o.LogIn(func(_, password string) (bool, error) { return password == "right", nil })
				o.Check()
			}
			if !strings.Contains(found, want) || want == "" && found != "" {
				t.Errorf("%s: found %q, want %q", story, found, want)
			}
		})
	}
}
