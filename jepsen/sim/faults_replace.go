package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
)

// replacementFaults replace a member or its disk, and so leave a node with an outdated membership.
var replacementFaults = []fault{
	{"member replaced", (*nemesis).replaceMember},
	{"wiped disk", (*nemesis).wipe},
	{"old disk image", (*nemesis).restoreImage},
}

// anyNode returns a random node, and prefers the leader and the first node.
func (n *nemesis) anyNode(rng *rand.Rand) *testcluster.Replica {
	nodes := n.sim.Nodes()
	return nodes[[]int{0, n.leaderOr(rng), rng.IntN(len(nodes)), rng.IntN(len(nodes))}[rng.IntN(4)]]
}

// dispensable waits until no member is about to get or lose a vote, and reports whether the others are a majority without r.
func (n *nemesis) dispensable(r *testcluster.Replica) bool {
	n.must("one site has all votes", func() bool {
		return len(n.sim.Witness.Configurations()) == 1 && !slices.ContainsFunc(n.sim.Nodes(), n.misplaced)
	})
	return n.isMajority(except(n.sim.Nodes(), r))
}

func except(nodes []*testcluster.Replica, r *testcluster.Replica) []*testcluster.Replica {
	return slices.DeleteFunc(slices.Clone(nodes), func(o *testcluster.Replica) bool { return o == r })
}

// must waits for a condition that no network fault prevents for long, and reports a violation if it stays false.
func (n *nemesis) must(what string, done func() bool) bool {
	ok := n.await(done)
	if !ok {
		n.fail(fmt.Errorf("not within %v: %s; %s", n.options.slow(siteTime), what, n.describeNodes()))
	}
	return ok
}

// onLeader repeats a change at the current leader until it succeeds.
func (n *nemesis) onLeader(what string, change func(context.Context, *cluster.Node) error) bool {
	return n.must(what, func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), n.options.slow(time.Second))
		defer cancel()
		leader := n.leaderNode()
		return leader != nil && change(ctx, leader) == nil
	})
}

// add starts a new node in a site, and makes it a member. It returns nil after a violation.
func (n *nemesis) add(site string) *testcluster.Replica {
	r := n.sim.NewcomerIn(site)
	if !n.join(r) {
		return nil
	}
	return r
}

// join adds r, and starts it. At first it gets only the beginning of the log, as if that were too long for one message. Among
// old certificates it then restarts, so that it must admit the leader again.
func (n *nemesis) join(r *testcluster.Replica) bool {
	r.LimitCatchUp(2)
	defer r.LimitCatchUp(0)
	if !n.onLeader(r.ID+" is added", r.Join) || !n.start(r) {
		return false
	}
	<-time.After(n.options.slow(150 * time.Millisecond))
	if !n.options.mix.oldCertificates {
		return true
	}
	r.Kill(testcluster.Killed)
	return n.start(r)
}

func (n *nemesis) start(r *testcluster.Replica) bool {
	err := r.Start()
	if err != nil {
		n.fail(err)
	}
	return err == nil
}

// remove returns when a node has applied the removal of r. It is a violation if the leader reports the removal before its commit.
func (n *nemesis) remove(r *testcluster.Replica) {
	r.ExpectRemoval()
	reported := n.onLeader(r.ID+" is removed", func(ctx context.Context, leader *cluster.Node) error {
		err := leader.Change(ctx, cluster.Change{Kind: cluster.ChangeRemove, ID: r.ID})
		if errors.Is(err, cluster.ErrUnknownMember) {
			return nil // an earlier attempt removed it
		}
		return err
	})
	if !reported {
		return
	}
	if commit := n.commitIndex(); !n.sim.Witness.Lacks(r.ID, commit) {
		n.fail(fmt.Errorf("%s was reported as removed, but is a member at the commit index %d", r.ID, commit))
		return
	}
	n.must("the removal of "+r.ID+" is applied", func() bool { return n.sim.Witness.Lacks(r.ID, 0) })
}

// commitIndex returns the highest commit index of the running nodes.
func (n *nemesis) commitIndex() uint64 {
	var commit uint64
	for _, r := range n.sim.All() {
		if p := r.Process(); p != nil {
			commit = max(commit, p.Node.Stats().Commit)
		}
	}
	return commit
}

