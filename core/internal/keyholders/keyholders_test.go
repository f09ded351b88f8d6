package keyholders_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/internal/keyholders"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
)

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

// put adds the holders of generation 7 to a transaction, and reports whether that commits.
func put(h *coretest.Harness, t *txn.Tx, names ...string) bool {
	must(h, keyholders.Put(t, 7, keyholders.Named(names, len(names))))
	result, err := h.Ledger.Propose(h.T.Context(), &t.Batch)
	must(h, err)
	return result.Code == fsm.Applied
}

func wantHolders(h *coretest.Harness, t *txn.Tx, generation uint32, want string) {
	h.T.Helper()
	holders, err := keyholders.Get(t, generation, 3)
	must(h, err)
	var got string
	for _, holder := range holders.All {
		got += fmt.Sprintf("%d=%s;", holder.Share, holder.Name)
	}
	if got != want {
		h.T.Errorf("generation %d has the holders %s, want %s", generation, got, want)
	}
}

func TestEachGenerationHasOneGuardedRecord(t *testing.T) {
	t.Parallel()
	h := coretest.New(t)
	h.RaiseLevel()
	early := begin(h)
	wantHolders(h, early, 7, "1=;2=;3=;")
	if !put(h, begin(h), "ann", "bob") || put(h, early, "eve") {
		t.Error("a write must commit unless the holders have changed since they were read")
	}
	wantHolders(h, begin(h), 7, "1=ann;2=bob;")
	wantHolders(h, begin(h), 8, "1=;2=;3=;")
}

func TestPutNeedsAllNodesUpgraded(t *testing.T) {
	t.Parallel()
	tx := begin(coretest.New(t))
	err := keyholders.Put(tx, 7, keyholders.Named([]string{"ann"}, 1))
	if _, invalid := errors.AsType[*engine.InvalidError](err); !invalid || len(tx.Batch.Operations) > 0 {
		t.Errorf("got %v and %d staged operations, want a rejection", err, len(tx.Batch.Operations))
	}
}
