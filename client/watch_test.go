package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-secrets/conclave/client"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// watchScript is a node's behaviour for successive watches.
type watchScript struct {
	mu      sync.Mutex
	streams []stream
	after   []uint64 // the index that each client resumed from
}

type stream struct {
	changes []*conclavev1.SecretChange
	end     error
	lasts   bool // until the client disconnects
}

func (f *fakeNode) Watch(r *conclavev1.WatchSecretRequest, to grpc.ServerStreamingServer[conclavev1.SecretChange]) error {
	return f.watched.play(r.GetAfterIndex(), to, to.Send)
}

// fakePaths is the path service of a fakeNode.
type fakePaths struct{ *fakeNode }

func (f fakePaths) Watch(r *conclavev1.WatchPathRequest, to grpc.ServerStreamingServer[conclavev1.PathChange]) error {
	if r.LeaseId != "" {
		f.leases.Store(r.LeaseId, true)
		_ = to.SendHeader(nil)
		select {
		case <-f.leaseEnds:
			return to.Send(&conclavev1.PathChange{Gone: true})
		case <-to.Context().Done():
			return nil
		}
	}
	return f.watched.play(r.GetAfterIndex(), to, func(c *conclavev1.SecretChange) error {
		return to.Send(&conclavev1.PathChange{Index: c.Index, Gone: c.Gone})
	})
}

func (w *watchScript) play(after uint64, to grpc.ServerStream, send func(*conclavev1.SecretChange) error) error {
	w.mu.Lock()
	w.after = append(w.after, after)
	var next stream
	if len(w.streams) > 0 {
		next, w.streams = w.streams[0], w.streams[1:]
	} else {
		next.end = status.Error(codes.Unauthenticated, "the script is over")
	}
	w.mu.Unlock()
	if len(next.changes) > 0 {
		if err := to.SendHeader(nil); err != nil {
			return err
		}
	}
	for _, c := range next.changes {
		if err := send(c); err != nil {
			return err
		}
	}
	if next.lasts {
		<-to.Context().Done()
	}
	return next.end
}

func changed(version, index uint64) *conclavev1.SecretChange {
	return &conclavev1.SecretChange{Index: index, Version: &conclavev1.VersionInfo{Version: version}}
}

// A watch resumes on other nodes where it left off, delivers no change twice, and ends on a permanent error.
func TestWatchGoesOn(t *testing.T) {
	gone := status.Error(codes.Unavailable, "the node is stopping")
	s := newScene(t, nil, nil, nil)
	s.nodes[0].watched.streams = []stream{
		{changes: []*conclavev1.SecretChange{changed(1, 10), changed(2, 20), changed(2, 25)}, end: gone},
		{end: gone},
	}
	s.nodes[1].watched.streams = []stream{{changes: []*conclavev1.SecretChange{{Index: 30, Gone: true, Version: &conclavev1.VersionInfo{Version: 2}},
		changed(3, 40)}, end: nil}}
	var told []string
	var end error
	for c, err := range s.Secrets.Watch(t.Context(), "app/db", client.WatchOptions{}) {
		end = err
		if err == nil {
			told = append(told, fmt.Sprintf("%d at %d gone %v", c.Version.Number, c.Index, c.Gone))
		}
	}
	if want := []string{"1 at 10 gone false", "2 at 20 gone false", "2 at 30 gone true", "3 at 40 gone false"}; !slices.Equal(told, want) {
		t.Errorf("told %q, want %q", told, want)
	}
	if !errors.Is(end, client.ErrUnauthenticated) {
		t.Errorf("it ends with %v", end)
	}
	if got := s.nodes[1].watched.after; !slices.Equal(got[:1], []uint64{25}) {
		t.Errorf("the second node was told that %v is known", got)
	}
}

// Breaking out of the loop stops the watch and leaks nothing.
func TestWatchIsLeft(t *testing.T) {
	s := newScene(t, nil, nil)
	s.nodes[0].watched.streams = []stream{{changes: []*conclavev1.SecretChange{changed(1, 10), changed(2, 20)}}}
	n := 0
	for _, err := range s.Secrets.Watch(t.Context(), "app/db", client.WatchOptions{After: 5}) {
		if err != nil {
			t.Fatal(err)
		}
		n++
		break
	}
	if n != 1 || !slices.Equal(s.nodes[0].watched.after, []uint64{5}) {
		t.Errorf("told %d times; the node was told that %v is known", n, s.nodes[0].watched.after)
	}
}

// A path is watched in the same way.
func TestWatchPath(t *testing.T) {
	s := newScene(t, nil, nil)
	s.nodes[0].watched.streams = []stream{{changes: []*conclavev1.SecretChange{changed(1, 10), changed(1, 20)}},
		{changes: []*conclavev1.SecretChange{{Index: 30, Gone: true}}}}
	var told []client.PathChange
	var end error
	for c, err := range s.Paths.Watch(t.Context(), "database/static-creds/app", client.WatchOptions{After: 5}) {
		end = err
		if err == nil {
			told = append(told, c)
		}
	}
	if want := []client.PathChange{{Index: 10}, {Index: 20}, {Gone: true, Index: 30}}; !slices.Equal(told, want) || !errors.Is(end, client.ErrUnauthenticated) {
		t.Errorf("got %v and %v, want %v", told, end, want)
	}
	if got := s.nodes[0].watched.after; !slices.Equal(got, []uint64{5, 20, 30}) {
		t.Errorf("the node was told that %v is known", got)
	}
}

