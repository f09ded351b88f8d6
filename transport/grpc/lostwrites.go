package grpc

import (
	"context"
	"io"

	"github.com/conclave-secrets/conclave/core"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A recoveryNode is a Node that can recover what a forced promotion has lost.
type recoveryNode interface {
	// RecoverLostWrites calls permitted once the caller is authorized, and then reads the snapshot.
	RecoverLostWrites(ctx context.Context, c core.Caller, r *conclavev1.RecoverLostWritesRequest, snapshot io.Reader,
		permitted func()) (*conclavev1.RecoverLostWritesResponse, error)
}

type lostWrites struct {
	conclavev1.UnimplementedLostWritesServer
	node recoveryNode
}

func (s lostWrites) Recover(from conclavev1.LostWrites_RecoverServer) error {
	first, err := from.Recv()
	if err != nil && err != io.EOF {
		return err
	}
	ctx := from.Context()
	answer, err := s.node.RecoverLostWrites(ctx, caller(ctx), first, readerOf(first, from.Recv), func() { exemptFromBudget(ctx) })
	if err != nil {
		return err
	}
	return from.SendAndClose(answer)
}
