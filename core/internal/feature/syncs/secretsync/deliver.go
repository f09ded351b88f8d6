package secretsync

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/connection/destination"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/internal/network/throttle"
	"github.com/conclave-secrets/conclave/internal/plugin/alerting"
)

const (
	// sendTime limits the writes of one attempt, and none begins after sendStart. With the ten seconds of engine/reach, every request has
	// arrived or is lost after holdTime.
	sendStart, sendTime, holdTime = 5 * time.Second, 15 * time.Second, 30 * time.Second
	// failingAlert is how long a delivery fails before an alert is raised.
	failingAlert = 5 * time.Minute
)

func (s *sync) deliveryWake(secret string, in time.Duration) engine.Wake {
	return engine.Wake{In: in, System: "syncs/" + s.name, For: "syncs/" + s.name + "/deliver/" + secret}
}

// An attempt is what a delivery remembers across the runs of its handler.
type attempt struct {
	// from is the secret's state before it was read. A later write does not restart the attempt, or frequent writes would starve it.
	from *source

	// These are set when the intent is staged.
	sequence int64
	changes  []change
	values   string // their digestOf
	stopped  string // see snapshot
	began    time.Time
	hold     time.Time // of earlier attempts
}

// deliver brings the copies of a secret up to date. It commits its intent, and then continues in send.
func (s *sync) deliver(c *engine.Call, secret string) error {
	e, _, err := s.entry(c, secret)
	a := engine.Memory[attempt](c)
	switch {
	case err != nil || !e.Pending:
		return err
	case c.Continued && e.Sequence != a.sequence:
		return errors.New("another node has taken over a delivery")
	case s.Ending == keepCopies:
		return s.forget(c, e)
	case s.Paused && s.Ending == "" && !c.Continued:
		e.Pending, e.Progress, e.Problem, e.Why = false, nil, syncapi.Blocked, "the sync is paused"
		return s.put(c, e)
	}
	x, err := s.open(c)
	if err != nil {
		return s.blockOn(c, e, err)
	}
	now, err := s.stateOf(c, x.mount, e)
	if err != nil {
		return err
	} else if c.Continued {
		return x.send(c, e, a, now)
	}
	if a.from == nil {
		a.from = &now
	}
	if s.Ending == "" && x.mount == nil {
		return s.block(c, e, "the source's mount is disabled: delete the sync, or restore the mount")
	}
	if left, why := x.client.Paused(); left > shortPause {
		return x.postpone(c, e, why)
	}
	type question struct {
		delegation string
		settings   syncapi.Settings
		ending     ending
		sequence   int64
		progress   *progress
	}
	resume := resumes(c)
	seen, err := engine.Ask(c, question{string(s.Delegation), s.Settings, s.Ending, e.Sequence, e.Progress}, func(ctx context.Context, _ question) (snapshot, error) {
		return x.fetch(ctx, e, *a.from, resume)
	})
	if throttle.Is(err) {
		return x.postpone(c, e, err)
	} else if err != nil && !now.same(*a.from) && !errors.As(err, new(*engine.Question)) { // the cause may be gone
		c.Wake(s.deliveryWake(secret, 0))
		return nil
	} else if err != nil {
		return s.blockOn(c, e, err)
	}
	if seen.resolved != nil {
		if again, err := s.follow(c, e, seen.resolved); again || err != nil && !now.same(*a.from) {
			c.Wake(s.deliveryWake(secret, 0))
			return s.put(c, e)
		} else if err != nil {
			return s.blockOn(c, e, err)
		}
	}
	return s.decide(c, e, a, seen, now)
}

