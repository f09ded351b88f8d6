package engine

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// An Intent is a side effect on an external system that a handler requests, such as a new database user. It takes four steps, and
// survives a crash at any of them:
//
//  1. The lease is committed as pending, with Undo. From now on the cluster knows what may exist externally.
//  2. Act runs, once, outside any transaction.
//  3. The lease becomes active for TTL, and the caller gets the response.
//  4. When the lease expires or is revoked, the effect is undone.
//
// If anything fails after the first step, or takes longer than Within, the fourth step follows immediately: the caller gets an
// error, and nothing is left behind.
type Intent struct {
	// System names the external system within the mount. Each system has its own revocation queue, so that one that is down does not
	// delay the others.
	System string
	// Undo has everything needed to undo or renew the effect. It is stored, encrypted, with the lease.
	Undo []byte
	// Wake replaces Undo for an effect within the mount. When the lease ends, the Waker gets this reason, so the backend needs no
	// Effects. Such a lease cannot be Renewable.
	Wake string
	// Within is how long Act may take.
	Within time.Duration
	// Parallel limits one node's concurrent requests to the system; 0 means 32. Others wait before they commit anything.
	Parallel int
	// TTL and MaxTTL are the times of the lease, limited by the mount's.
	TTL, MaxTTL time.Duration
	Renewable   bool
	// Act causes the effect. It is the only step that is not repeated.
	Act func(context.Context) error
}

// Intend requests an effect. The caller gets the handler's response only once the effect exists and its lease is active.
func (c *Call) Intend(i Intent) { c.answer.Intent = &i }

// Before makes core run act outside the transaction, after the request is audited and before the staged changes are committed. If
// act fails, the request fails and nothing is committed. act may run several times, and the commit may still fail afterwards. If
// the handler needs act's result, use Ask.
func (c *Call) Before(act func(context.Context) error) {
	c.answer.Before = append(c.answer.Before, act)
}

// Again makes core rerun the handler after the staged changes are committed, on a view that includes them. It is for requests
// that take several commits. Only the last run's response is sent. The process may crash between two commits, so each must leave
// a valid state. If nothing was staged, the next view includes what the Before functions have committed.
func (c *Call) Again() { c.answer.Again = true }

// Timely declares that the staged changes or the response depend on Tx.Now. Log time does not advance while there are no writes,
// so otherwise a handler may see a stale time. With Timely, it is at most a second old when the changes are committed.
func (c *Call) Timely() { c.answer.Timely = true }

// A Wake schedules a call of a Waker, some time after the commit.
type Wake struct {
	// In is the log time from the commit to the call, which comes a moment later.
	In time.Duration
	// System is the external system that the wake-up needs, as in Intent. If it is down, only its wake-ups wait.
	System string
	// For is the reason that the backend receives. It is stored encrypted.
	For string
}

// Wake schedules a wake-up. It cannot be canceled, so Waker.Wake must check whether there is still work to do.
func (c *Call) Wake(w Wake) { c.answer.Wakes = append(c.answer.Wakes, w) }

// A Waker is a Backend that does background work at times that it has scheduled.
type Waker interface {
	// Wake is a handler without a caller. It may do everything that a route's handler may, except Intend, Login and Refuse. If it
	// fails, it is retried with backoff until it succeeds.
	Wake(c *Call, reason string) error
	// WakeFailed may record why Wake failed. why contains no secret.
	WakeFailed(c *Call, reason, why string) error
}

// Effects is implemented by a Backend whose routes ask for effects. The functions that it returns
// run after the transaction has ended, so they must not use the Call.
type Effects interface {
	// Undo returns a function that undoes an effect. It must be idempotent, and succeed if the effect never happened or was already
	// undone.
	Undo(c *Call, undo []byte) (func(context.Context) error, error)
	// Renew returns an idempotent function that extends an effect until the given wall-clock time, plus half a minute because the
	// renewal commits later.
	Renew(c *Call, undo []byte, until time.Time) (func(context.Context) error, error)
}

// An OutsideError is the failure of an external system. Its text is for the caller and contains no secret.
type OutsideError struct {
	System string
	Why    string
	Cause  error // for errors.Is; not for logs, because it may quote what was sent
	// Refused means that the system is up and rejected only this request, so other requests need not back off.
	Refused bool
}

func (e *OutsideError) Error() string { return fmt.Sprintf("%s: %s", e.System, e.Why) }

// Unwrap returns the cause.
func (e *OutsideError) Unwrap() error { return e.Cause }

// RefusedAlone reports whether an error is an OutsideError with Refused.
func RefusedAlone(err error) bool {
	var outside *OutsideError
	return errors.As(err, &outside) && outside.Refused
}

// Outward is a Backend with records that must match external state, such as a database's current password or a destroyed
// credential. Restoring a snapshot does not roll external state back.
type Outward interface {
	// Outward returns the directories of those records.
	Outward() []Staying
}

// Staying is a directory whose records keep their current values when a snapshot is restored.
type Staying struct {
	// Dir is the directory. Empty means the whole mount, which is then also kept if it is newer than the snapshot.
	Dir Path
	// Deleted restores the snapshot's records that have been deleted since.
	Deleted bool
	// Wake calls the Waker with WentBack after each restore if the directory has records, and not only if deleted ones return.
	Wake bool
}

// WentBack is the reason that a Waker receives after a restore, if it also implements Outward. It can then reconcile restored
// records with the external systems.
const WentBack = "went back"
