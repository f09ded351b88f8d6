package core

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/ledgertest"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// staleView returns a view of the node's current state.
func (h *testCore) staleView() *fsm.View {
	h.t.Helper()
	view, err := h.ledger.Machine.View()
	if err != nil {
		h.t.Fatal(err)
	}
	return view
}

// touch makes a concurrent write to the record that this test's requests read.
func (h *testCore) touch() {
	h.t.Helper()
	r, err := h.ledger.Apply(fsm.Operation{Kind: fsm.OpPutRecord, Key: touched, Value: []byte("x")})
	if err != nil || r.Code != fsm.Applied {
		h.t.Fatal(r, err)
	}
}

var touched = fsm.Key{byte(txn.SpaceAuthority), 'w'}

// Each step of a write leads to the right result for one round, given the handler's outcome and concurrent events.
func TestRoundsOfAWrite(t *testing.T) {
	t.Parallel()
	put := func(t *tx) (reply, error) {
		if _, err := t.Row(touched); err != nil {
			return reply{}, err
		}
		t.Stage(fsm.Operation{Kind: fsm.OpPutRecord, Key: touched, Value: []byte("mine")})
		return emptyReply(), nil
	}
	putUnguarded := func(why unguarded.Reason) func(*tx) (reply, error) {
		return func(t *tx) (reply, error) {
			defer unguarded.Read(&t.Tx, why)()
			return put(t)
		}
	}
	nothing := func(*tx) (reply, error) { return emptyReply(), nil }
	missing := func(*tx) (reply, error) { return reply{}, &engine.NotFoundError{What: "it"} }
	unordered := func(t *tx) (reply, error) { // the state machine rejects it
		t.Stage(fsm.Operation{Kind: fsm.OpRevokeLease, Key: touched})
		return emptyReply(), nil
	}
	crowded := func(t *tx) (reply, error) {
		t.System, t.Room = touched, 1
		return put(t)
	}
	ask := func(outside bool) func(*tx) (reply, error) {
		return func(t *tx) (reply, error) {
			c, put := &engine.Call{Answers: t.Mounts.Answers}, engine.Work[string, int]
			if outside {
				put = engine.Ask[string, int]
			}
			_, err := put(c, "who?", func(context.Context, string) (int, error) { return 1, nil })
			return reply{}, err
		}
	}
	old := func(h *testCore, _ *execution) { // the node shows an old view
		view := h.staleView()
		h.touch()
		h.ledger.Stale(view)
	}
	current := func(h *testCore, w *execution) { w.atLeast, _ = h.ledger.Machine.Applied() }
	hold := func(f func(*testCore) error) func(*testCore, *execution) {
		return func(h *testCore, _ *execution) {
			h.ledger.Hold = func(*fsm.Batch) error { return f(h) }
		}
	}
	for name, c := range map[string]struct {
		handle func(*tx) (reply, error)
		given  func(*testCore, *execution) // nil: nothing special
		do     stepAction
		fails  conclavev1.Reason // instead of do
	}{
		"it commits":                    {handle: put, do: stepDone},
		"others write what it rests on": {handle: put, given: hold(func(h *testCore) error { h.touch(); return nil }), do: stepRetry},
		"nobody tells whether it has committed": {handle: put, given: hold(func(*testCore) error { return fsm.ErrUnknown }),
			fails: conclavev1.Reason_REASON_UNKNOWN_OUTCOME},
		"there is no leader": {handle: put, given: hold(func(*testCore) error { return fsm.ErrNotDone }),
			fails: conclavev1.Reason_REASON_NO_LEADER},
		"the machine refuses it": {handle: unordered, do: stepRetry},
		"the machine refuses it again": {handle: unordered, given: func(_ *testCore, w *execution) { w.rejected = true },
			fails: conclavev1.Reason_REASON_NOT_FOUND},
		"it is refused on a current view":            {handle: missing, fails: conclavev1.Reason_REASON_NOT_FOUND},
		"it is refused on an old view":               {handle: missing, given: old, do: stepRetry},
		"there is nothing to commit":                 {handle: nothing, do: stepDone},
		"there is nothing to commit, on an old view": {handle: nothing, given: old, do: stepRetry},
		"it has to wait for a place": {handle: crowded, do: stepRetry, given: func(h *testCore, _ *execution) {
			other := &queueSlot{queues: h.pipeline.queues}
			if _, err := other.acquire(h.t.Context(), string(touched), 1); err != nil {
				h.t.Error(err)
			}
			go func() {
				err := testwait.Poll(t.Context(), func(context.Context) error {
					if h.pipeline.Queued() == 0 {
						return errors.New("no request is queued")
					}
					return nil
				})
				if err != nil {
					t.Error(err)
				}
				other.release()
			}()
		}},
		"it goes on after its commit": {handle: func(t *tx) (reply, error) {
			_, err := put(t)
			return reply{again: true}, err
		}, do: stepNextPart},
		"it goes on without a commit":            {handle: func(*tx) (reply, error) { return reply{again: true}, nil }, do: stepNextPart},
		"it works":                               {handle: ask(false), do: stepNextPart},
		"it asks outside on an unconfirmed view": {handle: ask(true), do: stepRetry},
		"it asks outside on a current view":      {handle: ask(true), given: current, do: stepNextPart},
		"it asks once more, and may": {handle: ask(false), given: func(_ *testCore, w *execution) { w.asked = maxExternalCalls - 1 },
			do: stepNextPart},
		"it reads a stale view without guards": {handle: putUnguarded(unguarded.TooMany), given: old, do: stepRetry},
		"it only reports what it has read so":  {handle: putUnguarded(unguarded.Informational), given: old, do: stepDone},
		"it asks too often": {handle: ask(false), given: func(_ *testCore, w *execution) { w.asked = maxExternalCalls },
			fails: conclavev1.Reason_REASON_CONFLICT},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHouse(t)
			w := h.writing(c.handle)
			if c.given != nil {
				c.given(h, w)
			}
			before, _ := h.ledger.Machine.Applied()
			a := w.attempt(t.Context(), stepResult{index: w.atLeast})
			n, err := w.nextStep(t.Context(), &a)
			if err == nil && n.do == stepProceed {
				n, err = w.commit(t.Context(), &a)
			}
			if c.fails != 0 {
				if err == nil || fault.Explain(err, true).Reason != c.fails {
					t.Fatalf("it ends with %+v, %v, want %v", n, err, c.fails)
				}
				return
			}
			if err != nil || n.do != c.do {
				t.Fatalf("next is %+v, %v, want %v", n, err, c.do)
			}
			if now, _ := h.ledger.Machine.Applied(); n.do != stepDone && (n.index < before || n.index > now) {
				t.Errorf("the next view reflects %d, want what has happened by now: %d to %d", n.index, before, now)
			}
		})
	}
}

