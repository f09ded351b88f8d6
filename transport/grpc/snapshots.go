package grpc

import (
	"context"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/conclave-secrets/conclave/core"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/transport"
)

type snapshots struct {
	conclavev1.UnimplementedSnapshotsServer
	node Node
}

// legacySaver is not part of Node, because that interface is released.
type legacySaver interface {
	SaveLegacySnapshot(ctx context.Context, c core.Caller, w io.Writer) error
}

// Save streams a snapshot as fast as the client reads it.
func (s snapshots) Save(r *conclavev1.SaveSnapshotRequest, to grpc.ServerStreamingServer[conclavev1.SnapshotPiece]) error {
	save := s.node.SaveSnapshot
	if node, ok := s.node.(legacySaver); ok && !r.GetAnyFeatureLevel() {
		save = node.SaveLegacySnapshot
	}
	return sendChunks(func(w io.Writer) error { return save(to.Context(), caller(to.Context()), w) },
		func(chunk []byte) error { return to.Send(&conclavev1.SnapshotPiece{Data: chunk}) })
}

// Restore receives and restores a snapshot.
func (s snapshots) Restore(from grpc.ClientStreamingServer[conclavev1.RestoreSnapshotRequest, conclavev1.RestoreSnapshotResponse]) error {
	first, err := from.Recv()
	if err != nil && err != io.EOF {
		return err
	}
	o := core.RestoreOptions{DryRun: first.GetDryRun(), KeepAccess: first.GetKeepAccess(), WaitForShares: first.GetWaitForShares()}
	answer, err := transport.Restore(from.Context(), s.node, caller(from.Context()), first.GetShares(), o, readerOf(first, from.Recv),
		func() { exemptFromBudget(from.Context()) })
	if err != nil {
		return err
	}
	return from.SendAndClose(answer)
}

// exemptFromBudget stops counting the connection's incoming data, because it is consumed on arrival. Call it only after the
// caller is authorized to send a large stream.
func exemptFromBudget(ctx context.Context) {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(watchedInfo); ok {
			info.conn.streams()
		}
	}
}

// streamReader reads the data of a stream's messages.
type streamReader[M chunk] struct {
	receive func() (M, error)
	rest    []byte
}

type chunk interface{ GetData() []byte }

func readerOf[M chunk](first M, receive func() (M, error)) io.Reader {
	return &streamReader[M]{receive, first.GetData()}
}

func (s *streamReader[M]) Read(p []byte) (int, error) {
	for len(s.rest) == 0 {
		next, err := s.receive()
		if err != nil {
			return 0, err
		}
		s.rest = next.GetData()
	}
	n := copy(p, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}

// Adopt declares that a restored cluster owns the external resources that it refers to.
func (s snapshots) Adopt(ctx context.Context, r *conclavev1.AdoptRequest) (*conclavev1.AdoptResponse, error) {
	return s.node.Adopt(ctx, caller(ctx), r)
}
