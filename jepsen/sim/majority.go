package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
)

// This file has the oracle that a connected majority serves. The nemeses' faults overlap and are short, so no node must serve
// during them. The oracle therefore makes a cut of its own, in the healed cluster.

const (
	leaderUnreachable = "leader unreachable"
	// majorityServesWithin is how long after a cut a connected majority may fail requests.
	majorityServesWithin = 6 * time.Second // times the stretch
)

// blockLeader drops the calls to the leader, but not its own, for about as long as it takes to step down.
func (n *nemesis) blockLeader(rng *rand.Rand, hold func()) {
	leader := n.sim.Nodes()[n.leaderOr(rng)]
	for _, r := range n.sim.Nodes() {
		if r != leader {
			n.sim.Network.Block(r.ID, leader.ID)
		}
	}
	for range 5 {
		hold()
	}
	n.sim.Network.Heal()
}

// linkFailures are the ways in which the link between a node and another one fails.
var linkFailures = []struct {
	dropped string
	cut     func(network *clustertest.Network, node, other string)
}{
	{"calls to", func(network *clustertest.Network, node, other string) { network.Block(other, node) }},
	{"calls from", (*clustertest.Network).Block},
	{"packets to", func(network *clustertest.Network, node, other string) { network.CutOneWay(other, node) }},
	{"packets from", (*clustertest.Network).CutOneWay},
	{"packets to and from", (*clustertest.Network).Cut},
}

// cutOff applies one of linkFailures to all links of r, and returns what is dropped.
func (n *nemesis) cutOff(r *testcluster.Replica, failure int) string {
	n.trace("a node is cut off", linkFailures[failure].dropped, r.ID)
	for _, other := range except(n.sim.All(), r) {
		linkFailures[failure].cut(n.sim.Network, r.ID, other.ID)
	}
	return linkFailures[failure].dropped
}

// checkMajorityServes cuts the leader's links. Every other node must then complete a write and a read.
func (r *run) checkMajorityServes() {
	if !slices.Contains(r.options.Faults, leaderUnreachable) {
		return
	}
	leader := r.awaitAllVoters()
	if leader == nil {
		r.report("the healed cluster has no leader with all its voters")
		return
	}
	if node := r.nemesis.leaderNode(); node == nil || len(slices.DeleteFunc(node.Members(), func(m cluster.Member) bool { return !m.Voter })) < 3 {
		return // a small site has no majority without its leader
	}
	dropped := r.nemesis.cutOff(leader, int(r.options.Seed%uint64(len(linkFailures))))
	majority := except(r.sim.Nodes(), leader)
	ctx, cancel := context.WithTimeout(context.Background(), r.options.slow(majorityServesWithin))
	defer cancel()
	for _, o := range majority {
		if err := writeAndRead(ctx, o); err != nil {
			r.report("a connected majority does not serve while %s the leader %s are dropped: %s: %v", dropped, leader.ID, o.ID, err)
			break
		}
	}
	r.sim.Network.Heal()
	<-time.After(r.options.slow(aftermath))
}

// awaitAllVoters returns the leader once every node serves, and those of its site have the votes, or nil.
func (r *run) awaitAllVoters() *testcluster.Replica {
	ctx, cancel := context.WithTimeout(context.Background(), r.options.slow(time.Minute))
	defer cancel()
	unfit := func(o *testcluster.Replica) bool { return r.nemesis.misplaced(o) || writeAndRead(ctx, o) != nil }
	for ; ctx.Err() == nil; pause(ctx, r.options.slow(100*time.Millisecond)) {
		if !slices.ContainsFunc(r.sim.Nodes(), unfit) && r.sim.Leader() != nil {
			return r.sim.Leader()
		}
	}
	return nil
}

// servedKey is outside the key spaces that the server uses.
var servedKey = fsm.Key("\xf0served")

func writeAndRead(ctx context.Context, r *testcluster.Replica) error {
	p := r.Process()
	if p == nil {
		return fmt.Errorf("%s is down", r.ID)
	}
	if _, err := p.Node.Propose(ctx, &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpPutRecord, Key: servedKey, Value: []byte(r.ID)}}}); err != nil {
		return err
	}
	_, err := p.Node.ReadIndex(ctx)
	return err
}

// unreportedCuts is a mutant: the leader never learns that the others cannot reach it.
type unreportedCuts struct{ cluster.Transport }

// Status implements cluster.Caller.
func (t unreportedCuts) Status(ctx context.Context, to cluster.Peer) (cluster.Status, error) {
	s, err := t.Transport.Status(ctx, to)
	s.Unreached = ""
	return s, err
}
