package sim

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
)

// newMember adds a node, waits while it may become a voter, and removes it again.
func (n *nemesis) newMember(rng *rand.Rand, hold func()) {
	r := n.add(cluster.DefaultSite)
	if r == nil {
		return
	}
	hold()
	if rng.IntN(2) == 0 { // kill it; it may or may not return in time
		r.Kill([]testcluster.Death{testcluster.Killed, testcluster.PowerCut}[rng.IntN(2)])
		hold()
		n.start(r)
	}
	hold()
	for range 30 { // autopilot promotes it
		if n.votes(r.ID) {
			n.prove(1)
			hold()
			break
		}
		<-time.After(n.options.slow(100 * time.Millisecond))
	}
	n.remove(r)
	r.Kill(testcluster.Killed)
}

// demote makes a follower a non-voter. Autopilot promotes it again.
func (n *nemesis) demote(rng *rand.Rand, hold func()) {
	followers := n.votingFollowers()
	if len(followers) == 0 {
		return
	}
	id := followers[rng.IntN(len(followers))].ID
	ctx, cancel := context.WithTimeout(context.Background(), n.options.slow(time.Second))
	defer cancel()
	if l := n.leaderNode(); l != nil && l.Demote(ctx, id) == nil {
		n.prove(1)
	}
	hold()
}

// votingFollowers returns the voters other than the leader.
func (n *nemesis) votingFollowers() []*testcluster.Replica {
	return slices.DeleteFunc(except(n.sim.Nodes(), n.sim.Leader()), func(r *testcluster.Replica) bool { return !n.votes(r.ID) })
}

// leaderNode returns the leader's Raft node, or nil.
func (n *nemesis) leaderNode() *cluster.Node {
	if l := n.sim.Leader(); l != nil {
		if p := l.Process(); p != nil {
			return p.Node
		}
	}
	return nil
}

// votes reports whether the leader has id as a voter.
func (n *nemesis) votes(id string) bool {
	l := n.leaderNode()
	if l == nil {
		return false
	}
	for _, m := range l.Members() {
		if m.ID == id {
			return m.Voter
		}
	}
	return false
}

// rotate creates a new data key. It may fail like any other write.
func (n *nemesis) rotate(rng *rand.Rand, _ func()) {
	p := n.sim.Nodes()[rng.IntN(len(n.sim.Nodes()))].Process()
	if p == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), n.options.slow(700*time.Millisecond))
	defer cancel()
	within, leave, ok := p.Enter(ctx)
	if !ok {
		return
	}
	_, err := p.Pipeline.Serve(within, n.sim.Root(),
		core.Request{Verb: engine.VerbWrite, Path: "sys/rotate", Input: engine.Input{Body: map[string]json.RawMessage{}}})
	if leave() && err == nil {
		n.prove(1)
	}
}

var memberFaults = []fault{
	{"new member", (*nemesis).newMember},
	{"member without a vote", (*nemesis).demote},
	{"keys rotated", (*nemesis).rotate},
	{"sealed member gone rogue", (*nemesis).rogue},
}
