package server

import (
	"context"
	"errors"
	"testing"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A membership change that may still take effect is never reported as not done, whatever ended its last attempt.
func TestChangeKeepsAnUnknownOutcome(t *testing.T) {
	outcome := func(err error) conclavev1.Outcome {
		var explained *core.Error
		if !errors.As(explainMembershipError(err), &explained) {
			t.Fatalf("%v is not explained", err)
		}
		return explained.Outcome
	}
	for _, last := range []error{context.DeadlineExceeded, cluster.ErrNoLeader, cluster.ErrUnsafe, cluster.ErrMembershipMoved} {
		if got := outcome(last); got != conclavev1.Outcome_OUTCOME_NOT_DONE {
			t.Errorf("%v alone: %v", last, got)
		}
		if got := outcome(errors.Join(fsm.ErrUnknown, last)); got != conclavev1.Outcome_OUTCOME_UNKNOWN {
			t.Errorf("%v after an unknown outcome: %v", last, got)
		}
	}
}
