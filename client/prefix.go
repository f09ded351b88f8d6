package client

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A PrefixChange has the secrets in a directory that have changed, in the order of their paths.
type PrefixChange struct {
	Secrets []ChangedSecret
	Index   uint64 // Get with Consistency AtLeast(Index) reads at least these versions, from any node
}

// A ChangedSecret is a secret that was created, written or deleted.
type ChangedSecret struct {
	Path    string
	Version uint64 // zero if it is gone, or the caller may only list it
	Gone    bool   // it or its current version was deleted, or the caller may no longer see it
}

// WatchPrefix is like Watch, for up to 1,000 secrets in a directory and its subdirectories. It first yields all that the caller may list or
// read, and then only those that change. That includes the changes during a reconnection.
func (s Secrets) WatchPrefix(ctx context.Context, dir string) iter.Seq2[PrefixChange, error] {
	return func(yield func(PrefixChange, error) bool) {
		var known knownSecrets
		complete := false // the next event is the first of its stream
		w := watching[*conclavev1.PrefixChange]{c: s.c, activity: activity("watching the secrets in", dir),
			open: func(ctx context.Context, conn grpc.ClientConnInterface, after uint64) (events[*conclavev1.PrefixChange], error) {
				complete = true
				request := &conclavev1.WatchPrefixRequest{Mount: s.mount, Prefix: dir, AfterIndex: after, Progress: true}
				stream, err := conclavev1.NewWatchesClient(conn).WatchPrefix(ctx, request)
				return stream, firstError(unsendable(request), err)
			}}
		iterate(ctx, &w, yield, func(got *conclavev1.PrefixChange) (PrefixChange, bool) {
			first := known == nil
			if first {
				known = knownSecrets{}
			}
			changed := known.update(got.Secrets, complete)
			complete = false
			return PrefixChange{changed, got.Index}, first || changed != nil
		})
	}
}

// knownSecrets are the secrets that exist, by path, as far as the caller of a watch was told.
type knownSecrets map[string]*conclavev1.ChangedSecret

// update applies an event, and returns what is new in it. A secret that a complete event lacks is gone.
func (known knownSecrets) update(event []*conclavev1.ChangedSecret, complete bool) (changed []ChangedSecret) {
	gone := knownSecrets{}
	if complete {
		gone = maps.Clone(known)
	}
	for _, s := range event {
		if s.Gone {
			gone[s.Path] = s
			continue
		}
		delete(gone, s.Path)
		if !proto.Equal(known[s.Path], s) {
			known[s.Path], changed = s, append(changed, ChangedSecret{Path: s.Path, Version: s.Version})
		}
	}
	for path := range gone {
		delete(known, path)
		changed = append(changed, ChangedSecret{Path: path, Gone: true})
	}
	slices.SortFunc(changed, func(a, b ChangedSecret) int { return strings.Compare(a.Path, b.Path) })
	return changed
}
