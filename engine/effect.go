package engine

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// An Intent is an effect on an outside system that a handler asks for, such as a new user in a database. It
// takes four steps, each of which survives the end of any process:
//
//  1. The lease is committed as pending, with Undo. From now on the cluster knows what may exist outside.
//  2. Act runs, once, outside any transaction.
//  3. The lease becomes active, for TTL from then on, and the caller gets the answer.
//  4. When the lease expires or is revoked, the effect is undone.
//
// If something fails after the first step, or takes longer than Within, the fourth follows at once: the caller
// gets an error, and nothing stays behind.
type Intent struct {
	// System names the outside system within the mount. Effects wait in a list for each system to be undone, so
	// that one that is down does not delay others.
	System string
	// Undo has everything needed to undo the effect and to renew it. It is kept with the lease, sealed.
	Undo []byte
	// Within is how long Act may take.
	Within time.Duration
	// Parallel is how many requests of one node may use the system at once; 0: 32. Others wait for their turn
	// before they commit anything.
	Parallel int
	// TTL and MaxTTL are the times of the lease, limited by the mount's.
	TTL, MaxTTL time.Duration
	Renewable   bool
	// Act causes the effect. It is the only step that is not repeated.
	Act func(context.Context) error
}

// Intend asks for an effect. The caller gets the handler's answer only when the effect exists and its lease is
// active.
func (c *Call) Intend(i Intent) { c.answer.Intent = &i }

// Before has core run act outside the transaction, after the request is in the audit log and
// before the staged changes are committed. If act fails, the request fails and nothing is
// committed. Act may run several times, and the commit may fail after it. If the handler needs to
// decide with what act finds, use Ask.
func (c *Call) Before(act func(context.Context) error) {
	c.answer.Before = append(c.answer.Before, act)
}

// Again has core run the handler once more after the staged changes are committed, on a view that
// shows them. It is for requests that take several commits. Only the answer of the last run
// counts. The process may end between two commits, so the state after each must be valid for ever.
// If nothing was staged, the next view shows what the functions of Before have committed.
func (c *Call) Again() { c.answer.Again = true }

// Timely says that the staged changes, or the answer, rest on Tx.Now. Log time stands still while nobody writes, so
// without this a handler that writes may see a time that is long past. With it, the time is at most a second old when
// the changes are committed.
func (c *Call) Timely() { c.answer.Timely = true }

// A Wake is a call that a Waker asks for, some time after the commit.
type Wake struct {
	// In is the log time from the commit to the call, which comes a moment later.
	In time.Duration
	// System is the outside system that the wake-up needs, as in Intent. If it is down, only its wake-ups wait.
	System string
	// For is the reason, for the backend. It is kept sealed.
	For string
}

// Wake asks for a wake-up. It cannot be cancelled, so Waker.Wake has to check whether there is still something
// to do.
func (c *Call) Wake(w Wake) { c.answer.Wakes = append(c.answer.Wakes, w) }

// A Waker is a Backend that works without a request, at times that it has asked for.
type Waker interface {
	// Wake is a handler without a caller. It may do all that a route's handler may, except Intend, Login and
	// Refuse. If it fails, it is called again, with pauses, until it succeeds.
	Wake(c *Call, reason string) error
	// WakeFailed may note why Wake has failed, in a text without a secret.
	WakeFailed(c *Call, reason, why string) error
}

// Effects is implemented by a Backend whose routes ask for effects. The functions that it returns
// run after the transaction has ended, so they must not use the Call.
type Effects interface {
	// Undo returns a function that undoes an effect. It may run several times, and also if the effect never
	// happened or somebody else has undone it; then it must succeed without doing anything.
	Undo(c *Call, undo []byte) (func(context.Context) error, error)
	// Renew returns a function that makes an effect last until then, by the wall clock, and half a minute longer, because the
	// renewal commits later. It may run several times.
	Renew(c *Call, undo []byte, until time.Time) (func(context.Context) error, error)
}

// An OutsideError says that an outside system failed a request. Its text is for the
// caller and holds no secret.
type OutsideError struct {
	System string
	Why    string
	Cause  error // for errors.Is; not for logs, because it may quote what was sent
	// Refused: the system works and has refused only this, so requests of others need not wait.
	Refused bool
}

func (e *OutsideError) Error() string { return fmt.Sprintf("%s: %s", e.System, e.Why) }

// Unwrap returns the cause.
func (e *OutsideError) Unwrap() error { return e.Cause }

// RefusedAlone tells whether an error is an OutsideError with Refused.
func RefusedAlone(err error) bool {
	var outside *OutsideError
	return errors.As(err, &outside) && outside.Refused
}

// Outward is a Backend with records that must match the world outside, such as the password that a database has
// now, or a credential that somebody has destroyed. When a cluster goes back to a snapshot, the world outside does not.
type Outward interface {
	// Outward returns the directories of those records.
	Outward() []Staying
}

// Staying is a directory whose records stay as they are when a cluster goes back to a snapshot.
type Staying struct {
	// Dir is the directory. Empty: the whole mount, which then also stays if it is newer than the snapshot.
	Dir Path
	// Deleted has records come back that the snapshot has, and that were deleted since.
	Deleted bool
}

// WentBack is the reason for which a Waker is woken after the cluster went back to a snapshot, if it is Outward, too. It can look
// after what has come back, and does not match the world outside.
const WentBack = "went back"
