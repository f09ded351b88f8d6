package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
)

// operatorFaults check what operators are told: "done", "not done", and the failure tolerance.
var operatorFaults = []fault{
	{"change tried once", (*nemesis).tryRemoval},
	{"read replica", (*nemesis).reader},
	{"voter without space", (*nemesis).voterWithoutSpace},
}

// tryRemoval removes a member, or lets it leave, with one attempt. Often a voter has just crashed, so that the entry cannot commit,
// and the leader is lost next. Whatever the outcome, the cluster then gets its former size again.
func (n *nemesis) tryRemoval(rng *rand.Rand, hold func()) {
	target, via, crashed := n.anyNode(rng), n.anyNode(rng), n.anyNode(rng)
	if !n.dispensable(target) {
		return
	}
	leader := n.sim.Leader()
	followers := n.votingFollowers()
	if len(followers) > 1 && rng.IntN(3) > 0 {
		order := rng.Perm(len(followers))
		target, crashed = followers[order[0]], followers[order[1]]
	}
	leaves := rng.IntN(4) == 0
	if leaves {
		via = target
	}
	var spare *testcluster.Replica
	if rng.IntN(4) == 0 || leaves || len(n.sim.Nodes()) < 3 { // a single node could not tell that its clock is wrong
		if spare = n.addUnsealed(cluster.SiteOf(target.ID)); spare == nil {
			return
		}
	}
	target.ExpectRemoval()
	if crashed != via && rng.IntN(3) > 0 {
		crashed.Kill(testcluster.PowerCut)
	}
	told := n.removeOnce(via, target, leaves, n.options.slow(20*time.Millisecond)+n.upTo(rng, time.Second))
	if leader != nil && rng.IntN(3) > 0 {
		leader.Kill(testcluster.Killed)
	}
	if crashed != leader && crashed.Process() == nil && n.start(crashed) {
		hold()
		n.tryChange(target, cluster.Change{Kind: cluster.ChangeLeader, ID: target.ID}, n.options.slow(time.Second))
	}
	for _, r := range n.sim.Nodes() {
		if r.Process() == nil && !n.start(r) {
			return
		}
	}
	removed := n.checkOutcome(target, told)
	n.restoreSize(target, spare, removed)
}

// addUnsealed adds a node, and waits until it has its role. It returns nil after a violation.
func (n *nemesis) addUnsealed(site string) *testcluster.Replica {
	r := n.add(site)
	if r == nil || !n.must(r.ID+" catches up", func() bool { return !n.misplaced(r) && r.Process().Node.Stats().Applied > 0 }) {
		return nil
	}
	n.unseal(r)
	return r
}

// tryChange requests a change at one node. Its outcome does not matter.
func (n *nemesis) tryChange(via *testcluster.Replica, c cluster.Change, timeout time.Duration) {
	if p := via.Process(); p != nil {
		n.unseal(via)
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		err := p.Node.Change(ctx, c)
		n.trace("a change was tried", "kind", c.Kind, "id", c.ID, "error", err)
	}
}

// removeOnce returns what the operator is told. It is a violation if that is "done" before the commit.
func (n *nemesis) removeOnce(via, target *testcluster.Replica, leaves bool, timeout time.Duration) (told error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if leaves {
		told = via.Process().Node.Leave(ctx)
	} else {
		told = via.Process().Node.Change(ctx, cluster.Change{Kind: cluster.ChangeRemove, ID: target.ID})
	}
	n.trace("a removal was tried", "node", target.ID, "via", via.ID, "error", told)
	if commit := n.commitIndex(); told == nil && !n.sim.Witness.Lacks(target.ID, commit) {
		n.fail(fmt.Errorf("%s was reported as removed, but is a member at the commit index %d", target.ID, commit))
	}
	return told
}

// checkOutcome waits until a removal can no longer take effect, compares the result with what the operator was told, and returns it.
func (n *nemesis) checkOutcome(target *testcluster.Replica, told error) (removed bool) {
	<-time.After(n.options.slow(aftermath))
	n.onLeader("an entry is committed after the removal of "+target.ID, func(ctx context.Context, leader *cluster.Node) error {
		_, err := leader.Propose(ctx, &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpExpireLeases}}})
		return err
	})
	removed = n.sim.Witness.Lacks(target.ID, 0)
	n.prove(1)
	switch {
	case told == nil && !removed:
		n.fail(fmt.Errorf("%s was reported as removed, but is a member", target.ID))
	case told != nil && !errors.Is(told, fsm.ErrUnknown) && removed:
		n.fail(fmt.Errorf("%s is removed, but that was reported as not done: %w", target.ID, told))
	case !removed && target.Process() != nil && target.Process().Node.Dismissed():
		n.fail(fmt.Errorf("%s is a member, but takes itself for removed", target.ID))
	}
	return removed
}