// decide stages the intent to make the changes that are needed, unless something stands against them.
func (s *sync) decide(c *engine.Call, e *entry, a *attempt, seen snapshot, now source) error {
	changes, err := s.compare(c, e, seen)
	if err != nil {
		return err
	}
	adopted, err := adoptedAt(c)
	if err != nil {
		return err
	}
	e.compared(adopted, now, s.overwritesUnknown(e, changes))
	// The values are of a version between these two states.
	why := e.rolledBack(*a.from) + e.rolledBack(now)
	if why != "" && s.Ending == "" && slices.ContainsFunc(changes, change.writes) && now.same(*a.from) {
		return s.block(c, e, e.rolledBack(now))
	}
	stale := !now.same(*a.from) && (why != "" || now.Created.Before(a.from.Created) || !now.Readable || !a.from.Readable)
	for _, ch := range changes {
		if ch.why != "" && now.same(*a.from) {
			return s.block(c, e, ch.why)
		}
		stale = stale || ch.why != ""
	}
	c.Timely()
	sent := digestOf(seen.wanted)
	if held := c.Now().Before(e.Hold) && sent != e.Sent; held || stale { // an earlier request could still overwrite these values
		c.Wake(s.deliveryWake(e.Path, map[bool]time.Duration{true: e.Hold.Sub(c.Now())}[held]))
		return s.putLinks(c, e)
	}
	if wait := reuseWait(changes, c.Now()); wait > 0 {
		c.Wake(s.deliveryWake(e.Path, wait))
		return s.putLinks(c, e)
	}
	s.intendRestart(e, changes)
	if err := s.record(c, e, changes); err != nil {
		return err
	}
	if seen.resolved != nil {
		if err := e.recordParts(c, seen.resolved); err != nil {
			return err
		}
	}
	if why == "" && now.Created.After(e.Newest) {
		e.Newest = now.Created
	}
	a.values, a.stopped = sent, seen.stopped
	if changes = slices.DeleteFunc(changes, func(ch change) bool { return !ch.writes() }); len(changes) == 0 {
		return s.proceed(c, e, a, now)
	}
	a.sequence, a.changes, a.began, a.hold = max(e.Sequence+1, c.Now().UnixMicro()), changes, time.Now(), e.Hold
	e.Sequence, e.Sent, e.Hold = a.sequence, sent, c.Now().Add(holdTime)
	c.Again()
	return s.put(c, e)
}

func (ch change) writes() bool { return ch.action != syncapi.Unchanged }

// record updates an entry's objects to what is known before the changes are sent, and claims their names.
func (s *sync) record(c *engine.Call, e *entry, changes []change) error {
	if e.Objects == nil {
		e.Objects = map[string]*object{}
	}
	for _, ch := range changes {
		o := e.Objects[ch.Name]
		ours := ch.was.Exists && s.created(o, ch.was)
		switch {
		case ch.action == syncapi.Delete, !ch.wanted && o == nil:
			continue
		case !ch.wanted && ours && !ch.was.Trashed:
			o.Kept = true
			continue
		case !ch.wanted:
			if err := s.release(c, e, ch.Name); err != nil {
				return err
			}
			continue
		case o == nil:
			at, err := s.claimPath(c, ch.Name)
			if err == nil {
				err = engine.PutJSON(c, at, claim{s.name, e.Path})
			}
			if err != nil {
				return err
			}
		}
		o = &object{Created: ch.was.Created, Adopted: ch.was.Exists && !ours, Wrapped: ch.wrapped}
		e.Objects[ch.Name] = o
		if ch.action == syncapi.Unchanged {
			o.Digest, o.Revision = destination.Digest(ch.Value), ch.was.Revision
		}
	}
	return nil
}

// An outcome is how far the changes of an attempt have come.
type outcome struct {
	done    []destination.Remote
	failure error // of the change after those
}

// unknown reports whether the request that failed may still take effect.
func (o outcome) unknown() bool {
	return o.failure != nil && !engine.RefusedAlone(o.failure) && !throttle.Is(o.failure)
}

// write makes an attempt's changes in their order, as long as its time lasts.
func (s *session) write(ctx context.Context, a *attempt) (out outcome) {
	ctx, cancel := context.WithDeadline(ctx, a.began.Add(sendTime))
	defer cancel()
	for i, ch := range a.changes {
		remote, stamp := destination.Remote{}, destination.Stamp{Owner: s.ID, Sequence: a.sequence}
		switch {
		case i > 0 && time.Since(a.began) > sendStart:
			return out
		case ch.action == syncapi.Delete:
			out.failure = s.driver.Delete(ctx, ch.Name, ch.was, stamp)
		default:
			remote, out.failure = s.driver.Put(ctx, ch.Object, ch.was, stamp)
		}
		if out.failure != nil {
			break
		}
		out.done = append(out.done, remote)
	}
	return out
}

// send makes the changes of a committed intent, and records those that have succeeded.
func (s *session) send(c *engine.Call, e *entry, a *attempt, now source) error {
	type question int64
	out, err := engine.Ask(c, question(a.sequence), func(ctx context.Context, _ question) (outcome, error) { return s.write(ctx, a), nil })
	if err != nil {
		return err
	} else if out.unknown() && len(out.done) == 0 {
		return out.failure // the hold stays
	}
	if err := s.recordOutcome(c, e, a, out); err != nil {
		return err
	}
	switch {
	case len(out.done) == len(a.changes):
		return s.proceed(c, e, a, now)
	case out.failure == nil:
		c.Wake(s.deliveryWake(e.Path, 0))
	case throttle.Is(out.failure):
		return s.postpone(c, e, out.failure)
	case !out.unknown() && connection.Status(out.failure) != http.StatusConflict && now.same(*a.from):
		return s.block(c, e, out.failure.Error())
	default: // the next attempt finds out what has happened, or what has changed since the copy and the secret were read
		c.Wake(s.deliveryWake(e.Path, time.Second))
	}
	return s.put(c, e)
}

