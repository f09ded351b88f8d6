// Package renewal renews a lease while an application uses its credential, such as a database password, and decides when a
// certificate must be replaced.
package renewal

import (
	"context"
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// Patience is the maximum delay before a failed renewal is retried.
const Patience = 5 * time.Second

// A Lease is a newly issued lease.
type Lease struct {
	ID      string
	Life    time.Duration
	Issued  time.Time            // when Life began; zero: when Keep is called
	Failed  func(error)          // called for the first of consecutive failures
	Renewed func(ends time.Time) // may be nil
	Stale   func(error)          // see client.Follower
	// Lead is the time that the application needs to switch to a new lease. It is clamped to between a third and half of Life.
	Lead time.Duration
}

// Keep renews a lease until it must be replaced, because only the lead time remains or it was revoked, and returns its expiry.
// Leases expire with their token, so Keep renews the token before each renewal and before it returns.
func (l Lease) Keep(ctx context.Context, c *client.Client) (ends time.Time) {
	valid, cancel := context.WithCancel(ctx)
	revoked := make(chan bool)
	go func() {
		// After any other error the lease cannot be watched, and the next renewal finds out.
		err := c.Leases.AwaitEnd(valid, l.ID, l.Stale)
		ended := err == nil || errors.Is(err, client.ErrUnauthenticated)
		if ended {
			cancel()
		}
		revoked <- ended
	}()
	ends = l.renew(valid, c)
	cancel()
	if <-revoked {
		return time.Now()
	}
	return ends
}

func (l Lease) renew(ctx context.Context, c *client.Client) (ends time.Time) {
	if l.Issued.IsZero() {
		l.Issued = time.Now()
	}
	ends = l.Issued.Add(l.Life)
	told, lead := false, max(l.Life/3, min(l.Lead, l.Life/2))
	for {
		if !told { // after a failed attempt, the retry delay has already passed
			backoff.Sleep(ctx, time.Until(ends)-lead)
			l.ensureToken(ctx, c, lead)
		}
		before := time.Until(ends)
		answer, err := c.Paths.Write(ctx, "sys/leases/renew", map[string]any{"lease_id": l.ID}, client.PathOptions{Lasting: true})
		switch {
		case ctx.Err() != nil:
			return ends
		case err == nil:
			ends, told = time.Now().Add(answer.LeaseDuration), false
			if l.Renewed != nil {
				l.Renewed(ends)
			}
			if time.Until(ends) < l.Life*3/4 { // the lease is nearing its max TTL
				backoff.Sleep(ctx, time.Until(ends)-lead)
				l.ensureToken(ctx, c, lead)
				return ends
			}
		case isPermanent(err) || before < l.Life/10:
			return ends
		default:
			if !told {
				l.Failed(err)
			}
			told = true
			backoff.Sleep(ctx, min(Patience, before/4))
		}
	}
}

// ensureToken waits for at most half of the lead time, because the current token may still be valid.
func (l Lease) ensureToken(ctx context.Context, c *client.Client, lead time.Duration) {
	limited, cancel := context.WithTimeout(ctx, max(lead/2, time.Second))
	defer cancel()
	if err := c.EnsureToken(limited, l.Life+lead); err != nil && ctx.Err() == nil {
		l.Failed(err)
	}
}

// isPermanent reports whether a renewal error is permanent.
func isPermanent(err error) bool {
	return errors.Is(err, client.ErrNotFound) || errors.Is(err, client.ErrDenied) || errors.Is(err, client.ErrInvalid)
}