// writing returns a write with the given handler, before its first round.
func (h *testCore) writing(handle func(*tx) (reply, error)) *execution {
	h.t.Helper()
	keys, err := h.gate.open()
	if err != nil {
		h.t.Fatal(err)
	}
	r := h.request(handle)
	turn, err := h.pipeline.writeLocks.acquire(h.t.Context(), r.lockKey)
	if err != nil {
		h.t.Fatal(err)
	}
	r.charge = h.pipeline.rateLimitFunc(h.t.Context(), keys)
	return &execution{p: h.pipeline, keys: keys, r: r, trail: newAuditTrail(nil, r), lock: turn, writing: true, slot: queueSlot{queues: h.pipeline.queues}}
}

func (h *testCore) request(handle func(*tx) (reply, error)) *request {
	return &request{name: "test", writes: true, lockKey: "test", route: func(t *tx) (*plan, error) {
		return &plan{open: true, free: true, handle: func() (reply, error) { return handle(t) }}, nil
	}}
}

// A request that keeps conflicting finally gets an error. One that makes progress in between gets a fresh set of rounds.
func TestLostRoundsAreCounted(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	rounds, commits := 0, 0
	h.ledger.Hold = func(*fsm.Batch) error {
		if rounds++; rounds != maxAttempts { // the last one of the first part wins
			h.touch()
		}
		return nil
	}
	_, err := h.pipeline.submit(t.Context(), h.request(func(t *tx) (reply, error) {
		r, err := t.Row(touched)
		if err != nil {
			return reply{}, err
		}
		if r != nil && string(r.Value) == "mine" {
			commits = 1
		}
		t.Stage(fsm.Operation{Kind: fsm.OpPutRecord, Key: touched, Value: []byte("mine")})
		return reply{again: true}, nil
	}))
	want(t, err, conclavev1.Reason_REASON_CONFLICT)
	var pending *Error
	if !errors.As(err, &pending) || pending.Outcome != conclavev1.Outcome_OUTCOME_NOT_DONE {
		t.Errorf("told %+v", pending)
	}
	if commits != 1 || rounds != 2*maxAttempts {
		t.Errorf("%d commits after %d rounds, want 1 after %d", commits, rounds, 2*maxAttempts)
	}
}

