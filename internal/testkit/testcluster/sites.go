package testcluster

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	"github.com/hashicorp/raft"
)

// StandbySite is the site of Options.Standbys.
const StandbySite = "dr"

// Promote forces a promotion of the running node with the initial key shares. It calls begins when the node has accepted the
// request, and has changed nothing yet. The node is sealed afterwards.
func (r *Replica) Promote(ctx context.Context, begins func(*Process)) (_ cluster.Promotion, err error) {
	p := r.Process()
	if p == nil {
		return cluster.Promotion{}, ErrDown
	}
	ctx, leave, ok := p.Enter(ctx)
	if !ok {
		return cluster.Promotion{}, ErrDown
	}
	defer leave()
	keys := core.NewGate(newSeededRand(r.sim.options.Seed, fmt.Sprint("promotion", p.Life)), r.sim.catalog(), nil)
	defer func() {
		cerr := keys.Close()
		if err == nil {
			err = cerr
		}
	}()
	if err := r.submit(ctx, p, keys, r.sim.initial.Shares); err != nil {
		return cluster.Promotion{}, err
	}
	begin := sync.OnceFunc(func() { // several keys sign
		applied, _ := p.Machine.Applied()
		r.forked.Store(epoch.First(epoch.Of(applied) + 1))
		begins(p)
	})
	return p.Node.ForcePromotion(ctx, func(key uint64, message []byte) ([]byte, error) {
		begin()
		return core.Signer{Gate: keys, View: p.Machine.View}.Sign(key, message)
	})
}

// submit unseals gate from the state of p.
func (r *Replica) submit(ctx context.Context, p *Process, gate *core.Gate, shares []string) error {
	cfg, err := r.sealConfig(ctx, p)
	if err != nil {
		return err
	}
	for gate == p.Gate && p.Node.Fenced() { // the server refuses shares meanwhile
		if err := backoff.Sleep(ctx, r.sim.options.slow(20*time.Millisecond)); err != nil {
			return fmt.Errorf("the node is fenced: %w", context.Cause(ctx))
		}
	}
	for _, share := range shares[:cfg.Threshold()] {
		if _, err := gate.Submit(cfg, share, netip.Addr{}); err != nil {
			return err
		}
	}
	return nil
}

// fence seals a process whose epoch has ended, as the server does.
func (r *Replica) fence(p *Process) {
	applied, _ := p.Machine.Applied()
	r.forked.Store(max(r.forked.Load(), epoch.First(epoch.Of(applied)+1)))
	if r.sim.options.Seams.Unfenced {
		return
	}
	if err := p.Gate.Close(); err != nil {
		r.sim.halted(r, p, err)
	}
}

// Agreed returns the last index that p has applied and that is in the cluster's history. An interrupted promotion applies more.
func (s *Sim) Agreed(p *Process) uint64 {
	index, _ := p.Machine.Applied()
	for entry := new(raft.Log); p.log.Peek(index, entry) == nil; index-- {
		if term, ok := s.Witness.term(index); ok && term == entry.Term && !hasNoVoter(entry) {
			break
		}
	}
	return index
}

// hasNoVoter reports whether entry is the one with which a fenced node gives up its vote. The old site may have used its term and index too.
func hasNoVoter(entry *raft.Log) bool {
	isVoter := func(s raft.Server) bool { return s.Suffrage == raft.Voter }
	return entry.Type == raft.LogConfiguration && !slices.ContainsFunc(raft.DecodeConfiguration(entry.Data).Servers, isVoter)
}
