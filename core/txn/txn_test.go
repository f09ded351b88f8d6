package txn_test

import (
	"errors"
	"strconv"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
)

var notes = txn.Table[string]{Space: txn.SpaceInsight, Kind: 0xff}

// begin returns a transaction on the cluster's current state.
func begin(h *coretest.Harness) *txn.Tx {
	view, errView := h.Ledger.View()
	barrier, err := h.Gate.Barrier()
	must(h, errors.Join(errView, err))
	h.T.Cleanup(func() { must(h, view.Close()) })
	return &txn.Tx{View: view, Barrier: barrier, Writes: true}
}

func must(h *coretest.Harness, err error) {
	h.T.Helper()
	if err != nil {
		h.T.Fatal(err)
	}
}

// put adds a note to a transaction, and reports whether that commits.
func put(h *coretest.Harness, t *txn.Tx, name string) bool {
	must(h, notes.Put(t, name, new("text")))
	result, err := h.Ledger.Propose(h.T.Context(), &t.Batch)
	must(h, err)
	return result.Code == fsm.Applied
}

func TestConcurrentChangeConflictsWithGuardedReads(t *testing.T) {
	t.Parallel()
	get := func(t *txn.Tx) error { _, err := notes.Get(t, "read"); return err }
	without := func(why unguarded.Reason, read func(*txn.Tx) error) func(*txn.Tx) error {
		return func(t *txn.Tx) error {
			defer unguarded.Read(t, why)()
			return read(t)
		}
	}
	h := coretest.New(t)
	h.RaiseLevel()
	for _, c := range []struct {
		name              string
		read              func(*txn.Tx) error
		commits, confirms bool
	}{
		{name: "a missing record", read: get},
		{name: "an existing record", read: get},
		{name: "its space", read: func(t *txn.Tx) error { _, err := t.GuardSpace(notes.Space); return err }},
		{name: "another record", read: func(t *txn.Tx) error { _, err := notes.Get(t, "other"); return err }, commits: true},
		{name: "too many", read: without(unguarded.TooMany, get), commits: true, confirms: true},
		{name: "informational", read: without(unguarded.Informational, get), commits: true},
		{name: "nested", read: without(unguarded.TooMany, without(unguarded.Informational, get)), commits: true, confirms: true},
		{name: "an exception", confirms: true, read: without(unguarded.TooMany, func(t *txn.Tx) error {
			defer unguarded.Except(t)()
			return get(t)
		})},
	} {
		tx := begin(h)
		must(h, c.read(tx))
		put(h, begin(h), "read")
		if commits := put(h, tx, "written"); commits != c.commits || tx.Bare != c.confirms || !tx.Writes {
			t.Errorf("%s: it commits: %v; it needs a confirmed view: %v; guards are on again: %v", c.name, commits, tx.Bare, tx.Writes)
		}
	}
}

func TestEachRecordIsGuardedOnce(t *testing.T) {
	t.Parallel()
	h := coretest.New(t)
	tx := begin(h)
	for i := range 200 {
		_, err := notes.Get(tx, strconv.Itoa(i/2%50))
		must(h, err)
	}
	if len(tx.Batch.Guards) != 50 {
		t.Errorf("50 records have %d guards", len(tx.Batch.Guards))
	}
}

// An encryption without guards, as in the trial of a change, must not stand in for the guard of a later one.
func TestNothingIsStoredUnderAReplacedKey(t *testing.T) {
	t.Parallel()
	h := coretest.New(t)
	h.RaiseLevel()
	tx := begin(h)
	end := unguarded.Read(tx, unguarded.TooMany)
	must(h, notes.Put(tx, "trial", new("text")))
	end()
	h.Must(h.Root, engine.VerbWrite, "sys/rotate", "")
	if put(h, tx, "written") {
		t.Error("the batch has committed after a key rotation")
	}
}