// replaceMember replaces any member, usually while another is down. The removed node keeps running for a while.
func (n *nemesis) replaceMember(rng *rand.Rand, hold func()) {
	old, absent := n.anyNode(rng), n.sim.Nodes()[rng.IntN(len(n.sim.Nodes()))]
	if n.dispensable(absent) {
		absent.Kill(testcluster.Killed)
	}
	newcomer := n.add(cluster.SiteOf(old.ID))
	if newcomer == nil {
		return
	}
	n.must(newcomer.ID+" catches up", func() bool { return !n.misplaced(newcomer) && newcomer.Process().Node.Stats().Applied > 0 })
	n.unseal(newcomer)
	n.sim.Replace(old, newcomer)
	n.remove(old)
	n.prove(1)
	if rng.IntN(2) == 0 {
		n.transfer(rng, hold)
	}
	hold()
	if absent.Process() == nil && n.start(absent) {
		hold()
		if absent != old {
			n.unseal(absent)
		}
	}
	n.checkStaysOut(old)
	old.Kill(testcluster.Killed)
}

// checkStaysOut reports a leader that admits a removed node.
func (n *nemesis) checkStaysOut(removed *testcluster.Replica) {
	if leader := n.sim.Leader(); leader != nil && leader != removed && n.sim.Admits(leader.ID, removed.ID) {
		n.fail(fmt.Errorf("the leader %s admits %s, which was removed", leader.ID, removed.ID))
	}
}

// stop kills r, and waits until its last responses have arrived or timed out.
func (n *nemesis) stop(r *testcluster.Replica) {
	r.Kill(testcluster.Killed)
	<-time.After(n.options.slow(600 * time.Millisecond))
}

// wipe erases a node's data. It usually also kills the node while it catches up, and isolates it briefly after that.
func (n *nemesis) wipe(rng *rand.Rand, hold func()) {
	r := n.anyNode(rng)
	if !n.dispensable(r) {
		return
	}
	n.stop(r)
	r.Wipe()
	n.prove(1)
	n.emptied = r
	if rng.IntN(5) > 0 {
		r.LimitCatchUp([]uint64{1, 2, 4, 1 + rng.Uint64N(32)}[rng.IntN(4)])
		if !n.start(r) {
			return
		}
		n.must(r.ID+" receives entries again", func() bool { return r.Process().Node.Stats().Last > 0 })
		r.Kill(testcluster.PowerCut)
		r.LimitCatchUp(0)
		n.sim.Network.Isolate(r.ID)
	}
	if !n.start(r) {
		return
	}
	<-time.After(n.options.slow(700 * time.Millisecond)) // longer than any election timer
	for _, other := range n.sim.All() {
		n.sim.Network.Restore(r.ID, other.ID)
	}
	hold()
	n.must(r.ID+" recovers its data", func() bool { return !r.Process().Node.Recovering() })
	n.emptied = nil
	n.unseal(r)
}

// restoreImage starts a node from an earlier copy of its disk, where the guarantees cover that: the node has not voted since, and
// all other nodes have what it loses. A sole voter must then halt, and any other node must catch up.
func (n *nemesis) restoreImage(rng *rand.Rand, hold func()) {
	r := n.anyNode(rng)
	dispensable, others := n.dispensable(r), except(n.sim.Nodes(), r)
	if len(others) == 0 || !dispensable && !n.isMajority([]*testcluster.Replica{r}) {
		return
	}
	othersApply := func(index uint64) bool {
		return n.must(fmt.Sprint("all other nodes apply index ", index), func() bool {
			return !slices.ContainsFunc(others, func(o *testcluster.Replica) bool { return !n.applies(o, index) })
		})
	}
	r.Kill(testcluster.Killed)
	image, err := r.Image()
	n.revive(r, hold)
	if !othersApply(image.Last + 1) {
		return
	}
	n.stop(r)
	current, currentErr := r.Image()
	switch err = errors.Join(err, currentErr); {
	case err != nil:
	case !dispensable:
		n.prove(1)
		err = r.TryImage(image, func(p *testcluster.Process) {
			n.must("the sole voter "+r.ID+" halts on an old disk image", func() bool { return p.Node.Halted() != nil })
		})
	case current.Term == image.Term && othersApply(current.Last):
		n.prove(1)
		r.Restore(image)
	}
	if err != nil {
		n.fail(err)
	}
	n.revive(r, hold)
}

// applies reports whether r has applied index. If not, it reads, which makes even an idle leader write an entry every second.
func (n *nemesis) applies(r *testcluster.Replica, index uint64) bool {
	p := r.Process()
	if p == nil || p.Node.Stats().Applied >= index {
		return p != nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), n.options.slow(time.Second))
	defer cancel()
	read, err := p.Node.ReadIndex(ctx)
	return err == nil && read >= index
}