// With a login, a watch continues with a new token when its token expires.
func TestWatchOutlivesItsToken(t *testing.T) {
	s := newScene(t, func(c *client.Config) { c.Login = client.AppRole("r", "swordfish") }, nil)
	o := &office{clock: newHandClock(), tokens: map[string]*paper{}}
	s.nodes[0].office = o
	over := status.Error(codes.Unauthenticated, "the token has ended")
	s.nodes[0].watched.streams = []stream{{changes: []*conclavev1.SecretChange{changed(1, 10)}, end: over},
		{changes: []*conclavev1.SecretChange{changed(2, 20)}, end: over}}
	for c, err := range s.Secrets.Watch(t.Context(), "app/db", client.WatchOptions{}) {
		if err != nil {
			t.Fatal(err)
		}
		if c.Version.Number == 2 {
			break
		}
	}
	if o.logins != 2 || !slices.Equal(s.nodes[0].watched.after, []uint64{0, 10}) {
		t.Errorf("%d logins, streams after %d", o.logins, s.nodes[0].watched.after)
	}
}

// Without a login, a watch fails when its token expires.
func TestWatchEndsWithItsToken(t *testing.T) {
	s := newScene(t, nil, nil)
	s.nodes[0].watched.streams = []stream{{changes: []*conclavev1.SecretChange{changed(1, 10)},
		end: status.Error(codes.Unauthenticated, "the token has ended")}}
	var end error
	for _, err := range s.Secrets.Watch(t.Context(), "app/db", client.WatchOptions{}) {
		end = err
	}
	if !errors.Is(end, client.ErrUnauthenticated) || !strings.Contains(end.Error(), "the token has ended") || len(s.nodes[0].watched.after) != 1 {
		t.Errorf("it ends with %v after %d streams", end, len(s.nodes[0].watched.after))
	}
}

// A watch backs off while no node delivers an event. An event resets the backoff.
func TestPausesOfAWatch(t *testing.T) {
	s := newScene(t, nil, nil)
	over := stream{end: status.Error(codes.Unavailable, "the node is stopping")}
	s.nodes[0].watched.streams = []stream{{changes: []*conclavev1.SecretChange{changed(1, 10)}}, over, over, over,
		{changes: []*conclavev1.SecretChange{changed(2, 20)}}}
	for range s.Secrets.Watch(t.Context(), "app/db", client.WatchOptions{}) { // until the script ends
	}
	const first = 37500 * time.Microsecond // half of 50 ms, and half of the other half by the fixed jitter
	if want := []time.Duration{first, first, 2 * first, 4 * first, first}; !slices.Equal(s.clock.waits, want) {
		t.Errorf("waited %v, want %v", s.clock.waits, want)
	}
}

// A watch returns its context's error, whether it is waiting for an event or for a node.
func TestWatchEndsWithItsContext(t *testing.T) {
	for name, streams := range map[string][]stream{
		"after news":        {{changes: []*conclavev1.SecretChange{changed(1, 10)}, lasts: true}},
		"between two nodes": {{changes: []*conclavev1.SecretChange{changed(1, 10)}}},
	} {
		s := newScene(t, nil, nil)
		s.nodes[0].watched.streams = streams
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var end error
		for _, err := range s.Secrets.Watch(ctx, "app/db", client.WatchOptions{}) {
			end = err
			cancel()
		}
		if !errors.Is(end, context.Canceled) || len(s.nodes[0].watched.after) != 1 {
			t.Errorf("%s: it ends with %v after %d streams", name, end, len(s.nodes[0].watched.after))
		}
	}
}

// Nodes end their watches when the quorum is lost. An established watch waits ten minutes for it; a new one fails like any call.
func TestWatchWaitsForALeader(t *testing.T) {
	rejection := refusal(codes.Unavailable, "no leader", &conclavev1.ErrorDetail{Reason: conclavev1.Reason_REASON_NO_LEADER})(t.Context())
	outage := func(attempts int) []stream { return slices.Repeat([]stream{{end: rejection}}, attempts) }
	version := func(n uint64) []stream {
		return []stream{{changes: []*conclavev1.SecretChange{changed(n, 10*n)}, end: rejection}}
	}
	for name, c := range map[string]struct {
		streams []stream
		changes int
		end     error
	}{
		"short outage": {slices.Concat(version(1), outage(100), version(2)), 2, client.ErrUnauthenticated},
		"long outage":  {slices.Concat(version(1), outage(1000), version(2)), 1, client.ErrNoLeader},
		"new watch":    {slices.Concat(outage(100), version(1)), 0, client.ErrNoLeader},
	} {
		s := newScene(t, nil, nil)
		s.nodes[0].watched.streams = c.streams
		var changes int
		var end error
		for _, end = range s.Secrets.Watch(t.Context(), "app/db", client.WatchOptions{}) {
			if end == nil {
				changes++
			}
		}
		if changes != c.changes || !errors.Is(end, c.end) {
			t.Errorf("%s: got %d changes and %v, want %d and %v", name, changes, end, c.changes, c.end)
		}
	}
}
