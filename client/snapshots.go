package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/conclave-secrets/conclave/internal/compat/levels"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Snapshots saves the state of a cluster and restores it.
type Snapshots struct{ c *Client }

// Save writes a snapshot of every write acknowledged before the call to w, and returns its size in bytes. Names and values in it
// are encrypted. After an error, discard the file.
func (s Snapshots) Save(ctx context.Context, w io.Writer) (written int64, err error) {
	k := call{client: s.c, activity: "saving a snapshot", effect: reads, outside: true}
	var stream grpc.ServerStreamingClient[conclavev1.SnapshotPiece]
	var piece *conclavev1.SnapshotPiece
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// The nodes are tried in turn until one has sent the first chunk. The rest has no time limit.
	err = k.run(ctx, func(attempt context.Context, conn grpc.ClientConnInterface) (err error) {
		lasting, end := lasting(ctx, attempt)
		if stream, err = conclavev1.NewSnapshotsClient(conn).Save(lasting, &conclavev1.SaveSnapshotRequest{AnyFeatureLevel: true}); err == nil {
			piece, err = stream.Recv()
		}
		return end(err)
	})
	if err != nil {
		return 0, err
	}
	for {
		n, err := w.Write(piece.GetData())
		written += int64(n)
		if err != nil {
			return written, fmt.Errorf("writing the snapshot: %w", err)
		}
		if piece, err = stream.Recv(); errors.Is(err, io.EOF) {
			return written, nil
		} else if err != nil {
			return written, k.broken(ctx, err)
		}
	}
}

// lasting returns the context for a stream that outlives the attempt that opens it: it has the attempt's values, but not its
// deadline. Call end with the result of opening the stream.
func lasting(ctx, attempt context.Context) (stream context.Context, end func(error) error) {
	stream, cancel := context.WithCancel(context.WithoutCancel(attempt))
	context.AfterFunc(ctx, cancel)
	stop := context.AfterFunc(attempt, cancel)
	return stream, func(err error) error {
		if !stop() && err == nil { // the attempt was cancelled just now
			err = status.FromContextError(attempt.Err()).Err()
		}
		if err != nil {
			cancel()
		}
		return err
	}
}

// broken returns the error for a stream that failed after it had started.
func (k *call) broken(ctx context.Context, err error) *Error {
	e := decode(err, false)
	if ctx.Err() != nil {
		e = ended(context.Cause(ctx))
	}
	e.Activity = k.activity
	return e
}

// A Restored is the result of a restore.
type Restored struct {
	ClusterID string
	Index     uint64
	TakenAt   time.Time // when the snapshot was taken
	// Quarantined means that the cluster changes no external system until it is adopted.
	Quarantined bool
	CAPEM       []byte // the CA that clients must now trust; empty: unchanged
	// AccessChanges lists who may regain access in a running cluster. A node of an earlier release lists nothing.
	AccessChanges []AccessChange
	// SchedulesKept says that a running cluster keeps its current backup schedules. A node of an earlier release restores the
	// snapshot's.
	SchedulesKept bool
	// DataChanges counts what a running cluster loses, and lists what stays deleted because of KeepAccess. A node of a release up to
	// 0.4.0 lists nothing.
	DataChanges []AccessChange
}

// An AccessChange is one way in which a restore may give access back.
type AccessChange struct {
	Kind   string `json:"kind"` // such as user, password, entity, member, policy or mfa-factor
	Name   string `json:"name"`
	Detail string `json:"detail"`
}

// RestoreOptions change what a restore of a running cluster does.
type RestoreOptions struct {
	DryRun     bool // change nothing, and return Restored.AccessChanges and DataChanges
	KeepAccess bool // keep the current auth methods, users, tokens and permissions
}

// RestoreWith is Restore for a running cluster, with options. They need feature level 8.
func (s Snapshots) RestoreWith(ctx context.Context, file io.ReadSeeker, o RestoreOptions) (Restored, error) {
	if o != (RestoreOptions{}) {
		node, err := s.c.Status(ctx)
		if err != nil {
			return Restored{}, err
		}
		if node.Initialized && node.FeatureLevel < levels.RestoreOptions {
			return Restored{}, &Error{Activity: "restoring a snapshot", Reason: ReasonInvalid, Outcome: OutcomeNotDone,
				Message: "a node of an earlier release would ignore the options and restore everything: upgrade all nodes first",
				Hint:    "'conclave operator members' shows the feature level of each node."}
		}
	}
	return s.restore(ctx, file, &conclavev1.RestoreSnapshotRequest{DryRun: o.DryRun, KeepAccess: o.KeepAccess})
}

