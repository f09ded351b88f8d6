package cluster

import (
	"errors"
	"testing"

	"github.com/conclave-secrets/conclave/fsm"
)

func TestSealingDoesNotRejectABatchThatMayBeCommitted(t *testing.T) {
	sealed := errors.New("the node is sealed")
	for first, unknown := range map[ReplyCode]bool{ReplyNotLeader: false, ReplyUnknown: true} {
		var d delivery
		if err := d.note(outcome{code: first}); err != nil {
			t.Fatal(err)
		}
		err := d.note(outcome{code: ReplyNotLeader, err: sealed})
		if errors.Is(err, fsm.ErrUnknown) != unknown || errors.Is(err, fsm.ErrNotDone) == unknown {
			t.Errorf("after the reply %v: got %v", first, err)
		}
	}
}
