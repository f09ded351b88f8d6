package client

import (
	"context"
	"errors"
	"io"
	"iter"
	"time"

	"google.golang.org/grpc"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A SecretChange reports which version of a secret is now current. Get reads its data.
type SecretChange struct {
	Version Version // the zero value if Gone
	// Gone: there is no such secret, or its current version was deleted.
	Gone bool
	// Index of the change. Get with Consistency AtLeast(Index) reads at least this version, from any node.
	Index uint64
}

// WatchOptions are the options of Watch.
type WatchOptions struct {
	// After is the Index of the last change that the caller knows. Zero: Watch begins with the current state.
	After uint64
}

// Watch yields the secret's current state immediately, and then every change as it happens:
//
//	for change, err := range c.Secrets.Watch(ctx, "app/db", client.WatchOptions{}) {
//		if err != nil {
//			return err // the token has ended, say, or ctx has
//		}
//		…
//	}
//
// If the node fails, it continues with another one. Rapid changes may be coalesced. It stops after an error that no other node
// could avoid, or when the caller leaves the loop.
func (s Secrets) Watch(ctx context.Context, path string, o WatchOptions) iter.Seq2[SecretChange, error] {
	return func(yield func(SecretChange, error) bool) {
		var last *SecretChange // nil: nothing was yielded yet
		w := watching[conclavev1.SecretChange, SecretChange]{c: s.c, activity: activity("watching secret", path), after: o.After,
			open: func(ctx context.Context, conn grpc.ClientConnInterface, after uint64) (grpc.ServerStreamingClient[conclavev1.SecretChange], error) {
				request := &conclavev1.WatchSecretRequest{Mount: s.mount, Path: path, AfterIndex: after}
				stream, err := conclavev1.NewSecretsClient(conn).Watch(ctx, request)
				return stream, firstError(unsendable(request), err)
			},
			read: func(got *conclavev1.SecretChange) (c SecretChange, index uint64, news bool) {
				c = SecretChange{Version: versionFromProto(got.GetVersion()), Gone: got.GetGone(), Index: got.GetIndex()}
				news = last == nil || last.Version != c.Version || last.Gone != c.Gone // otherwise the data has not changed
				last = &c
				return c, c.Index, news
			}}
		w.run(ctx, yield)
	}
}

// A PathChange reports that a path's data has changed. Read reads it.
type PathChange struct {
	Gone bool // there is nothing at the path
	// Index of the change. Read with Consistency AtLeast(Index) shows it, on any node.
	Index uint64
}

// Watch is like Secrets.Watch, for any readable path, such as the password of a static role. A path whose reads have side
// effects, such as creating a database user, cannot be watched.
func (p Paths) Watch(ctx context.Context, path string, o WatchOptions) iter.Seq2[PathChange, error] {
	return func(yield func(PathChange, error) bool) {
		w := watching[conclavev1.PathChange, PathChange]{c: p.c, activity: activity("watching", path), after: o.After,
			open: func(ctx context.Context, conn grpc.ClientConnInterface, after uint64) (grpc.ServerStreamingClient[conclavev1.PathChange], error) {
				request := &conclavev1.WatchPathRequest{Verb: conclavev1.Verb_VERB_READ, Path: path, AfterIndex: after}
				stream, err := conclavev1.NewPathsClient(conn).Watch(ctx, request)
				return stream, firstError(unsendable(request), err)
			},
			read: func(got *conclavev1.PathChange) (PathChange, uint64, bool) {
				return PathChange{Gone: got.GetGone(), Index: got.GetIndex()}, got.GetIndex(), true
			}}
		w.run(ctx, yield)
	}
}

// watching is one watch, across reconnections. Got is the type that nodes send, and Told the type that the caller receives.
type watching[Got, Told any] struct {
	c        *Client
	activity string
	open     func(ctx context.Context, conn grpc.ClientConnInterface, after uint64) (grpc.ServerStreamingClient[Got], error)
	read     func(*Got) (change Told, index uint64, news bool)
	after    uint64    // index of the last change that is known
	broke    time.Time // when the last stream ended; zero: there was none
}

// maxLeaderless is how long a watch that was established waits for the cluster to have a leader again.
const maxLeaderless = 10 * time.Minute

// awaitsLeader reports whether the watch continues although it could not reconnect.
func (w *watching[Got, Told]) awaitsLeader(err error) bool {
	return errors.Is(err, ErrNoLeader) && !w.broke.IsZero() && w.c.config.Clock.Now().Sub(w.broke) < maxLeaderless
}

func (w *watching[Got, Told]) run(ctx context.Context, yield func(Told, error) bool) {
	for round := 0; ; round++ {
		told, left, err := w.listen(ctx, yield)
		if left {
			return
		}
		if told {
			round = 0
		}
		if err == nil || w.awaitsLeader(err) {
			err = w.c.config.Clock.Wait(ctx, (&call{client: w.c}).pause(round))
		}
		if err != nil {
			var none Told
			yield(none, err)
			return
		}
	}
}

// listen yields changes until the stream ends, or the caller leaves the loop. An error is final.
func (w *watching[Got, Told]) listen(ctx context.Context, yield func(Told, error) bool) (told, left bool, err error) {
	k := call{client: w.c, activity: w.activity, effect: reads}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	era := w.c.pool.sites.current()
	var stream grpc.ServerStreamingClient[Got]
	err = k.run(ctx, func(attempt context.Context, conn grpc.ClientConnInterface) (err error) {
		lasting, end := lasting(ctx, attempt)
		if stream, err = w.open(lasting, conn, w.after); err != nil {
			return end(err)
		}
		// A node sends headers once the watch is established, and an immediate error otherwise.
		header, err := stream.Header()
		if err == nil && header == nil {
			_, err = stream.Recv()
		}
		return end(err)
	})
	if err != nil {
		return false, false, err
	}
	defer func() { w.broke = w.c.config.Clock.Now() }()
	defer context.AfterFunc(era, cancel)() // its node may be in an epoch that has ended
	for {
		got, err := stream.Recv()
		if err != nil && era.Err() != nil {
			return told, false, nil
		} else if err != nil {
			return told, false, w.ended(ctx, &k, err)
		}
		told = true
		change, index, news := w.read(got)
		w.after = index
		w.c.session.saw(index)
		if news && !yield(change, nil) {
			return true, true, nil
		}
	}
}

// ended returns nil if the watch may continue with another stream.
func (w *watching[Got, Told]) ended(ctx context.Context, k *call, err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	e := k.broken(ctx, err)
	if ctx.Err() == nil && k.mayRepeat(e) {
		return nil
	}
	if h := w.c.tokens; h != nil && e.Reason == ReasonUnauthenticated {
		h.reject(k.token) // the next stream uses a new token
		return nil
	}
	return e
}
