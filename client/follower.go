package client

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/network/backoff"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A Follower keeps the caller's own copy of a value current. Most programs want a Handle, which is built on it.
type Follower struct {
	// Read is called whenever the value may have changed, and after each reconnection. Reads with its context are linearizable.
	// After an error it is called again soon, if Retry allows that.
	Read func(context.Context) error
	// After is the index of the response from which the caller has the value. Zero: Read is called at the start.
	After uint64
	// Refresh is the longest time between two calls of Read. Zero: there is no limit.
	Refresh time.Duration
	// Stale gets an error that matches ErrStale when the value is no longer known to be current, and nil when it is again. It may be
	// called during Read, and must not block. Nil: both go to Config.Logger.
	Stale func(error)
	// Retry reports whether to continue after an error. It is not asked about outages, which never end a follower. Nil: it
	// continues unless the permission is denied, the token is invalid and there is no login, or the path cannot be watched. The error of a
	// failed login also matches ErrUnauthenticated.
	Retry func(error) bool
}

// Follow runs f for a secret, through failover, new logins, sealing, restores and promotions. It returns the error that has ended it.
func (s Secrets) Follow(ctx context.Context, path string, f Follower) error {
	return newFollower(ctx, s.c, activity("watching secret", path), s.opener(path), f).run(ctx)
}

// Follow is like Secrets.Follow, for any path that can be watched. A path that ends with a slash is listed. parameters may be nil.
func (p Paths) Follow(ctx context.Context, path string, parameters map[string][]string, f Follower) error {
	request := &conclavev1.WatchPathRequest{Verb: conclavev1.Verb_VERB_READ, Path: path, Parameters: parametersToProto(parameters)}
	if strings.HasSuffix(path, "/") {
		request.Verb = conclavev1.Verb_VERB_LIST
	}
	return newFollower(ctx, p.c, activity("watching", path), pathOpener(request), f).run(ctx)
}

var errLeaseEnded = errors.New("the lease has ended")

// AwaitEnd returns nil within seconds after a lease was revoked or has expired. It needs the permission to look the lease up, which
// the default policy gives, and treats errors and stale like a Follower. But it returns ErrUnauthenticated if no login replaces an invalid
// token, whose leases have ended with it. Nodes of release 0.5.0 watch no leases; it logs that, and asks again every minute.
func (l Leases) AwaitEnd(ctx context.Context, id string, stale func(error)) error {
	w := newFollower(ctx, l.c, activity("watching a lease in", path.Dir(id)), pathOpener(&conclavev1.WatchPathRequest{LeaseId: id}), Follower{Stale: stale})
	w.change = func(got *conclavev1.PathChange) error {
		if got.Gone {
			return errLeaseEnded
		}
		return nil
	}
	w.retry = func(err error) bool {
		return err != errLeaseEnded && !errors.Is(err, ErrUnauthenticated) && !w.final(err)
	}
	for first := true; ; first = false {
		switch err := w.run(ctx); {
		case err == errLeaseEnded:
			return nil
		case !errors.Is(err, ErrInvalid) && !older(err):
			return err
		case first:
			l.c.logFailure("A lease cannot be watched yet, so its revocation is noticed only at a renewal.", err, "activity", w.activity)
		}
		w.fresh.confirm() // a node has responded, which ends a reported outage
		w.fresh.suspend()
		if err := backoff.Sleep(ctx, time.Minute); err != nil {
			return err
		}
		w.fresh.resume()
	}
}

// newFollower returns a watch that does not resume after an index. A cluster that was rebuilt from a snapshot may never reach that
// index, and a rotation waits for a read with each new token.
func newFollower[E event](ctx context.Context, c *Client, activity string, open opener[E], f Follower) *watching[E] {
	if f.Stale == nil {
		f.Stale = c.logFreshness(activity)
	}
	once := c.config
	once.RetryFor = -1 // the watch retries, and so knows the cause of an outage in time for its report
	w := &watching[E]{c: assemble(once, c.pool, c.session, c.tokens), activity: activity, open: open, after: f.After, lifetime: f.Refresh,
		fresh: newFreshness(f.Stale), change: func(E) error { return f.Read(withFollowing(ctx)) }}
	w.retry = func(err error) bool {
		if f.Retry == nil || outage(err) {
			return !w.final(err)
		}
		if e := AsError(err); e != nil && e.login {
			err = fmt.Errorf("%w: %w", ErrUnauthenticated, err)
		}
		return f.Retry(err)
	}
	return w
}

// final reports whether an error ends a follower by default.
func (w *watching[E]) final(err error) bool {
	switch e := AsError(err); {
	case e == nil || e.login: // the login's credential may be replaced
		return false
	case e.Reason == ReasonUnauthenticated:
		return w.c.tokens == nil
	case e.Reason == ReasonInvalid: // later on, it is the value that is invalid, such as an environment with a broken reference
		return w.broke.IsZero()
	}
	return errors.Is(err, ErrDenied) || older(err)
}

type followingKey struct{}

// withFollowing marks the reads of a follower. They are linearizable, and wait for no external system.
func withFollowing(ctx context.Context) context.Context {
	return context.WithValue(ctx, followingKey{}, true)
}

func following(ctx context.Context) bool { return ctx.Value(followingKey{}) != nil }
