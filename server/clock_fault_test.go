//go:build faultclock

package server

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// The clock is skewed as its file says, echoes the setting, and stays monotonic.
func TestFaultClock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "clock")
		c := &faultClock{path: path, turned: time.Now()}
		c.apply("0 0\n")
		if off := time.Until(c.Wall()); off > time.Millisecond || off < -time.Second {
			t.Errorf("it is off by %v before anybody asked", off)
		}
		before := c.Monotonic()
		for _, text := range []string{"3600000000000 0\n", "-60000000000 50000\n", "0 -50000\n"} {
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			c.poll()
			if seen, err := os.ReadFile(path + ".seen"); err != nil || string(seen) != text {
				t.Errorf("it was told %q and obeys %q, %v", text, seen, err)
			}
			for range 100_000 {
				time.Sleep(7 * time.Nanosecond)
				now := c.Monotonic()
				if now < before {
					t.Fatalf("under %q it goes back from %v to %v", text, before, now)
				}
				before = now
			}
		}
		c.apply("3600000000000 0\n")
		if off := time.Until(c.Wall()); off < 59*time.Minute || off > 61*time.Minute {
			t.Errorf("it is off by %v, and should be by an hour", off)
		}
		c.apply("0 50000\n")
		began := c.Monotonic()
		time.Sleep(time.Second)
		if passed := c.Monotonic() - began; passed != 1050*time.Millisecond {
			t.Errorf("5 %% fast, it has advanced by %v in a second", passed)
		}
	})
}