// A write reports "no leader" only if there is none, and "not done" only if none of its parts was committed.
func TestInterruptedWrites(t *testing.T) {
	t.Parallel()
	const notDone, unknown = conclavev1.Outcome_OUTCOME_NOT_DONE, conclavev1.Outcome_OUTCOME_UNKNOWN
	timedOut := errors.Join(fsm.ErrNotDone, context.DeadlineExceeded)
	for name, c := range map[string]struct {
		commits int           // before the failure
		late    bool          // the request's deadline has passed
		silent  time.Duration // since the node has heard from a leader
		failure error
		reason  conclavev1.Reason
		outcome conclavev1.Outcome
		message string
	}{
		"its deadline passes under a leader": {0, true, 0, fsm.ErrNotDone, conclavev1.Reason_REASON_OVERLOADED, notDone, "timed out"},
		"one call times out under a leader":  {0, false, 0, timedOut, conclavev1.Reason_REASON_OVERLOADED, notDone, "timed out"},
		"its deadline passes without one":    {0, true, recentContact, timedOut, conclavev1.Reason_REASON_NO_LEADER, notDone, "no leader"},
		"its deadline passes during the commit": {0, true, 0, errors.Join(fsm.ErrUnknown, context.DeadlineExceeded),
			conclavev1.Reason_REASON_UNKNOWN_OUTCOME, unknown, "did not respond"},
		"its deadline passes between commits": {1, true, 0, timedOut, conclavev1.Reason_REASON_UNKNOWN_OUTCOME, unknown, "timed out after a part"},
		"one call times out between commits":  {1, false, 0, timedOut, conclavev1.Reason_REASON_UNKNOWN_OUTCOME, unknown, "steps: the request timed out"},
		"the leader is lost between commits": {1, false, time.Minute, timedOut, conclavev1.Reason_REASON_UNKNOWN_OUTCOME, unknown,
			"steps: there is no leader"},
		"the disk fills between commits": {1, false, 0, fsm.ErrNoRoom, conclavev1.Reason_REASON_UNKNOWN_OUTCOME, unknown, "steps: the disk"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHouse(t)
			p := NewPipeline(Options{Gate: h.gate, Ledger: &cutOff{h.ledger, c.silent}, Clock: h.clock, Rand: rand.Reader, Writable: h.pipeline.writable})
			ctx, commits := t.Context(), 0
			if c.late { // the test's ledger commits regardless
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, 0)
				defer cancel()
			}
			h.ledger.Hold = func(*fsm.Batch) error {
				if commits == c.commits {
					return c.failure
				}
				commits++
				return nil
			}
			r := h.request(func(t *tx) (reply, error) {
				t.Stage(fsm.Operation{Kind: fsm.OpPutRecord, Key: touched, Value: []byte("mine")})
				return reply{again: true}, nil
			})
			r.lockKey = ""
			_, err := p.submit(ctx, r)
			if e, ok := errors.AsType[*Error](err); !ok || commits != c.commits || e.Reason != c.reason || e.Outcome != c.outcome ||
				!strings.Contains(e.Message, c.message) {
				t.Errorf("after %d commits it ends with %#v, want %v, %v and %q after %d", commits, err, c.reason, c.outcome, c.message, c.commits)
			}
		})
	}
}

// A node's own commit is retried after a conflict, but not if the state machine rejects it.
func TestRefusedBatchesAreNotTriedAgain(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	keys, err := h.gate.open()
	if err != nil {
		t.Fatal(err)
	}
	tries := 0
	err = h.pipeline.commitUnlogged(t.Context(), keys, func(t *tx) error {
		if tries++; tries > 1 {
			return errors.New("it is tried again")
		}
		t.Stage(fsm.Operation{Kind: fsm.OpRevokeLease, Key: fsm.Key{byte(txn.SpaceLease), 1}})
		return nil
	})
	want(t, err, conclavev1.Reason_REASON_NOT_FOUND)
}

