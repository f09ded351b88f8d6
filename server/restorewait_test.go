package server

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// beginRestore sends a snapshot without shares, and returns once the node waits for them.
func beginRestore(ctx context.Context, t *testing.T, n *Node, snapshot []byte) (outcome chan error) {
	outcome = make(chan error, 1)
	go func() {
		_, err := n.RestoreSnapshotWith(ctx, core.Caller{}, nil, core.RestoreOptions{WaitForShares: true}, bytes.NewReader(snapshot), func() {})
		outcome <- err
	}()
	testwait.Until(t, "the node waits for shares", func() bool {
		status, err := n.Status(t.Context())
		return err == nil && status.AwaitsRestoreShares
	})
	return outcome
}

func reasonOf(err error) conclavev1.Reason {
	if e, ok := errors.AsType[*core.Error](err); ok {
		return e.Reason
	}
	return conclavev1.Reason_REASON_UNSPECIFIED
}

func TestRestoreTakesItsSharesFromUnsealRequests(t *testing.T) {
	t.Parallel()
	ctx := testwait.Context(t)
	original, made := startUnsealed(t, Config{})
	_, foreign := startUnsealed(t, Config{})
	var snapshot bytes.Buffer
	if err := original.SaveSnapshot(ctx, callerOf(made.RootToken), &snapshot); err != nil {
		t.Fatal(err)
	}
	n := startNode(t, Config{})
	unseal := func(r *conclavev1.UnsealRequest) (*conclavev1.UnsealResponse, error) {
		return n.Unseal(ctx, core.Caller{}, r)
	}

	interrupted, interrupt := context.WithCancel(ctx)
	outcome := beginRestore(interrupted, t, n, snapshot.Bytes())
	if _, err := unseal(&conclavev1.UnsealRequest{Share: made.Shares[0]}); err != nil {
		t.Fatal(err)
	}
	interrupt()
	if err := testwait.Receive(t, "the end of the restore", outcome); !errors.Is(err, context.Canceled) {
		t.Fatalf("the interrupted restore: %v", err)
	}

	outcome = beginRestore(ctx, t, n, snapshot.Bytes())
	if _, err := unseal(&conclavev1.UnsealRequest{CheckShare: made.Shares[0]}); err != nil {
		t.Fatal(err)
	}
	got, err := unseal(&conclavev1.UnsealRequest{Share: made.Shares[1]})
	if !got.GetSealed() || !slices.Equal(got.GetShareIndexes(), []uint32{2}) {
		t.Fatalf("got %v, %v; neither the share of the interrupted restore nor a checked one may count", got, err)
	}
	for want, r := range map[conclavev1.Reason]*conclavev1.UnsealRequest{
		conclavev1.Reason_REASON_SHARE_REPEATED:        {Share: made.Shares[1]},
		conclavev1.Reason_REASON_SHARE_FOREIGN_CLUSTER: {Share: foreign.Shares[0]},
		conclavev1.Reason_REASON_CONFLICT:              {Reset_: true},
	} {
		if _, err := unseal(r); reasonOf(err) != want {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	if _, err := n.Init(ctx, &conclavev1.InitRequest{Shares: 1, Threshold: 1}); reasonOf(err) != conclavev1.Reason_REASON_CONFLICT {
		t.Errorf("init during the restore: %v", err)
	}

	if got, err := unseal(&conclavev1.UnsealRequest{Share: made.Shares[2]}); err != nil || got.Sealed {
		t.Fatalf("the last share: %v, %v", got, err)
	}
	if _, err := n.Members(ctx, callerOf(made.RootToken)); err != nil {
		t.Errorf("the last holder was told that the node is unsealed, but: %v", err)
	}
	if err := testwait.Receive(t, "the end of the restore", outcome); err != nil {
		t.Error(err)
	}
}

func TestMemberRejectsARestoreThatWaitsForShares(t *testing.T) {
	t.Parallel()
	n, made := startUnsealed(t, Config{})
	var snapshot bytes.Buffer
	if err := n.SaveSnapshot(testwait.Context(t), callerOf(made.RootToken), &snapshot); err != nil {
		t.Fatal(err)
	}
	_, err := n.RestoreSnapshotWith(testwait.Context(t), callerOf(made.RootToken), nil, core.RestoreOptions{WaitForShares: true}, &snapshot, func() {})
	if reasonOf(err) != conclavev1.Reason_REASON_INVALID {
		t.Errorf("got %v", err)
	}
}
