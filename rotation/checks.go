package rotation

import (
	"context"
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// This file asks an Observable target about its credentials: often while two are valid, and otherwise daily.

// checks is the record of those questions. It is replaced, never changed, because callers keep copies of a Rotation.
type checks struct {
	// Number is that of the rotation. The record of an earlier one counts as empty.
	Number   uint64      `json:"number"`
	Current  observation `json:"current,omitzero"`
	Previous observation `json:"previous,omitzero"`
	// Due is the time of the next check. A wake-up is scheduled for it.
	Due time.Time `json:"due,omitzero"`
	// Moved is when the grace period was over and all known consumers had Current.
	Moved time.Time `json:"moved,omitzero"`
	// Revoking is when the wait for Previous ended. The test of its revocation counts as a use, so it is not checked again.
	Revoking time.Time `json:"revoking,omitzero"`
}

func (so checks) waitIsOver() bool { return !so.Revoking.IsZero() }

const (
	checksPerGrace = 60
	idleInterval   = 24 * time.Hour
	queryTimeout   = 5 * time.Second
	// ownTestTime is how long after its promotion a use of a credential may still be the rotation's own test, by the target's clock.
	ownTestTime = time.Minute
)

// quietTime is how long the previous credential must be unused before it is revoked. Consumers that change over in the first half of
// the grace period therefore do not delay the rotation.
func (r Rule) quietTime() time.Duration { return time.Duration(r.Grace) / 2 }

// observable reports whether a target is asked.
func observable[C any](c *engine.Call, to Target[C]) (Observable[C], bool) {
	target, ok := to.(Observable[C])
	return target, ok && services.Reached(c, levels.ObservedUse)
}

// checksSoFar returns a copy of the checks of this rotation.
func (r *Rotation[C]) checksSoFar() checks {
	if r.Checks == nil || r.Checks.Number != r.Number {
		return checks{Number: r.Number}
	}
	return *r.Checks
}

// checkIsDue reports whether the target is asked now. A request does not wait for that, unless it would revoke the previous credential.
func (r *Rotation[C]) checkIsDue(c *engine.Call) bool {
	so, now := r.checksSoFar(), c.Now()
	switch {
	case r.Current == nil, r.Next != nil, r.Intent != nil, r.Restoring, r.forced(), so.waitIsOver():
		return false
	case r.Previous == nil:
		return c.Caller.TokenID == "" && !now.Before(so.Due) && now.Before(r.Due)
	case r.Until.IsZero(): // it was never handed out
		return false
	case now.Before(r.Until):
		return c.Caller.TokenID == "" && !now.Before(so.Due)
	}
	return !now.Before(so.Due) || so.Previous.Checked.Before(r.Until)
}

// checkUse asks the target if that is due, and reports whether it has.
func (r *Rotation[C]) checkUse(c *engine.Call, wake engine.Wake, rule Rule, to Target[C]) (bool, error) {
	if _, ok := observable(c, to); !ok || !r.checkIsDue(c) {
		return false, nil
	}
	current, previous, err := r.askAboutUse(c, to)
	if err != nil {
		return false, err
	}
	so := r.checksSoFar()
	if last := current.Last; last != nil && c.Now().Add(-last.Ago).Before(r.Since.Add(ownTestTime)) {
		current.Last = nil
	}
	so.Current = current.addTo(so.Current, c.Now(), idleInterval).unusedAfter(r.Since)
	if r.Previous != nil {
		so.Previous = previous.addTo(so.Previous, c.Now(), rule.quietTime())
	}
	r.scheduleCheck(c, wake, so, r.checkInterval(c.Now(), rule, so.Previous))
	return true, nil
}

// A report is the result of a Query.
type report struct {
	Activity
	err error
}

func (r report) addTo(o observation, now time.Time, window time.Duration) observation {
	if r.err != nil {
		return o.failed(now, r.err)
	}
	return o.reported(now, r.Activity, window)
}

// askAboutUse returns the reports about Current and, if there is one, Previous.
func (r *Rotation[C]) askAboutUse(c *engine.Call, to Target[C]) (current, previous report, _ error) {
	terms, err := to.Terms(c)
	if err != nil {
		return current, previous, err
	}
	type question struct {
		terms             string
		current, previous *C
	}
	var queries [2]Query
	for i, credential := range []*C{r.Current, r.Previous} {
		if credential == nil {
			continue
		}
		if queries[i], err = to.(Observable[C]).Activity(c, *credential); err != nil {
			return current, previous, err
		}
	}
	reports, err := engine.Ask(c, question{terms, r.Current, r.Previous}, func(ctx context.Context, _ question) (all [2]report, _ error) {
		for i, query := range queries {
			if query != nil {
				all[i] = runQuery(ctx, query)
			}
		}
		return all, nil
	})
	if _, asks := errors.AsType[*engine.Question](err); err != nil && !asks { // a panic, which must not stop the rotation
		failure := report{err: errors.New("the query has failed: the node's log says why")}
		return failure, failure, nil
	}
	return reports[0], reports[1], err
}

func runQuery(ctx context.Context, query Query) report {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	a, err := query(ctx)
	if err == nil && (a.Delay < 0 || a.Last != nil && a.Last.Ago < 0) {
		err = errors.New("the target has reported a negative duration")
	}
	return report{a, err}
}

// checkInterval returns the time until the next check. previous is the last one of the previous credential.
func (r *Rotation[C]) checkInterval(now time.Time, rule Rule, previous observation) time.Duration {
	if r.Previous == nil || previous.Unsupported {
		return idleInterval
	}
	if now.After(r.Until.Add(time.Duration(rule.Patience))) { // it waits for a holder or a person, which may take weeks
		return maxRetry
	}
	interval := max(time.Duration(rule.Grace)/checksPerGrace, time.Duration(previous.Delay)/3)
	return min(max(interval, minRetry), maxRetry)
}

// scheduleCheck stores the checks, with the time of the next one.
func (r *Rotation[C]) scheduleCheck(c *engine.Call, wake engine.Wake, so checks, in time.Duration) {
	so.Due = c.Now().Add(in)
	r.Checks = &so
	if r.Previous != nil && in < idleInterval || so.Due.Before(r.Due) { // otherwise the next rotation comes first
		wakeAt(c, wake, so.Due)
	}
}

// wakeBeforeRotation schedules the wake-ups that were omitted because the next rotation came first, after that has been postponed.
func (r *Rotation[C]) wakeBeforeRotation(c *engine.Call, wake engine.Wake) {
	for _, at := range []time.Time{r.checksSoFar().Due, r.UndoUntil()} {
		if at.After(c.Now()) && at.Before(r.Due) {
			wakeAt(c, wake, at)
		}
	}
}

// beginChecks schedules the first check after a credential has become valid or invalid.
func (r *Rotation[C]) beginChecks(c *engine.Call, wake engine.Wake, rule Rule, to Target[C]) {
	if _, ok := observable(c, to); !ok || r.forced() {
		return
	}
	so, in := checks{Number: r.Number, Current: r.checksSoFar().Current}, maxRetry
	if r.Previous != nil {
		in = r.checkInterval(c.Now(), rule, observation{})
	}
	r.scheduleCheck(c, wake, so, in)
}

// LastUsed returns when the target has last shown a use of the current credential, or zero.
func (r *Rotation[C]) LastUsed() time.Time { return r.checksSoFar().Current.Last }

// shown returns an observation for the status.
func (so checks) shown(o observation) *Use {
	switch {
	case o.State != "":
		return &o.Use
	case !so.Due.IsZero():
		return &Use{State: UseUnknown, Why: "the target is first asked at " + stamp(so.Due)}
	}
	return &Use{State: UseUnknown, Why: "the target is not asked about it"}
}