// A node tracks its rate limit portions for a bounded number of callers.
func TestMetersAreBounded(t *testing.T) {
	t.Parallel()
	m := &rateLimiters{clock: &ledgertest.Clock{}, byKey: map[string]*rateLimiter{}}
	for i := range maxRateLimiters + 1 {
		m.of(fsm.Key(strconv.Itoa(i)))
		if i == maxRateLimiters-1 && len(m.byKey) != maxRateLimiters {
			t.Errorf("of %d callers, %d are remembered", maxRateLimiters, len(m.byKey))
		}
	}
	if len(m.byKey) != 1 {
		t.Errorf("after one more, %d are remembered, want him alone", len(m.byKey))
	}
}

// The same holds for addresses whose calls fail. A tracked address evicts no other, and one whose calls succeed is not tracked.
func TestStrangersAreBounded(t *testing.T) {
	t.Parallel()
	s := newFailureLimiter(&ledgertest.Clock{}, 1)
	for i := range maxHosts {
		if err := s.charge(strconv.Itoa(i)); err != nil {
			t.Fatal(err)
		}
	}
	for host, want := range []int{maxHosts, maxHosts} { // these are known
		if err := s.charge(strconv.Itoa(host)); err != nil || len(s.byHost) != want {
			t.Errorf("%d addresses are remembered, want %d: %v", len(s.byHost), want, err)
		}
	}
	if err := s.charge("new"); err != nil || len(s.byHost) != 1 {
		t.Errorf("after one more, %d are remembered, want it alone: %v", len(s.byHost), err)
	}
	s.refund("new")
	if len(s.byHost) != 0 {
		t.Errorf("an address whose call did not fail is remembered: %v", s.byHost)
	}
}

// Writers of one secret are serialized, and their write lock is freed when all have written or given up.
func TestLanesAreForgotten(t *testing.T) {
	t.Parallel()
	l := newWriteLocks()
	first, err := l.acquire(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := l.acquire(gone, "a"); !errors.Is(err, context.Canceled) {
		t.Errorf("who has given up while another one writes gets %v", err)
	}
	if len(l.byID) != 1 {
		t.Errorf("while somebody writes there are %d lanes, want 1", len(l.byID))
	}
	first.release()
	first.release()
	if len(l.byID) != 0 {
		t.Errorf("%d lanes are left", len(l.byID))
	}
}

// A snapshot goes through the log in non-empty chunks, several per entry.
func TestPiecesOfASnapshot(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	entries := 0
	for size, want := range map[int]struct {
		pieces  uint64
		entries int
	}{0: {0, 0}, 1: {1, 1}, chunkSize: {1, 1}, chunkSize + 1: {2, 1}, chunksPerBatch * chunkSize: {chunksPerBatch, 1},
		chunksPerBatch*chunkSize + 1: {chunksPerBatch + 1, 2}} {
		r := &restoreOp{p: h.pipeline}
		h.stage(func(t *tx) (err error) {
			r.under, err = t.RandomKey(txn.SpaceRestore)
			t.Stage(fsm.Operation{Kind: fsm.OpGrantLease, Key: r.under, TTL: restoreTime, State: fsm.LeaseActive})
			return err
		})
		entries = 0
		h.ledger.Hold = func(*fsm.Batch) error { entries++; return nil }
		pieces, err := r.chunks(t.Context(), bytes.NewReader(make([]byte, size)))
		if err != nil || pieces != want.pieces || entries != want.entries {
			t.Errorf("%d bytes are %d pieces in %d entries, want %+v: %v", size, pieces, entries, want, err)
		}
		h.ledger.Hold = nil
	}
}

func TestCachedHeadIsGuardedAfterAnUnguardedRead(t *testing.T) {
	t.Parallel()
	err := newHouse(t).pipeline.readLocal(t.Context(), func(on *tx) error {
		mount := on.Enter("m")
		end := unguarded.Read(&on.Tx, unguarded.TooMany)
		_, first := mount.Head(engine.Path{"app"})
		end()
		_, second := mount.Head(engine.Path{"app"})
		if !slices.ContainsFunc(on.Batch.Guards, func(g fsm.Guard) bool { return g.Kind == fsm.GuardHead }) {
			t.Error("the second read has no guard")
		}
		return errors.Join(first, second)
	})
	if err != nil {
		t.Fatal(err)
	}
}
