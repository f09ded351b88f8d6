package fsm

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// configure applies a configuration entry.
func (r *rig) configure(members ...string) {
	r.t.Helper()
	r.index++
	if _, err := r.machine.Apply([]LogEntry{{Index: r.index, Term: 1, Members: members}}); err != nil {
		r.t.Fatal(err)
	}
}

// Earlier releases do not know the rows, and would compute another state hash.
func TestConsensusRowsNeedTheirLevel(t *testing.T) {
	r := newRig(t)
	r.do(Operation{Kind: OpSetFeatureLevel, Number: levels.Roster - 1})
	_, before := r.machine.StateHash()
	r.configure("a", "b")
	if _, after := r.machine.StateHash(); after != before || r.machine.Lineage().Term() != 0 {
		t.Error("the state has changed")
	}
	r.do(Operation{Kind: OpSetFeatureLevel, Number: levels.Roster})
	r.configure("a", "b")
	r.configure("a")
	if !r.machine.Roster().Lists("b") || r.machine.Lineage().Term() != 1 {
		t.Errorf("the rows are %+v and %+v", r.machine.Roster(), r.machine.Lineage())
	}
}

// A restore of an earlier snapshot does not admit a removed node again, and a follower gets the rows with Raft's snapshot.
func TestConsensusRowsOutliveARestore(t *testing.T) {
	r := newRig(t)
	r.do(Operation{Kind: OpSetFeatureLevel, Number: levels.Roster})
	r.configure("a", "b")
	earlier := imageOf(t, r.machine)
	r.configure("a")
	r.do(Operation{Kind: OpPutRecord, Key: PieceKey(Key("snap"), 0), Value: earlier})
	if got := r.do(Operation{Kind: OpRestore, Key: Key("snap"), Number: 1, Value: EncodeStaying(nil)}); got.Code != Applied {
		t.Fatalf("the restore: %+v", got)
	}
	follower := newRig(t).machine
	if err := follower.Restore(bytes.NewReader(imageOf(t, r.machine))); err != nil {
		t.Fatal(err)
	}
	if !follower.Roster().Lists("b") || follower.Lineage().Term() != 1 || !reflect.DeepEqual(follower.Lineage(), r.machine.Lineage()) {
		t.Errorf("the rows are %+v and %+v", follower.Roster(), follower.Lineage())
	}
}

func TestNoOpsDoNotChangeTheLineage(t *testing.T) {
	hashes := map[StateHash]bool{}
	for _, skipped := range []int{0, 1} {
		r := newRig(t)
		r.do(Operation{Kind: OpSetFeatureLevel, Number: levels.Roster})
		term := []LogEntry{{Index: r.index + 1, Term: 2}, {Index: r.index + 2, Term: 2, Nonce: 7}}
		if _, err := r.machine.Apply(term[skipped:]); err != nil {
			t.Fatal(err)
		}
		_, hash := r.machine.StateHash()
		hashes[hash] = true
		if got := r.machine.Lineage().Term(); got != 2 {
			t.Errorf("the newest term is %d", got)
		}
	}
	if len(hashes) != 1 {
		t.Error("the states differ")
	}
}
