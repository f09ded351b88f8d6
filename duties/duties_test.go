package duties

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/seal"
)

// A failed job is logged and retried with a backoff. On a sealed node it retries silently, and it stops silently when the node
// loses leadership.
func TestPaceOfDuties(t *testing.T) {
	for name, c := range map[string]struct {
		result error
		pace   time.Duration
		steps  int // in two minutes
		logged bool
	}{
		"it works":                {nil, time.Second, 120, false},
		"the node is sealed":      {fmt.Errorf("looking: %w", seal.ErrSealed), time.Second, 120, false},
		"it fails":                {errors.New("no connection"), time.Second, 4, true},
		"it fails at a quick one": {errors.New("no connection"), 100 * time.Millisecond, 39, true},
		"it fails at a slow one":  {errors.New("no connection"), 10 * time.Second, 3, true},
		"the node leads no more":  {context.Canceled, time.Second, 1, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute+500*time.Millisecond)
			defer stop()
			steps := 0
			New(nil, time.Now, slog.New(slog.NewTextHandler(&log, nil))).runEvery(ctx, c.pace, "it did not work", func() error {
				if ctx.Err() == nil { // one that is already waiting runs once more
					steps++
				}
				if errors.Is(c.result, context.Canceled) {
					stop()
				}
				return c.result
			})
			if got := strings.Contains(log.String(), "it did not work"); steps != c.steps || got != c.logged {
				t.Errorf("%s: %d steps, want %d; logged: %v, want %v", name, steps, c.steps, got, c.logged)
			}
		})
	}
}

// A step that panics is logged and retried like one that fails.
func TestPanicInAStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		New(nil, time.Now, slog.New(slog.NewTextHandler(&log, nil))).runEvery(ctx, time.Second, "it did not work", func() error { panic("a bug") })
		if got := strings.Count(log.String(), "a panic with a string at duties/duties_test.go"); got != 2 {
			t.Errorf("%d panics are logged, want 2: %s", got, &log)
		}
	})
}
