//go:build faultclock

package server

import (
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clocks"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// clockVariable names a file that sets this process's clock skew: a wall clock offset in nanoseconds, a space, and a drift in
// parts per million. The process polls the file, and echoes the active setting to a file of the same name plus .seen. Without the
// file the clock is correct. A malformed file is a bug in a test, and panics.
const clockVariable = "CONCLAVE_FAULT_CLOCK"

const clockPollInterval = 5 * time.Millisecond

// systemClock returns the node's clock, skewed as the file specifies.
func systemClock() cluster.Clock {
	path := os.Getenv(clockVariable)
	if path == "" {
		return clocks.System()
	}
	return theFaultClock(path)
}

var theFaultClock = func() func(string) *faultClock {
	var once sync.Once
	var clock *faultClock
	return func(path string) *faultClock {
		once.Do(func() {
			clock = &faultClock{path: path, turned: time.Now()}
			clock.apply("0 0\n")
			clock.poll()
			go func() {
				for range time.Tick(clockPollInterval) {
					clock.poll()
				}
			}()
		})
		return clock
	}
}()

// faultClock keeps its monotonic time monotonic: a change of the drift applies from the moment it is seen.
type faultClock struct {
	path string
	text string // the active setting; used only by the polling goroutine

	mu     sync.Mutex
	offset time.Duration // guarded by mu
	ppm    int64         // guarded by mu
	turned time.Time     // guarded by mu; when ppm was last changed
	gained time.Duration // guarded by mu; accumulated by earlier drifts
}

func (c *faultClock) Wall() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	return now.Add(c.offset + c.lead(now))
}

func (c *faultClock) Monotonic() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	return now.Sub(processStart) + c.lead(now)
}

var processStart = time.Now()

// lead returns how far drift has moved the clock ahead. Callers hold mu. (A drift of 5 % overflows after two days; no test takes
// that long.)
func (c *faultClock) lead(now time.Time) time.Duration {
	return c.gained + now.Sub(c.turned)*time.Duration(c.ppm)/1_000_000
}

func (c *faultClock) poll() {
	raw, err := bounded.Config.ReadFile(c.path)
	if os.IsNotExist(err) {
		return
	}
	if err != nil {
		panic(fmt.Sprintf("reading %s: %v", clockVariable, err))
	}
	if string(raw) != c.text {
		c.apply(string(raw))
	}
}

func (c *faultClock) apply(text string) {
	var offset, ppm int64
	if _, err := fmt.Sscanf(text, "%d %d\n", &offset, &ppm); err != nil {
		panic(fmt.Sprintf("%s holds %q", c.path, text))
	}
	c.mu.Lock()
	now := time.Now()
	c.gained, c.turned = c.lead(now), now
	c.offset, c.ppm = time.Duration(offset), ppm
	c.mu.Unlock()
	c.text = text
	if err := os.WriteFile(c.path+".seen", []byte(text), 0o600); err != nil {
		panic(fmt.Sprintf("writing beside %s: %v", clockVariable, err))
	}
}
