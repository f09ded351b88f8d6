package fault

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

type later time.Duration

func (l later) Error() string                 { return "later" }
func (l later) RetryAfterHint() time.Duration { return time.Duration(l) }

// Each error gets the reason that clients act on, even when it is wrapped. "Not done" is claimed only when certain: an error that
// wraps both outcomes is unknown.
func TestReasons(t *testing.T) {
	for _, c := range []struct {
		err    error
		reason conclavev1.Reason
	}{
		{&auth.CredentialError{Kind: auth.Invalid, Text: "x"}, conclavev1.Reason_REASON_INVALID},
		{&auth.CredentialError{Kind: auth.Invalid + 1, Text: "x"}, conclavev1.Reason_REASON_DENIED},
		{&auth.UnavailableError{What: "busy", Retry: time.Second}, conclavev1.Reason_REASON_OVERLOADED},
		{&engine.PathError{}, conclavev1.Reason_REASON_INVALID},
		{&engine.InvalidError{Why: "x"}, conclavev1.Reason_REASON_INVALID},
		{&engine.DeniedError{Why: "x"}, conclavev1.Reason_REASON_DENIED},
		{&engine.NotFoundError{}, conclavev1.Reason_REASON_NOT_FOUND},
		{&engine.GoneError{Destroyed: true}, conclavev1.Reason_REASON_VERSION_DESTROYED},
		{&engine.GoneError{}, conclavev1.Reason_REASON_VERSION_DELETED},
		{&engine.CheckAndSetError{Current: 7}, conclavev1.Reason_REASON_CAS_MISMATCH},
		{&engine.CheckAndSetError{Required: true, Current: 7}, conclavev1.Reason_REASON_CAS_REQUIRED},
		{&engine.TooLargeError{}, conclavev1.Reason_REASON_TOO_LARGE},
		{&engine.OutsideError{}, conclavev1.Reason_REASON_OUTSIDE},
		{ErrNoMount, conclavev1.Reason_REASON_NOT_FOUND},
		{seal.ErrSealed, conclavev1.Reason_REASON_SEALED},
		{seal.ErrName, conclavev1.Reason_REASON_INVALID},
		{seal.ErrNameAltered, conclavev1.Reason_REASON_INTERNAL},
		{&seal.AuthenticationError{}, conclavev1.Reason_REASON_INTERNAL},
		{&seal.UnknownKeyError{}, conclavev1.Reason_REASON_INTERNAL},
		{&fsm.BatchError{Guards: 257, Level: fsm.LevelPeople, Cause: fsm.ErrLevel}, conclavev1.Reason_REASON_TOO_LARGE},
		{&fsm.BatchError{Cause: errors.New("a key is too long")}, conclavev1.Reason_REASON_INVALID},
		{&fsm.TooLargeError{Limit: 1}, conclavev1.Reason_REASON_TOO_LARGE},
		{&fsm.TooLargeError{Limit: fsm.MaxBatchSize}, conclavev1.Reason_REASON_TOO_LARGE},
		{later(time.Second), conclavev1.Reason_REASON_OVERLOADED},
		{fsm.ErrNoRoom, conclavev1.Reason_REASON_DISK_FULL},
		{fsm.ErrNotDone, conclavev1.Reason_REASON_NO_LEADER},
		{fsm.ErrStopped, conclavev1.Reason_REASON_NO_LEADER},
		{errors.Join(fsm.ErrStopped, fsm.ErrNotDone), conclavev1.Reason_REASON_NO_LEADER},
		{context.DeadlineExceeded, conclavev1.Reason_REASON_NO_LEADER},
		{context.Canceled, conclavev1.Reason_REASON_NO_LEADER},
		{errors.New("a surprise"), conclavev1.Reason_REASON_INTERNAL},
		{fsm.ErrUnknown, conclavev1.Reason_REASON_UNKNOWN_OUTCOME},
		{errors.Join(fsm.ErrStopped, fsm.ErrUnknown), conclavev1.Reason_REASON_UNKNOWN_OUTCOME},
		{errors.Join(context.DeadlineExceeded, fsm.ErrUnknown), conclavev1.Reason_REASON_UNKNOWN_OUTCOME},
		{errors.Join(seal.ErrSealed, fsm.ErrUnknown), conclavev1.Reason_REASON_UNKNOWN_OUTCOME},
		{errors.Join(Sealed(), fsm.ErrUnknown), conclavev1.Reason_REASON_UNKNOWN_OUTCOME},
		{errors.Join(&seal.UnknownKeyError{}, fsm.ErrUnknown), conclavev1.Reason_REASON_UNKNOWN_OUTCOME},
		{Unknown(), conclavev1.Reason_REASON_UNKNOWN_OUTCOME},
	} {
		for _, writes := range []bool{false, true} {
			got := Explain(fmt.Errorf("doing something: %w", c.err), writes)
			outcome := conclavev1.Outcome_OUTCOME_NOT_DONE
			if c.reason == conclavev1.Reason_REASON_UNKNOWN_OUTCOME {
				outcome = conclavev1.Outcome_OUTCOME_UNKNOWN
			}
			if got.Reason != c.reason || got.Outcome != outcome {
				t.Errorf("%T %v: got %v, %v, want %v, %v", c.err, c.err, got.Reason, got.Outcome, c.reason, outcome)
			}
			if got.Message == "" {
				t.Errorf("%v tells the caller nothing", c.reason)
			}
		}
	}
	if e := Explain(&engine.CheckAndSetError{Current: 7}, true); e.CurrentVersion != 7 {
		t.Errorf("the current version is said to be %d, want 7", e.CurrentVersion)
	}
	for _, err := range []error{&auth.UnavailableError{Retry: time.Second}, later(time.Second)} {
		if e := Explain(err, true); e.RetryAfter != time.Second {
			t.Errorf("%T: try again after %v, want 1s", err, e.RetryAfter)
		}
	}
}

// A batch that the state machine rejects was not done, and the error tells clients what to do.
func TestRefusedBatches(t *testing.T) {
	for reason, want := range map[fsm.RefusedReason]conclavev1.Reason{
		fsm.RefusedLeaseUnknown:   conclavev1.Reason_REASON_NOT_FOUND,
		fsm.RefusedLeaseExpired:   conclavev1.Reason_REASON_LEASE_EXPIRED,
		fsm.RefusedLeaseExists:    conclavev1.Reason_REASON_LEASE_EXISTS,
		fsm.RefusedLeaseState:     conclavev1.Reason_REASON_CONFLICT,
		fsm.RefusedVersionUnknown: conclavev1.Reason_REASON_NOT_FOUND,
		fsm.RefusedSecretUnknown:  conclavev1.Reason_REASON_NOT_FOUND,
		fsm.RefusedDestroyed:      conclavev1.Reason_REASON_VERSION_DESTROYED,
		0:                         conclavev1.Reason_REASON_INTERNAL,
	} {
		if got := RefusedBatch(reason); got.Reason != want || got.Outcome != conclavev1.Outcome_OUTCOME_NOT_DONE {
			t.Errorf("%v: got %v, %v, want %v", reason, got.Reason, got.Outcome, want)
		}
	}
}
