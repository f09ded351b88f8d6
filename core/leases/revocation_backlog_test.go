package leases_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// looked is a cluster that counts its views.
type looked struct {
	*core.Pipeline
	times atomic.Int32
}

func (l *looked) Look(ctx context.Context, read func(*upkeep.Tx) error) error {
	defer l.times.Add(1)
	return l.Pipeline.Look(ctx, read)
}

// Thousands of accounts each fail to be removed for their own reason. Their system does not count as failing, because it works.
func TestSystemsWithThousandsOfStuckAccounts(t *testing.T) {
	t.Parallel()
	const stuck = 4097 // more than one scan skips
	o, w := coretest.NewAccounts(t)
	setStuck(w, &engine.OutsideError{System: "pg", Why: "it owns a table", Refused: true})
	mount := coretest.Data(t, o.Must(o.Root, read, "sys/mounts", ""))["acct/"].(map[string]any)["uuid"].(string)
	barrier, err := o.Gate.Barrier()
	if err != nil {
		t.Fatal(err)
	}
	var grants, ends []fsm.Operation
	for i := range stuck + 1 {
		key, err := barrier.Blind(txn.SpaceLease, []string{"acct", fmt.Sprint(i)})
		if err != nil {
			t.Fatal(err)
		}
		account := fmt.Sprintf("pg/stuck%d", i)
		if i == stuck {
			account = "pg/other"
		}
		value, err := proto.Marshal(&storev1.LeaseData{Id: fmt.Sprintf("acct/%d", i), Mount: mount, Undo: []byte(account)})
		if err == nil {
			value, err = barrier.Seal(seal.TableLease, key, 0, value)
		}
		if err != nil {
			t.Fatal(err)
		}
		grants = append(grants,
			fsm.Operation{Kind: fsm.OpGrantLease, Key: key, TTL: time.Hour, State: fsm.LeaseActive, Effect: leases.SystemKey(mount, "pg"), Value: value})
		ends = append(ends, fsm.Operation{Kind: fsm.OpRevokeLease, Key: key})
	}
	for _, all := range [][]fsm.Operation{grants, ends} {
		for some := range slices.Chunk(all, fsm.MaxOperations) {
			if r, err := o.Ledger.Propose(t.Context(), &fsm.Batch{Operations: some}); err != nil || r.Code != fsm.Applied {
				t.Fatal(r, err)
			}
		}
	}
	cluster := &looked{Pipeline: o.Pipeline}
	u := duties.NewUndoer(cluster, o.Now, slog.New(slog.DiscardHandler), duties.Pace{Look: time.Hour, First: time.Hour, Most: time.Hour, Parallel: 2 * stuck})
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		u.Run(ctx)
	}()
	// It reads for both jobs whether it is a copy, the list of systems, the work, and twice that everything is waiting.
	testwait.Until(t, "the job has read the state six times", func() bool { return cluster.times.Load() >= 6 })
	if got, want := u.Counts(), (duties.UndoCounts{Undone: 1, Failed: stuck}); got != want {
		t.Errorf("counted are %+v, want %+v", got, want)
	}
	stop()
	<-done
}
