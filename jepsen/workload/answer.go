package workload

import (
	"errors"
	"fmt"
	"time"

	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	"github.com/conclave-secrets/conclave/jepsen/history"
	"github.com/conclave-secrets/conclave/jepsen/model"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// An Answer is the result of one attempt.
type Answer struct {
	Node, Life int // the node and process that responded
	Outcome    history.Outcome
	Reason     conclavev1.Reason
	Number     uint64
	Read       string
	Index      uint64
	ID         string // of a lease
	Expires    time.Time
	Epoch      *uint64 // see history.Op
}

// A Failure is a failed attempt, in the API's terms.
type Failure struct {
	Reason  conclavev1.Reason // unspecified if there was no response
	Unknown bool              // the request may have taken effect
	Current uint64            // of a failed check-and-set: the current version
	Excused bool              // the responding node has a known fault, so any error is acceptable
	Cause   error             // for messages
}

func (f *Failure) Error() string { return fmt.Sprintf("%v: %v", f.Reason, f.Cause) }

// Unwrap returns the cause.
func (f *Failure) Unwrap() error { return f.Cause }

// meaning classifies an error reason.
type meaning int

const (
	impossible meaning = iota + 1 // no workload request can get this reason
	refused                       // the state does not permit the request, which is a definite result
	denied                        // like refused, but only for access control requests
	notDone                       // the request had no effect
	unknown                       // the outcome is unknown
	outside                       // the database failed; only for credentials
)

// meanings classifies every reason.
var meanings = map[conclavev1.Reason]meaning{
	conclavev1.Reason_REASON_UNSPECIFIED:            notDone,
	conclavev1.Reason_REASON_INVALID:                denied,
	conclavev1.Reason_REASON_UNAUTHENTICATED:        denied,
	conclavev1.Reason_REASON_DENIED:                 denied,
	conclavev1.Reason_REASON_NOT_FOUND:              refused,
	conclavev1.Reason_REASON_VERSION_DELETED:        refused,
	conclavev1.Reason_REASON_VERSION_DESTROYED:      refused,
	conclavev1.Reason_REASON_CAS_MISMATCH:           refused,
	conclavev1.Reason_REASON_CAS_REQUIRED:           impossible,
	conclavev1.Reason_REASON_CONFLICT:               notDone,
	conclavev1.Reason_REASON_IDEMPOTENCY_MISMATCH:   impossible,
	conclavev1.Reason_REASON_TOO_LARGE:              impossible,
	conclavev1.Reason_REASON_SEALED:                 notDone,
	conclavev1.Reason_REASON_NOT_INITIALIZED:        impossible,
	conclavev1.Reason_REASON_ALREADY_INITIALIZED:    impossible,
	conclavev1.Reason_REASON_NO_LEADER:              notDone,
	conclavev1.Reason_REASON_OVERLOADED:             notDone,
	conclavev1.Reason_REASON_UNKNOWN_OUTCOME:        unknown,
	conclavev1.Reason_REASON_SHARE_GARBLED:          impossible,
	conclavev1.Reason_REASON_SHARE_WRONG:            impossible,
	conclavev1.Reason_REASON_SHARE_REPEATED:         impossible,
	conclavev1.Reason_REASON_SHARE_FOREIGN_CLUSTER:  impossible,
	conclavev1.Reason_REASON_SHARE_WRONG_GENERATION: impossible,
	conclavev1.Reason_REASON_JOIN_TOKEN_INVALID:     impossible,
	conclavev1.Reason_REASON_JOIN_TOKEN_EXPIRED:     impossible,
	conclavev1.Reason_REASON_LEASE_EXPIRED:          refused,
	conclavev1.Reason_REASON_LEASE_EXISTS:           impossible,
	conclavev1.Reason_REASON_DISK_FULL:              notDone,
	conclavev1.Reason_REASON_INTERNAL:               impossible,
	conclavev1.Reason_REASON_UNSAFE:                 impossible,
	conclavev1.Reason_REASON_INDEX_NOT_REACHED:      notDone,
	conclavev1.Reason_REASON_OUTSIDE:                outside,
	conclavev1.Reason_REASON_QUOTA:                  impossible,
}

// Conclude sets the outcome of o from err, which is nil or a *Failure. It returns an error if such a request cannot get that
// failure.
func (a *Answer) Conclude(o *history.Op, err error) error {
	if err == nil {
		a.Outcome = history.Done
		return nil
	}
	var f *Failure
	if !errors.As(err, &f) {
		a.end(o, &Failure{Unknown: true})
		return fmt.Errorf("an error without a reason: %v: %w", o, err)
	}
	a.end(o, f)
	if !f.Excused && !possible(o, f.Reason) {
		return fmt.Errorf("an answer that this request cannot have: %v: %w", o, f)
	}
	return nil
}

func (a *Answer) end(o *history.Op, f *Failure) {
	a.Reason = f.Reason
	switch meanings[f.Reason] {
	case refused, denied:
		a.Outcome, a.Number = history.Refused, f.Current
	case unknown:
		a.Outcome = history.Unknown
	default:
		a.Outcome = history.NotDone
	}
	if f.Unknown && o.Kind.Writes() {
		// Even after a definite rejection, an earlier attempt may have taken effect.
		a.Outcome, a.Number = history.Unknown, 0
	}
}

// possible reports whether o can fail for this reason.
func possible(o *history.Op, reason conclavev1.Reason) bool {
	switch meanings[reason] {
	case refused, notDone, unknown:
		return true
	case denied:
		return model.IsAccess(o.Kind) || o.Kind == history.LogIn || o.Kind == history.UsePassword
	case outside:
		return o.Kind.OfCredentials()
	}
	return false
}

// differs reports whether the responses to two copies of one request contradict each other. Each epoch executes it once.
func (a *Answer) differs(b *Answer) bool {
	return a.Outcome == history.Done && b.Outcome == history.Done && epoch.Of(a.Index) == epoch.Of(b.Index) &&
		(a.Number != b.Number || a.Index != b.Index || a.ID != b.ID)
}

// either combines the results of two attempts of which at most one took effect.
func either(a, b *Answer) *Answer {
	for _, want := range []history.Outcome{history.Done, history.Unknown} {
		for _, x := range []*Answer{a, b} {
			if x.Outcome == want {
				return x
			}
		}
	}
	if a.Outcome == history.NotDone {
		return b
	}
	return a
}