// Restore sends a node a snapshot that Save has written. A node that belongs to no cluster starts a new one from it, and for that
// needs a threshold of the snapshot's key shares. Such a cluster is a copy: see Adopt.
func (s Snapshots) Restore(ctx context.Context, file io.ReadSeeker, shares []Share) (Restored, error) {
	first := &conclavev1.RestoreSnapshotRequest{}
	for _, share := range shares {
		first.Shares = append(first.Shares, share.Reveal())
	}
	return s.restore(ctx, file, first)
}

// RestoreAndWait is Restore for a node that belongs to no cluster, without key shares. The key holders submit theirs with Operator.Unseal,
// and the call returns after the last one. If it ends earlier, the node discards the snapshot and the shares. Use a client without a Timeout.
func (s Snapshots) RestoreAndWait(ctx context.Context, file io.ReadSeeker) (Restored, error) {
	node, err := s.c.Status(ctx)
	if err != nil {
		return Restored{}, err
	}
	if node.Initialized { // a node of an earlier release would ignore the option, and restore its cluster
		return Restored{}, &Error{Activity: "restoring a snapshot", Reason: ReasonInvalid, Outcome: OutcomeNotDone,
			Message: "this node belongs to a cluster, whose restore needs no key shares", Hint: "Choose a node with an empty data directory."}
	}
	return s.restore(ctx, file, &conclavev1.RestoreSnapshotRequest{WaitForShares: true})
}

func (s Snapshots) restore(ctx context.Context, file io.ReadSeeker, first *conclavev1.RestoreSnapshotRequest) (Restored, error) {
	k := call{client: s.c, activity: "restoring a snapshot", effect: bareWrite, uploads: true}
	var answer *conclavev1.RestoreSnapshotResponse
	err := k.run(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		answer, err = upload(ctx, conclavev1.NewSnapshotsClient(conn).Restore, first, file,
			func(r *conclavev1.RestoreSnapshotRequest, data []byte) { r.Data = data })
		return err
	})
	if err != nil {
		return Restored{}, err
	}
	return Restored{answer.GetClusterId(), answer.GetIndex(), timeFromProto(answer.GetTakenAt()), answer.GetQuarantined(), answer.GetCaPem(),
		changesFromProto(answer.GetAccessChanges()), answer.GetSchedulesKept(), changesFromProto(answer.GetDataChanges())}, nil
}

func changesFromProto(all []*conclavev1.AccessChange) (changes []AccessChange) {
	for _, c := range all {
		changes = append(changes, AccessChange{c.GetKind(), c.GetName(), c.GetDetail()})
	}
	return changes
}

// restorePiece is the size of a snapshot chunk, in bytes.
const restorePiece = 256 << 10

// upload sends a file from its start. The first chunk is in next, and the others in new messages.
func upload[Req, Resp any](ctx context.Context, open func(context.Context, ...grpc.CallOption) (grpc.ClientStreamingClient[Req, Resp], error),
	next *Req, file io.ReadSeeker, setData func(*Req, []byte)) (*Resp, error) {
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return nil, fmt.Errorf("reading the snapshot: %w", err)
	}
	stream, err := open(ctx)
	if err != nil {
		return nil, err
	}
	for {
		data := make([]byte, restorePiece)
		n, err := io.ReadFull(file, data)
		if n > 0 {
			setData(next, data[:n])
			if stream.Send(next) != nil { // the node has closed the stream, and its status has the reason
				return stream.CloseAndRecv()
			}
			next = new(Req)
		}
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return stream.CloseAndRecv()
		case err != nil:
			return nil, fmt.Errorf("reading the snapshot: %w", err)
		}
	}
}

// Adopt declares that a cluster restored from a snapshot owns the external resources of its leases and rotations, such as
// database users. Until then it does not revoke, renew or rotate them, because the original may still be running. Adopt reports
// whether there was anything to adopt.
func (s Snapshots) Adopt(ctx context.Context) (was bool, err error) {
	k, write, err := s.c.write("adopting a copy", WriteOptions{})
	if err != nil {
		return false, err
	}
	got, err := invoke(ctx, s.c, k, &conclavev1.AdoptRequest{Write: write},
		unary(conclavev1.NewSnapshotsClient, conclavev1.SnapshotsClient.Adopt))
	return got.GetWasQuarantined(), err
}