func (s *sync) recordOutcome(c *engine.Call, e *entry, a *attempt, out outcome) error {
	for i, ch := range a.changes {
		switch o := e.Objects[ch.Name]; {
		case i < len(out.done) && ch.action != syncapi.Delete:
			o.Digest, o.Revision, o.Created = destination.Digest(ch.Value), out.done[i].Revision, out.done[i].Created
		case i == len(out.done) && out.unknown():
		case i < len(out.done), !ch.was.Exists && !c.Now().Before(a.hold): // deleted, or certainly not created
			if err := s.release(c, e, ch.Name); err != nil {
				return err
			}
		}
	}
	if !out.unknown() {
		e.Hold = a.hold
	}
	if len(out.done) > 0 {
		c.Timely()
		e.Delivered, e.Problem, e.Why = c.Now(), "", ""
		e.reach(c, a.changes[len(out.done)-1].Name, a.values)
	}
	return s.noteDeletions(c, a.changes[:len(out.done)])
}

// finish records that the copies match a state of the secret. If that is no longer current, the entry stays pending.
func (s *sync) finish(c *engine.Call, e *entry, delivered, now source) error {
	e.Source, e.Problem, e.Why, e.Since = delivered, "", "", time.Time{}
	s.beginRestart(c, e)
	if e.Pending = !now.same(delivered); e.Pending {
		c.Wake(s.deliveryWake(e.Path, 0))
	} else if len(e.Objects) == 0 && (!now.Readable && !s.Resolves || s.Ending != "") {
		if !c.Now().Before(e.Hold) {
			return s.drop(c, e)
		}
		e.Pending = true // it has to remember the hold
		c.Wake(s.deliveryWake(e.Path, e.Hold.Sub(c.Now())))
	}
	return s.put(c, e)
}

// forget removes an entry, and leaves its copies.
func (s *sync) forget(c *engine.Call, e *entry) error {
	for name := range e.Objects {
		if err := s.release(c, e, name); err != nil {
			return err
		}
	}
	return s.drop(c, e)
}

// blockOn blocks an entry if an error needs a person. It returns any other, so that the wake-up is repeated.
func (s *sync) blockOn(c *engine.Call, e *entry, err error) error {
	if denied, ok := errors.AsType[*engine.DeniedError](err); ok {
		return s.block(c, e, s.whyDenied(denied))
	} else if errors.As(err, new(*engine.InvalidError)) || engine.RefusedAlone(err) {
		return s.block(c, e, err.Error())
	}
	return err
}

// block stops delivering a secret until its next write, or the next check.
func (s *sync) block(c *engine.Call, e *entry, why string) error {
	e.Pending, e.Progress = false, nil
	e.setProblem(c, syncapi.Blocked, why)
	return errors.Join(s.put(c, e), s.alertBlocked(c, e))
}

func (e *entry) setProblem(c *engine.Call, problem syncapi.State, why string) {
	if e.Problem != problem {
		e.Since = c.Now()
	}
	e.Problem, e.Why = problem, why
}

// alert names no secret, because readers of alerts need no permission for it. It is repeated once a day.
func (s *sync) alert(c *engine.Call, what string) error {
	return alerting.Raise(c, alerting.Alert{Kind: alerting.Sync, About: syncapi.Path + "/" + s.name, Next: "conclave sync status " + s.name,
		Sentence: fmt.Sprintf("The sync %s to %s %s.", s.name, s.Place, what), Source: c.Now().UTC().Format(time.DateOnly)})
}

// deliveryFailed records why a delivery is being retried.
func (s *sync) deliveryFailed(c *engine.Call, secret, why string) error {
	e, _, err := s.entry(c, secret)
	switch {
	case err != nil || !e.Pending:
		return err
	case e.Problem == syncapi.Failing && c.Now().Sub(e.Since) > failingAlert:
		if err := s.alert(c, "has been failing for a while"); err != nil {
			return err
		}
	}
	if e.Problem == syncapi.Failing && e.Why == why {
		return nil
	}
	e.setProblem(c, syncapi.Failing, why)
	return s.put(c, e)
}
