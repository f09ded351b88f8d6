package testcluster_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

var rekeysFlag = flag.Int("rekeys", 20, "how many rekeys under faults are simulated, each with a seed of its own")

// Key holders rekey while nodes die. In the end either the old shares unseal all nodes or the new ones do; in that case someone
// has received them.
func TestRekeysUnderFaults(t *testing.T) {
	ended := map[uint32]int{}
	for seed := range uint64(testenv.Rounds(t, *rekeysFlag)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { ended[rekeyUnderFaults(t, seed)]++ })
		})
	}
	t.Logf("the shares that count at the end, by generation: %v", ended)
	if ended[2] == 0 {
		t.Error("no rekey came to its end")
	}
}

const rekey = conclavev1.CeremonyKind_CEREMONY_KIND_REKEY

func rekeyUnderFaults(t *testing.T, seed uint64) (generation uint32) {
	dice := rand.New(rand.NewPCG(seed, 7))
	s, done := start(t, testcluster.Options{Seed: seed})
	defer done()
	awaitLevel(t, s.Replicas[0], fsm.LevelRekey)
	if err := put(t, s, s.Replicas[0], "a", "secret"); err != nil {
		t.Fatal(err)
	}
	faults := powerCuts(t, s, dice)
	made := custodians(t, s)
	<-faults
	if err := s.Converge(within(t, time.Minute)); err != nil {
		t.Fatal(err)
	}

	for _, r := range s.Replicas {
		r.Kill(testcluster.PowerCut)
		if err := r.Start(); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Converge(within(t, time.Minute)); err != nil { // until then, a node may not have applied the newest entry again
		t.Fatal(err)
	}
	for _, r := range s.Replicas {
		old := r.UnsealWith(within(t, time.Minute), s.Shares())
		generation = 1
		if old != nil {
			generation = 2
			if len(made) == 0 {
				t.Fatalf("%s: the old shares open nothing, and nobody has new ones: %v", r.ID, old)
			}
			if err := r.UnsealWith(within(t, time.Minute), made); err != nil {
				t.Fatalf("%s: neither the old shares nor the new ones open it: %v, %v", r.ID, old, err)
			}
		}
	}
	if got, err := get(t, s, leader(t, s, s.Replicas...), "a"); err != nil || got != "secret" {
		t.Errorf("the secret is %q: %v", got, err)
	}
	return generation
}

// custodians show their shares, each step through whatever node answers, and return the newest shares that they were given.
func custodians(t *testing.T, s *testcluster.Sim) (made []string) {
	t.Helper()
	any := func(step func(context.Context, *core.Pipeline) (*conclavev1.CeremonyStatus, error)) *conclavev1.CeremonyStatus {
		for i := range 60 {
			if p := s.Replicas[i%3].Process(); p != nil {
				if now, err := step(within(t, 5*time.Second), p.Pipeline); err == nil {
					return now
				}
			}
			<-time.After(10 * time.Millisecond)
		}
		return nil
	}
	status := func(ctx context.Context, p *core.Pipeline) (*conclavev1.CeremonyStatus, error) {
		return core.Send[*conclavev1.CeremonyStatus](ctx, p, core.Caller{}, &conclavev1.GetCeremonyRequest{Kind: rekey})
	}
	for range 20 {
		now := any(status)
		var next *conclavev1.CeremonyStatus
		switch {
		case now == nil:
			return made
		case !now.GetStarted() && len(made) > 0: // verified, and the response was lost; or it was cancelled
			return made
		case !now.GetStarted():
			next = any(func(ctx context.Context, p *core.Pipeline) (*conclavev1.CeremonyStatus, error) {
				return core.Send[*conclavev1.CeremonyStatus](ctx, p, core.Caller{},
					&conclavev1.BeginCeremonyRequest{Kind: rekey, Share: s.Shares()[0], NewShares: 3, NewThreshold: 2})
			})
		case now.GetVerifying() && len(made) == 0: // the response with the new shares was lost
			any(func(ctx context.Context, p *core.Pipeline) (*conclavev1.CeremonyStatus, error) {
				return core.Send[*conclavev1.CeremonyStatus](ctx, p, core.Caller{}, &conclavev1.CancelCeremonyRequest{Kind: rekey, Share: s.Shares()[0]})
			})
			continue
		default:
			shares := s.Shares()
			if now.GetVerifying() {
				shares = made
			}
			share := shares[len(now.GetShown())]
			next = any(func(ctx context.Context, p *core.Pipeline) (*conclavev1.CeremonyStatus, error) {
				return core.Send[*conclavev1.CeremonyStatus](ctx, p, core.Caller{},
					&conclavev1.GiveCeremonyShareRequest{Kind: rekey, Nonce: now.GetNonce(), Share: share})
			})
		}
		if len(next.GetShares()) > 0 {
			made = next.GetShares()
		}
		if next.GetComplete() {
			return made
		}
	}
	return made
}