// restoreSize replaces a node that was removed, or else removes its spare, which may be nil. All nodes must then serve.
func (n *nemesis) restoreSize(target, spare *testcluster.Replica, removed bool) {
	for _, r := range n.sim.Nodes() {
		if r != target || !removed {
			n.unseal(r)
		}
	}
	switch {
	case removed:
		n.checkStaysOut(target)
		n.checkRemembersRemoval(target)
		if spare == nil {
			spare = n.addUnsealed(cluster.SiteOf(target.ID))
		}
		if spare != nil {
			n.sim.Replace(target, spare)
		}
	case spare != nil:
		n.remove(spare)
		spare.Kill(testcluster.Killed)
	}
	for _, r := range n.sim.Nodes() {
		n.mustServe(r)
	}
}

// checkRemembersRemoval stops a removed node. If it has learned of its removal, it must know that after a restart, without contact.
func (n *nemesis) checkRemembersRemoval(r *testcluster.Replica) {
	defer r.Kill(testcluster.Killed)
	if r.Process() == nil || !r.Process().Node.Dismissed() {
		return
	}
	<-time.After(n.options.slow(100 * time.Millisecond)) // it erases its keys before it stores the removal
	r.Kill(testcluster.Killed)
	if n.start(r) && !r.Process().Node.Dismissed() {
		n.fail(fmt.Errorf("%s has forgotten its removal", r.ID))
	}
}

// mustServe waits until a write and a read succeed at r.
func (n *nemesis) mustServe(r *testcluster.Replica) bool {
	return n.must(r.ID+" serves", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), n.options.slow(3*time.Second))
		defer cancel()
		return n.awaitService(ctx, r) == nil
	})
}

// reader adds a read replica, which must serve without a vote. It then leaves, or is removed.
func (n *nemesis) reader(rng *rand.Rand, hold func()) {
	r := n.sim.NewReader(cluster.SiteOf(n.anyNode(rng).ID))
	if !n.join(r) || !n.mustServe(r) {
		return
	}
	defer r.Kill(testcluster.Killed)
	n.prove(1)
	hold()
	if n.votes(r.ID) {
		n.fail(fmt.Errorf("the read replica %s votes", r.ID))
	}
	r.ExpectRemoval()
	if rng.IntN(2) > 0 || !n.checkOutcome(r, n.removeOnce(r, r, true, n.upTo(rng, time.Second))) {
		n.remove(r)
	}
	n.checkStaysOut(r)
}

// voterWithoutSpace fills a follower's disk. Writes must then survive as many failures as the leader reports, and the removal of any
// voter that it accepts.
func (n *nemesis) voterWithoutSpace(rng *rand.Rand, _ func()) {
	n.network <- struct{}{}
	defer func() { <-n.network }()
	n.endLateness()
	full := n.anyNode(rng)
	if !n.dispensable(full) || !n.votes(full.ID) {
		return
	}
	full.NoSpace(true)
	defer full.NoSpace(false)
	<-time.After(2 * n.options.slow(aftermath))
	leader := n.sim.Leader()
	if leader == nil || leader == full {
		return
	}
	healthy := except(n.votingFollowers(), full)
	tolerance := leader.Process().Node.FailureTolerance(func(cluster.Member) bool { return true })
	failed := healthy[:min(len(healthy), max(0, tolerance))]
	for _, r := range failed {
		r.Kill(testcluster.PowerCut)
	}
	n.prove(1)
	n.mustServe(leader)
	for _, r := range failed {
		n.revive(r, func() {})
	}
	if len(healthy) == 0 {
		return
	}
	target := healthy[rng.IntN(len(healthy))]
	target.ExpectRemoval()
	removed := n.checkOutcome(target, n.removeOnce(leader, target, false, n.options.slow(time.Second)))
	full.NoSpace(false)
	n.restoreSize(target, nil, removed)
}
