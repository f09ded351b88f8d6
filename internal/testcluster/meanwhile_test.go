package testcluster_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testcluster"
	"github.com/conclave-secrets/conclave/internal/testenv"
)

// meanwhile has the cluster go back to a snapshot, and does something else while that is being sent.
func meanwhile(t *testing.T, s *testcluster.Sim, snapshot []byte, do func(context.Context, *core.Pipeline)) {
	t.Helper()
	through, other := s.Replicas[0].Process(), s.Replicas[1].Process()
	began, restored := through.Machine.FeatureLevel(), make(chan error, 1)
	if began < fsm.LevelPresent {
		t.Fatalf("the cluster is at level %d", began)
	}
	from, _ := through.Machine.Applied()
	go func() {
		_, err := goBack(t, s, through, snapshot)
		restored <- err
	}()
	for {
		if now, _ := through.Machine.Applied(); now > from+3 { // the first pieces are there
			break
		}
		<-time.After(time.Millisecond)
	}
	do(within(t, time.Minute), other.Pipeline)
	select {
	case err := <-restored:
		t.Fatalf("the restore ended too early: %v", err)
	default:
	}
	if err := <-restored; err != nil {
		t.Fatal(err)
	}
}

// large gives the cluster enough data that a snapshot of it is sent in many pieces.
func large(t *testing.T, s *testcluster.Sim) {
	t.Helper()
	for i := range 40 {
		if err := put(t, s, s.Replicas[0], fmt.Sprint("large/", i), strings.Repeat("x", 500<<10)); err != nil {
			t.Fatal(err)
		}
	}
}

// reopen restarts all nodes, and opens them with shares.
func reopen(t *testing.T, s *testcluster.Sim, shares []string) {
	t.Helper()
	for _, r := range s.Replicas {
		restart(t, r, testcluster.PowerCut)
	}
	for _, r := range s.Replicas {
		if err := r.UnsealWith(within(t, time.Minute), shares); err != nil {
			t.Fatalf("%s does not open: %v", r.ID, err)
		}
	}
}

// While a snapshot is being restored, somebody makes a new data key. What is acknowledged afterwards is sealed with it, and opens
// after all nodes have restarted.
func TestKeysOutliveARestore(t *testing.T) {
	testenv.Extended(t)
	synctest.Test(t, func(t *testing.T) {
		s, done := start(t, testcluster.Options{Seed: 1})
		defer done()
		awaitLevel(t, s.Replicas[0], fsm.LevelPresent)
		large(t, s)
		snapshot := image(t, s.Replicas[0])
		meanwhile(t, s, snapshot, func(ctx context.Context, p *core.Pipeline) {
			if _, err := p.Serve(ctx, s.Root(), core.Request{Verb: engine.VerbWrite, Path: "sys/rotate"}); err != nil {
				t.Error(err)
			}
		})
		for i, r := range s.Replicas {
			if err := put(t, s, r, fmt.Sprint("after/", i), "sealed with the new key"); err != nil {
				t.Fatal(err)
			}
		}
		reopen(t, s, s.Shares())
		for i, r := range s.Replicas {
			if got, err := get(t, s, r, fmt.Sprint("after/", i)); err != nil || got != "sealed with the new key" {
				t.Errorf("%q, %v", got, err)
			}
		}
	})
}

// While a snapshot is being restored, custodians verify new shares and destroy the old ones. The new ones open the cluster.
func TestSharesOutliveARestore(t *testing.T) {
	testenv.Extended(t)
	synctest.Test(t, func(t *testing.T) {
		s, done := start(t, testcluster.Options{Seed: 2})
		defer done()
		awaitLevel(t, s.Replicas[0], fsm.LevelPresent)
		large(t, s)
		if err := put(t, s, s.Replicas[0], "a", "secret"); err != nil {
			t.Fatal(err)
		}
		snapshot := image(t, s.Replicas[0])
		var made []string
		meanwhile(t, s, snapshot, func(context.Context, *core.Pipeline) { made = custodians(t, s) })
		reopen(t, s, made)
		if got, err := get(t, s, s.Replicas[2], "a"); err != nil || got != "secret" {
			t.Errorf("%q, %v", got, err)
		}
	})
}
