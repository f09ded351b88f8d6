// Package ledgertest has the state machine and the clock on which the tests of core run. It does not import core, so that
// core's own white-box tests can use it. All other tests use it through coretest.
package ledgertest

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testleak"
	"github.com/conclave-secrets/conclave/storage/state"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// Ledger applies batches to its own state machine: a single-node cluster without Raft.
type Ledger struct {
	t       testing.TB
	Machine *fsm.Machine
	store   *state.Store

	mu      sync.Mutex
	index   uint64
	now     fsm.LogTime
	next    uint64
	session fsm.SessionID
	Hold    func(*fsm.Batch) error // if set, runs before each proposal is applied
	stale   *fsm.View              // returned by the next call of View
	Waited  uint64                 // the last index passed to WaitApplied
	closed  bool
	ask     func() error // if set, runs before each read from a view
}

// New returns a Ledger on in-memory storage, which is closed when the test ends.
func New(t testing.TB) *Ledger {
	fs := vfs.NewMem()
	t.Cleanup(func() { testleak.StoreClosed(t, fs, "state") })
	store, err := state.Open("state", fs, state.Options{})
	if err != nil {
		t.Fatal(err)
	}
	m, err := fsm.Open(store)
	if err != nil {
		t.Fatal(err)
	}
	s := &Ledger{t: t, Machine: m, store: store, now: fsm.LogTime(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano()), session: fsm.SessionID{1}}
	t.Cleanup(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.closed = true
		if err := errors.Join(m.Close(), store.Close()); err != nil {
			t.Error(err)
		}
	})
	s.apply(&fsm.Batch{Session: s.session, Operations: []fsm.Operation{{Kind: fsm.OpOpenSession}}})
	return s
}

// SkipTo makes the following entries continue after an index.
func (s *Ledger) SkipTo(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index = index
}

// apply applies a batch. After the test has ended, it returns fsm.ErrStopped.
func (s *Ledger) apply(b *fsm.Batch) (fsm.Result, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return fsm.Result{}, fsm.ErrStopped
	}
	s.index++
	entry := fsm.EncodeEntry(&fsm.Entry{Time: s.now, Batches: [][]byte{fsm.EncodeBatch(b)}})
	results, err := s.Machine.Apply([]fsm.LogEntry{{Index: s.index, Term: 1, Data: entry}})
	if err != nil {
		s.t.Error(err)
		return fsm.Result{}, err
	}
	return results[0][0], nil
}

func (s *Ledger) Propose(_ context.Context, b *fsm.Batch) (fsm.Result, error) {
	s.mu.Lock()
	hold := s.Hold
	s.next++
	c := *b
	c.Session, c.Sequence = s.session, s.next
	s.mu.Unlock()
	if hold != nil {
		if err := hold(b); err != nil {
			return fsm.Result{}, err
		}
	}
	return s.apply(&c)
}

func (s *Ledger) ReadIndex(context.Context) (uint64, error) {
	index, _ := s.Machine.Applied()
	return index, nil
}

func (s *Ledger) WaitApplied(_ context.Context, index uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Waited = index
	return nil
}

func (s *Ledger) Silence() time.Duration { return 0 }

func (s *Ledger) View() (*fsm.View, error) {
	s.mu.Lock()
	stale, ask := s.stale, s.ask
	s.stale = nil
	s.mu.Unlock()
	if stale != nil {
		return stale, nil
	}
	v, err := s.Machine.View()
	if err == nil && ask != nil {
		v.Interrupt(ask)
	}
	return v, err
}

// Advance advances the cluster time, and expires the leases that are due.
func (s *Ledger) Advance(d time.Duration) {
	s.Skip(d)
	s.Apply(fsm.Operation{Kind: fsm.OpExpireLeases, Number: 100})
}

// Skip advances the cluster time without expiring anything.
func (s *Ledger) Skip(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.now = s.now.Add(d)
}

// Now returns the cluster time of the next entry.
func (s *Ledger) Now() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.now.Time()
}

// Apply applies operations without running Hold.
func (s *Ledger) Apply(ops ...fsm.Operation) (fsm.Result, error) {
	s.mu.Lock()
	s.next++
	next := s.next
	s.mu.Unlock()
	return s.apply(&fsm.Batch{Session: s.session, Sequence: next, Operations: ops})
}

// Snapshot returns a snapshot of the state.
func (s *Ledger) Snapshot() (fsm.Snapshot, error) { return s.Machine.Snapshot() }

// Rows returns the keys of all stored rows that have a value.
func (s *Ledger) Rows() (keys [][]byte, err error) {
	view, err := s.store.View()
	if err != nil {
		return nil, err
	}
	rows, err := view.Cursor(nil, nil)
	if err != nil {
		return nil, errors.Join(err, view.Close())
	}
	for rows.Next() {
		value, verr := rows.Value()
		err = errors.Join(err, verr)
		if len(value) > 0 {
			keys = append(keys, bytes.Clone(rows.Key()))
		}
	}
	return keys, errors.Join(err, rows.Err(), rows.Close(), view.Close())
}

// WithCorruptRow calls check while corrupt has changed a stored row and the caches are empty. If the state machine
// does not open with that row, check is not called.
func (s *Ledger) WithCorruptRow(key []byte, corrupt func([]byte) []byte, check func()) (err error) {
	view, err := s.store.View()
	if err != nil {
		return err
	}
	intact, _, err := view.Get(key)
	intact = bytes.Clone(intact)
	if err = errors.Join(err, view.Close()); err != nil {
		return err
	}
	put := func(value []byte) error {
		tx, err := s.store.Begin()
		if err != nil {
			return err
		}
		return errors.Join(tx.Set(key, value), tx.Commit())
	}
	if err := put(corrupt(intact)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, put(intact)) }()
	machine := s.Machine
	defer func() { s.Machine = machine }()
	opened, refused := fsm.Open(s.store)
	if refused != nil {
		return nil
	}
	s.Machine = opened
	check()
	return opened.Close()
}

// Interrupt makes every read from a later view call ask first; see fsm.View.
func (s *Ledger) Interrupt(ask func() error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ask = ask
}

// Stale makes the next call of View return v, as on a node that lags.
func (s *Ledger) Stale(v *fsm.View) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stale = v
}

// Clock is a monotonic clock that only Advance and Sleep move.
type Clock struct {
	// OnSleep, if set, moves other clocks along.
	OnSleep func(time.Duration)

	mu sync.Mutex
	d  time.Duration
}

func (c *Clock) Monotonic() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.d
}

// Now implements throttle.Clock.
func (c *Clock) Now() time.Time { return time.Unix(0, 0).Add(c.Monotonic()) }

// Sleep implements throttle.Clock. It returns at once.
func (c *Clock) Sleep(ctx context.Context, d time.Duration) error {
	c.Advance(d)
	if c.OnSleep != nil {
		c.OnSleep(d)
	}
	return ctx.Err()
}

func (c *Clock) Advance(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.d += d
}
