package core

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// overlapScene is a ledger that can start reads, and an audit log. It notes the order in which both are used.
type overlapScene struct {
	Ledger
	index       uint64 // that a started read gets; 0: the current one
	unconfirmed bool
	before      func() // runs before a started read is decided
	steps       []string
	ids         []string // of the records
}

func (s *overlapScene) StartRead() (uint64, func(context.Context) bool) {
	index, err := s.Ledger.ReadIndex(context.Background())
	if err != nil {
		panic(err)
	}
	s.steps = append(s.steps, "start")
	return max(index, s.index), func(context.Context) bool {
		s.steps = append(s.steps, "confirm")
		if s.before != nil {
			s.before()
		}
		return !s.unconfirmed
	}
}

func (s *overlapScene) ReadIndex(ctx context.Context) (uint64, error) {
	s.steps = append(s.steps, "quorum")
	return s.Ledger.ReadIndex(ctx)
}

func (s *overlapScene) Append(_ context.Context, e *audit.Entry) error {
	s.steps, s.ids = append(s.steps, fmt.Sprint(e.Type, ":", e.Outcome)), append(s.ids, e.RequestID)
	return nil
}

func (*overlapScene) Close() error { return nil }

// expect checks the steps since its last call.
func (s *overlapScene) expect(t *testing.T, want string) {
	t.Helper()
	if got := strings.Join(s.steps, " "); got != want {
		t.Errorf("the steps were %q, want %q", got, want)
	}
	s.steps = nil
}

// newOverlapScene returns a second node of h's cluster.
func newOverlapScene(h *testCore) (*overlapScene, *testCore) {
	s, node := &overlapScene{Ledger: h.ledger}, *h
	node.gate = NewGate(rand.Reader, Builtin, func(*seal.Barrier) (Recorder, error) { return s, nil })
	node.pipeline = NewPipeline(Options{Gate: node.gate, Ledger: s, Clock: h.clock, Rand: rand.Reader, Writable: func() error { return nil }})
	node.unseal()
	return s, &node
}

// A lone read is recorded while the quorum responds. A read on a busy node is recorded afterwards.
func TestOnlyALoneReadOverlaps(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	h.putText("a", "1")
	s, node := newOverlapScene(h)
	if _, err := node.get("a"); err != nil {
		t.Fatal(err)
	}
	s.expect(t, "start access:ok confirm")
	node.pipeline.pacer.enter(writeClass{})
	if _, err := node.get("a"); err != nil {
		t.Fatal(err)
	}
	s.expect(t, "quorum access:ok")
}

// An operation of the node cannot be withdrawn, so it starts only after the quorum has responded.
func TestOperationDoesNotOverlap(t *testing.T) {
	t.Parallel()
	s, node := newOverlapScene(newHouse(t))
	_, err := node.pipeline.Perform(t.Context(), node.root, Act{Path: "sys/step-down", Capability: policy.CapabilityUpdate}, "", func() error {
		s.steps = append(s.steps, "operation")
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	s.expect(t, "quorum request: operation response:ok")
}

// What no quorum has confirmed never reaches the caller, and the log says so under the same request id.
func TestUnconfirmedReadIsWithdrawnAndRepeated(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	h.putText("a", "stale")
	s, node := newOverlapScene(h)
	s.unconfirmed, s.before = true, func() { h.putText("a", "current"); h.putText("b", "current") }
	got, err := node.get("a")
	if err != nil || got.Secret.Data["v"].GetText() != "current" {
		t.Errorf("got %v, %v", got, err)
	}
	s.expect(t, "start access:ok confirm access:"+string(audit.OutcomeFailed)+" quorum access:ok")
	if s.ids[0] != s.ids[1] || s.ids[1] == s.ids[2] {
		t.Errorf("the records have the request ids %v", s.ids)
	}
	s.before = func() { h.putText("c", "current") }
	if _, err := node.get("c"); err != nil {
		t.Errorf("an unconfirmed error reached the caller: %v", err)
	}
}

// A write that commits nothing overlaps too, but only if its view reflects the read index and it has no external effect.
func TestWriteWithoutEffectOverlaps(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	s, node := newOverlapScene(h)
	send := func(handle func(*tx)) {
		t.Helper()
		r := node.request(func(t *tx) (reply, error) { handle(t); return emptyReply(), nil })
		if _, err := node.pipeline.submit(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	send(func(*tx) {})
	s.expect(t, "start access:ok confirm")
	send(func(t *tx) { t.First = append(t.First, func(context.Context) error { return nil }) })
	s.expect(t, "quorum request: response:ok")
	s.index = 1 << 40
	send(func(*tx) {})
	s.expect(t, "start quorum access:ok")
}

func (h *testCore) putText(path, value string) {
	h.t.Helper()
	if _, err := h.put(&conclavev1.PutSecretRequest{Path: path, Data: text(value)}); err != nil {
		h.t.Fatal(err)
	}
}
