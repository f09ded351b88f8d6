package client

import (
	"context"
	"errors"
	"iter"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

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
// If the node fails or falls silent, it continues with another one. While no node serves, it logs that and tries for ten minutes.
// Rapid changes may be coalesced. It stops after any other error, or when the caller leaves the loop. Open is easier to use, and
// outlasts any outage.
func (s Secrets) Watch(ctx context.Context, path string, o WatchOptions) iter.Seq2[SecretChange, error] {
	return func(yield func(SecretChange, error) bool) {
		var last *SecretChange // nil: nothing was yielded yet
		w := watching[*conclavev1.SecretChange]{c: s.c, activity: activity("watching secret", path), after: o.After, open: s.opener(path)}
		iterate(ctx, &w, yield, func(got *conclavev1.SecretChange) (c SecretChange, news bool) {
			c = SecretChange{Version: versionFromProto(got.GetVersion()), Gone: got.GetGone(), Index: got.GetIndex()}
			news = last == nil || last.Version != c.Version || last.Gone != c.Gone // otherwise the data has not changed
			last = &c
			return c, news
		})
	}
}

func (s Secrets) opener(path string) opener[*conclavev1.SecretChange] {
	return func(ctx context.Context, conn grpc.ClientConnInterface, after uint64) (events[*conclavev1.SecretChange], error) {
		request := &conclavev1.WatchSecretRequest{Mount: s.mount, Path: path, AfterIndex: after, Progress: true}
		stream, err := conclavev1.NewSecretsClient(conn).Watch(ctx, request)
		return stream, firstError(unsendable(request), err)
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
		w := watching[*conclavev1.PathChange]{c: p.c, activity: activity("watching", path), after: o.After, open: readOpener(path)}
		iterate(ctx, &w, yield, func(got *conclavev1.PathChange) (PathChange, bool) {
			return PathChange{Gone: got.GetGone(), Index: got.GetIndex()}, true
		})
	}
}

func readOpener(path string) opener[*conclavev1.PathChange] {
	return pathOpener(&conclavev1.WatchPathRequest{Verb: conclavev1.Verb_VERB_READ, Path: path})
}

func pathOpener(of *conclavev1.WatchPathRequest) opener[*conclavev1.PathChange] {
	return func(ctx context.Context, conn grpc.ClientConnInterface, after uint64) (events[*conclavev1.PathChange], error) {
		request := proto.CloneOf(of)
		request.AfterIndex, request.Progress = after, true
		stream, err := conclavev1.NewPathsClient(conn).Watch(ctx, request)
		return stream, firstError(unsendable(request), err)
	}
}

// maxOutage is how long an iterator whose watch was established waits for a node to serve again. An error is its only way to tell
// the caller.
const maxOutage = 10 * time.Minute

var errLeft = errors.New("the caller has left the loop")

// iterate runs a watch, and yields the events for which convert returns true, and then the final error.
func iterate[E event, T any](ctx context.Context, w *watching[E], yield func(T, error) bool, convert func(E) (T, bool)) {
	w.resume, w.fresh = true, newFreshness(w.c.logFreshness(w.activity))
	w.fresh.suspend() // the caller has no value yet
	w.retry = func(err error) bool {
		return outage(err) && !w.broke.IsZero() && w.c.config.Clock.Now().Sub(w.broke) < maxOutage
	}
	w.change = func(got E) error {
		w.fresh.suspend() // the loop's body may take any time
		if change, news := convert(got); news && !yield(change, nil) {
			return errLeft
		}
		return nil
	}
	if err := w.run(ctx); err != errLeft {
		var none T
		yield(none, err)
	}
}
