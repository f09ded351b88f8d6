package core_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A node that is cut off from its peers ends its watches within seconds, and rejects new ones at once. The other nodes keep theirs,
// also through an election: each node is cut off in turn, so one of them is the leader.
func TestWatchEndsOnACutOffNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, err := testcluster.New(testcluster.Options{Seed: 3})
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		}()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		watch := func(r *testcluster.Replica) chan error {
			ended := make(chan error, 1)
			listener := core.Listener{Begun: func() error { return nil }, Change: func(core.Change) error { return nil }}
			go func() {
				ended <- r.Process().Pipeline.Watch(ctx, s.Root(), core.Request{Verb: engine.VerbRead, Path: "secret/data/app"}, 0, listener)
			}()
			return ended
		}
		wantEnd := func(ended chan error, limit time.Duration) {
			t.Helper()
			select {
			case err := <-ended:
				if e, ok := errors.AsType[*core.Error](err); !ok || e.Reason != conclavev1.Reason_REASON_NO_LEADER {
					t.Errorf("the watch ended with %v, want REASON_NO_LEADER", err)
				}
			case <-time.After(limit):
				t.Errorf("the watch is still open after %v", limit)
			}
		}
		for i, r := range s.Replicas {
			cutOff, connected := watch(r), watch(s.Replicas[(i+1)%len(s.Replicas)])
			<-time.After(10 * time.Second)
			s.Network.Isolate(r.ID)
			wantEnd(cutOff, 4*time.Second)
			wantEnd(watch(r), time.Millisecond)
			s.Network.Heal()
			<-time.After(10 * time.Second)
			if len(connected) > 0 {
				t.Errorf("a watch in the majority ended with %v", <-connected)
			}
		}
		cancel()
		<-time.After(10 * time.Second) // the pollers stop
	})
}
