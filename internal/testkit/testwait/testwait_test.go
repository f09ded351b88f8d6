package testwait

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// recorder keeps a failure instead of reporting it.
type recorder struct {
	testing.TB
	failure string
}

func (r *recorder) Fatalf(format string, args ...any) { r.failure = fmt.Sprintf(format, args...) }

func TestWaitEndsAtTheFirstSuccess(t *testing.T) {
	checks := 0
	Equal(t, "the checks", 3, func() int {
		checks++
		return checks
	})
	if checks != 3 {
		t.Errorf("got %d checks, want 3", checks)
	}
}

func TestTimeoutReportsTheLastResult(t *testing.T) {
	for want, wait := range map[string]func(testing.TB){
		"got 1, want 2":        func(t testing.TB) { Equal(t, "subject", 2, func() int { return 1 }) },
		"got false":            func(t testing.TB) { Until(t, "subject", func() bool { return false }) },
		"got busy":             func(t testing.TB) { Contains(t, "subject", "idle", func() string { return "busy" }) },
		"nothing was received": func(t testing.TB) { Receive(t, "subject", make(chan int)) },
		"check 2 failed": func(t testing.TB) {
			checks := 0
			For(t, "subject", func(ctx context.Context) error {
				checks++
				if checks <= 2 {
					return fmt.Errorf("check %d failed", checks)
				}
				<-ctx.Done()
				return ctx.Err()
			})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, began := &recorder{TB: t}, time.Now()
			wait(r)
			if !strings.HasPrefix(r.failure, "subject: ") || !strings.Contains(r.failure, want) {
				t.Errorf("got the failure %q, want its subject and %q", r.failure, want)
			}
			if took := time.Since(began); took != Timeout {
				t.Errorf("%s: the wait took %v, want %v", want, took, Timeout)
			}
		})
	}
}

func TestPermanentErrorEndsTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		checks := 0
		err := Poll(Context(t), func(context.Context) error {
			checks++
			return Permanent(io.EOF)
		})
		if !errors.Is(err, io.EOF) || checks != 1 {
			t.Errorf("got %v after %d checks, want EOF after one", err, checks)
		}
	})
}
