package sim

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
)

// catchUpFaults disturb a voter that needs a snapshot.
var catchUpFaults = []fault{{"quorum needs a returning voter", (*nemesis).needReturningVoter}}

// needReturningVoter lets a voter fall so far behind that it gets a snapshot. Before the next entries reach it, so many others fail that
// the quorum needs it, and often the leader begins a membership change. Its first responses may be lost. The majority must serve.
func (n *nemesis) needReturningVoter(rng *rand.Rand, _ func()) {
	n.network <- struct{}{}
	defer func() { <-n.network }()
	n.endLateness()
	if n.options.mix.snapshotThreshold != frequentSnapshots || !n.dispensable(n.anyNode(rng)) {
		return
	}
	leader, followers := n.sim.Leader(), n.votingFollowers()
	if leader == nil || len(followers) < 2 {
		return
	}
	rng.Shuffle(len(followers), func(i, j int) { followers[i], followers[j] = followers[j], followers[i] })
	returning, failing := followers[0], followers[1:1+len(followers)/2]

	returning.Kill(testcluster.Killed)
	n.compactLog(leader)
	catchUp := n.sim.Links.PauseAfterSnapshot(returning.ID)
	defer catchUp.End()
	n.revive(returning, func() { <-time.After(n.options.slow(aftermath)) })
	if !catchUp.SnapshotSent() || !n.mustServe(leader) {
		return
	}
	for _, r := range failing {
		r.Kill(testcluster.PowerCut)
	}
	if rng.IntN(4) > 0 {
		n.tryDemotion(failing[0])
	}
	catchUp.Resume(rng.IntN(3))
	n.prove(1)
	n.mustServe(leader)
	for _, r := range failing {
		n.revive(r, func() {})
	}
}

// compactLog writes so many entries that the leader's log loses those that it has now.
func (n *nemesis) compactLog(leader *testcluster.Replica) {
	for range 3 * frequentSnapshots {
		if !n.mustServe(leader) {
			return
		}
	}
	n.onLeader("a snapshot is taken", func(ctx context.Context, node *cluster.Node) error { return node.Snapshot(ctx) })
}

// tryDemotion asks the leader once to take the vote of r. Its outcome does not matter.
func (n *nemesis) tryDemotion(r *testcluster.Replica) {
	leader := n.leaderNode()
	if leader == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), n.options.slow(20*time.Millisecond))
	defer cancel()
	err := leader.Demote(ctx, r.ID)
	n.trace("a demotion was tried", "node", r.ID, "error", err)
}
