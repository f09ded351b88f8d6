package renewal

import (
	"context"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// CheckInterval is the longest wait between the rounds of a Loop, because a file may be deleted, and timers stand still while the
// machine sleeps.
const CheckInterval = time.Minute

// A Loop keeps the files of a host fresh, and retries after failures.
type Loop struct {
	Round        func(context.Context) error
	Wait         func() time.Duration // until the next round, after one that has succeeded; at most CheckInterval
	LongestRetry func() time.Duration // limits the wait after a failure
	Changed      <-chan struct{}      // starts a round at once; may be nil
	Warn         func([]string)       // is not called again while the same failure repeats
}

// A TokenRenewer is a client that can keep its token valid.
type TokenRenewer interface {
	EnsureToken(ctx context.Context, d time.Duration) error
}

// Run runs rounds until ctx ends. It also renews the token, which could otherwise expire long before a certificate is due.
func (l Loop) Run(ctx context.Context, c TokenRenewer) {
	retry, told := backoff.Exponential{First: time.Second}, ""
	for {
		err, wait := l.Round(ctx), CheckInterval
		if err == nil {
			limited, cancel := context.WithTimeout(ctx, max(l.Wait(), time.Second))
			err = c.EnsureToken(limited, 2*CheckInterval)
			cancel()
			wait = l.Wait()
		}
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			retry.Reset()
			told = ""
		default:
			retry.Max = l.LongestRetry()
			wait = min(wait, retry.Next())
			if err.Error() != told {
				told = err.Error()
				l.Warn([]string{strings.ReplaceAll(told, "\n", "; ") + "; trying again"})
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-l.Changed:
		case <-time.After(wait):
		}
	}
}
