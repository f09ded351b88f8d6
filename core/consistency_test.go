package core

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/core/internal/ledgertest"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// behind is a ledger that applies nothing until it is told to.
type behind struct {
	*ledgertest.Ledger
	catchUp chan struct{}
}

func (l *behind) WaitApplied(ctx context.Context, _ uint64) error {
	select {
	case <-l.catchUp:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// A lagging node waits briefly for the index that a caller requires, and then returns an error, so that the caller can try
// another node.
func TestIndexNotReached(t *testing.T) {
	t.Parallel()
	ledger := ledgertest.New(t)
	synctest.Test(t, func(t *testing.T) {
		l := &behind{ledger, make(chan struct{})}
		v := &views{ledger: l, clock: &ledgertest.Clock{}}
		at := &conclavev1.ReadOptions{Consistency: conclavev1.Consistency_CONSISTENCY_AT_LEAST_INDEX, AtLeastIndex: 9}
		began := time.Now()
		_, err := v.open(t.Context(), at, &overlap{})
		want(t, err, conclavev1.Reason_REASON_INDEX_NOT_REACHED)
		if waited := time.Since(began); waited != indexWaitTimeout {
			t.Errorf("it waited %v", waited)
		}
		v.indexTimeout = time.Second
		began = time.Now()
		_, err = v.open(t.Context(), at, &overlap{})
		want(t, err, conclavev1.Reason_REASON_INDEX_NOT_REACHED)
		if waited := time.Since(began); waited != time.Second {
			t.Errorf("it waited %v", waited)
		}
		// A caller that times out first gets no error about the index.
		short, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err = v.open(short, at, &overlap{}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a caller that has gone: %v", err)
		}
		go func() {
			time.Sleep(v.indexTimeout / 2)
			close(l.catchUp)
		}()
		view, err := v.open(t.Context(), at, &overlap{})
		if err != nil {
			t.Fatalf("a node that catches up in time: %v", err)
		}
		if err := view.Close(); err != nil {
			t.Error(err)
		}
	})
}

// cutOff is a ledger on a node without contact to a leader.
type cutOff struct {
	*ledgertest.Ledger
	silent time.Duration
}

func (l *cutOff) Silence() time.Duration { return l.silent }

// A partitioned node serves local reads for the configured time, and then explains why it cannot.
func TestLocalReadsEnd(t *testing.T) {
	t.Parallel()
	l := &cutOff{Ledger: ledgertest.New(t)}
	v := &views{ledger: l, clock: &ledgertest.Clock{}, localReads: 10 * time.Minute}
	for _, o := range []*conclavev1.ReadOptions{
		{Consistency: conclavev1.Consistency_CONSISTENCY_LOCAL},
		{Consistency: conclavev1.Consistency_CONSISTENCY_AT_LEAST_INDEX},
	} {
		l.silent = 10 * time.Minute
		view, err := v.open(t.Context(), o, &overlap{})
		if err != nil {
			t.Fatalf("%v, for ten minutes: %v", o.Consistency, err)
		}
		if err := view.Close(); err != nil {
			t.Error(err)
		}
		l.silent += time.Second
		_, err = v.open(t.Context(), o, &overlap{})
		want(t, err, conclavev1.Reason_REASON_NO_LEADER)
		if err == nil || !strings.Contains(err.Error(), "no contact with a leader for 10m1s") {
			t.Errorf("%v, for longer: %v", o.Consistency, err)
		}
	}
}

// A bounded read relies on an earlier confirmation by the quorum. On a partitioned node it works no longer than a local read,
// whatever staleness the caller accepts, because later revocations are unknown there.
func TestBoundedReadsEndWithLocalOnes(t *testing.T) {
	t.Parallel()
	l := &cutOff{Ledger: ledgertest.New(t)}
	clock := &ledgertest.Clock{}
	v := &views{ledger: l, clock: clock, localReads: 10 * time.Minute}
	if _, err := v.confirm(t.Context()); err != nil {
		t.Fatal(err)
	}
	read := func() error {
		view, err := v.open(t.Context(),
			&conclavev1.ReadOptions{Consistency: conclavev1.Consistency_CONSISTENCY_BOUNDED, MaxAge: durationpb.New(24 * time.Hour)}, &overlap{})
		if err != nil {
			return err
		}
		return view.Close()
	}
	clock.Advance(10 * time.Minute)
	l.silent = 10 * time.Minute
	if read() != nil {
		t.Errorf("for ten minutes: %v", read())
	}
	clock.Advance(time.Second)
	l.silent += time.Second
	want(t, read(), conclavev1.Reason_REASON_NO_LEADER)
	v.localReads = 0
	if err := read(); err != nil {
		t.Errorf("where a node may answer alone for ever: %v", err)
	}
	v.localReads, l.silent = 10*time.Minute, 0
	if err := read(); err != nil {
		t.Errorf("with a leader again: %v", err)
	}
}

// slowQuorum needs a while to confirm an index.
type slowQuorum struct {
	*ledgertest.Ledger
	clock *ledgertest.Clock
	takes time.Duration
	asked int
}

func (l *slowQuorum) ReadIndex(ctx context.Context) (uint64, error) {
	l.asked++
	index, err := l.Ledger.ReadIndex(ctx)
	l.clock.Advance(l.takes) // others write while the response is in flight
	return index, err
}

// A response that was in flight for three seconds is three seconds old when it arrives.
func TestAgeCountsFromTheQuestion(t *testing.T) {
	t.Parallel()
	clock := &ledgertest.Clock{}
	l := &slowQuorum{Ledger: ledgertest.New(t), clock: clock, takes: 3 * time.Second}
	v := &views{ledger: l, clock: clock}
	for _, c := range []struct {
		age   time.Duration
		asked int
	}{{2 * time.Second, 1}, {2 * time.Second, 2}, {3 * time.Second, 2}, {3*time.Second - 1, 3}} {
		view, err := v.open(t.Context(), &conclavev1.ReadOptions{Consistency: conclavev1.Consistency_CONSISTENCY_BOUNDED, MaxAge: durationpb.New(c.age)}, &overlap{})
		if err != nil {
			t.Fatal(err)
		}
		if err := view.Close(); err != nil {
			t.Error(err)
		}
		if l.asked != c.asked {
			t.Errorf("for an answer that is no older than %v, the quorum was asked %d times, want %d", c.age, l.asked, c.asked)
		}
	}
}

// A MAC from one node verifies on all nodes of its cluster, and on no other cluster.
func TestVouch(t *testing.T) {
	t.Parallel()
	h, other := newHouse(t), newHouse(t)
	if err := h.gate.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := h.gate.Vouch("index", "x"); reason(err) != conclavev1.Reason_REASON_SEALED {
		t.Errorf("a sealed node: %v", err)
	}
	h.unseal()
	vouch := func(h *testCore, kind, text string) string {
		t.Helper()
		hash, err := h.gate.Vouch(kind, text)
		if err != nil || len(hash) != 32 {
			t.Fatalf("%x %v", hash, err)
		}
		return string(hash)
	}
	first := vouch(h, "index", "x")
	if again := vouch(h, "index", "x"); again != first {
		t.Error("it does not vouch for the same twice")
	}
	for name, hash := range map[string]string{"text": vouch(h, "index", "y"), "kind": vouch(h, "other", "x"), "cluster": vouch(other, "index", "x")} {
		if hash == first {
			t.Errorf("another %s has the same hash", name)
		}
	}
}

// asked is a ledger that counts read index calls, and returns scripted results.
type asked struct {
	*ledgertest.Ledger
	times  int
	answer func() (uint64, error)
}

func (l *asked) ReadIndex(context.Context) (uint64, error) {
	l.times++
	return l.answer()
}

// A bounded read contacts the quorum only if the known index is older than the caller accepts, by however little.
func TestAgeOfBoundedReads(t *testing.T) {
	t.Parallel()
	l, clock := &asked{Ledger: ledgertest.New(t), answer: func() (uint64, error) { return 1, nil }}, &ledgertest.Clock{}
	v := &views{ledger: l, clock: clock}
	open := func(age time.Duration) error {
		view, err := v.open(t.Context(), &conclavev1.ReadOptions{Consistency: conclavev1.Consistency_CONSISTENCY_BOUNDED, MaxAge: durationpb.New(age)}, &overlap{})
		if err != nil {
			return err
		}
		return view.Close()
	}
	for i, s := range []struct{ wait, age, asked time.Duration }{
		{0, time.Second, 1}, {0, time.Nanosecond, 1}, {time.Second, time.Second, 1}, {1, time.Second, 2}, {time.Hour, 2 * time.Hour, 2}, {0, time.Hour - 1, 3},
	} {
		clock.Advance(s.wait)
		if err := open(s.age); err != nil || l.times != int(s.asked) {
			t.Errorf("read %d: the quorum was asked %d times, want %d: %v", i+1, l.times, s.asked, err)
		}
	}
	for _, age := range []time.Duration{0, -time.Second} {
		want(t, open(age), conclavev1.Reason_REASON_INVALID)
	}
	_, err := v.open(t.Context(), &conclavev1.ReadOptions{Consistency: 99}, &overlap{})
	want(t, err, conclavev1.Reason_REASON_INVALID)
}

// Two read index calls overlap, and the older one returns last. It neither ages nor lowers the known index.
func TestLateAnswersOfTheQuorum(t *testing.T) {
	t.Parallel()
	l, clock := &asked{Ledger: ledgertest.New(t)}, &ledgertest.Clock{}
	v := &views{ledger: l, clock: clock}
	l.answer = func() (uint64, error) {
		l.answer = func() (uint64, error) { return 20, nil }
		clock.Advance(5 * time.Second)
		if index, err := v.confirm(t.Context()); err != nil || index != 20 {
			t.Errorf("the second question: %d, %v", index, err)
		}
		clock.Advance(5 * time.Second)
		return 10, nil
	}
	if index, err := v.confirm(t.Context()); err != nil || index != 10 {
		t.Errorf("the first question: %d, %v", index, err)
	}
	for age, want := range map[time.Duration]bool{5 * time.Second: true, 5*time.Second - 1: false} {
		if index, ok := v.recent(age); ok != want || ok && index != 20 {
			t.Errorf("known for %v at most: index %d, %v, want 20, %v", age, index, ok, want)
		}
	}
}

// A read at an index that this node has is served without a leader, even if the entry is still being applied.
func TestNamedIndexWithoutALeader(t *testing.T) {
	t.Parallel()
	l := &asked{Ledger: ledgertest.New(t), answer: func() (uint64, error) { return 0, errors.New("there is no leader") }}
	v := &views{ledger: l, clock: &ledgertest.Clock{}}
	for index, times := range map[uint64]int{1: 0, 2: 1} { // it has applied one entry
		l.times = 0
		view, err := v.open(t.Context(), &conclavev1.ReadOptions{Consistency: conclavev1.Consistency_CONSISTENCY_AT_LEAST_INDEX, AtLeastIndex: index}, &overlap{})
		if err != nil || l.times != times {
			t.Errorf("index %d: the quorum was asked %d times, want %d: %v", index, l.times, times, err)
			continue
		}
		if err := view.Close(); err != nil {
			t.Error(err)
		}
	}
}
