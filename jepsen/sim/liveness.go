package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
)

// Healing a cluster hides a state that only the return of some node can end. So in liveness mode, a run stops in the middle of a
// fault, chooses a minimal majority, and repairs only that. The other nodes fail for as long as the check lasts. The majority must
// elect a leader, serve, and replicate to every member that it reaches.

// livenessWithin includes the longest backoff of hashicorp/raft, which is ten seconds.
const livenessWithin = 15 * time.Second // times the stretch

// slowDiskFactor extends livenessWithin in the checks in which the majority has slow disks.
const slowDiskFactor = 3

// interruptible lists the faults during which liveness is checked. The others damage a disk or a link that the majority may need.
var interruptible = []string{"leader killed", "leader without power", "node killed", "blackout", "new member", "member without a vote",
	"member replaced", "wiped disk", "site switched"}

// withLiveness returns hold, with a check of liveness in place of some of its pauses.
func (n *nemesis) withLiveness(f fault, rng *rand.Rand, hold func()) func() {
	if !n.options.mix.liveness || !slices.Contains(interruptible, f.name) {
		return hold
	}
	return func() {
		if rng.IntN(4) == 0 {
			hold()
		} else {
			n.checkLiveness(rng)
		}
	}
}

// isMajority reports whether nodes have a majority in every configuration that is or may become the current one.
func (n *nemesis) isMajority(nodes []*testcluster.Replica) bool {
	for _, c := range n.sim.Witness.Configurations() {
		lead := 0
		for id, votes := range c {
			if votes && slices.ContainsFunc(nodes, func(r *testcluster.Replica) bool { return r.ID == id }) {
				lead++
			} else if votes {
				lead--
			}
		}
		if lead <= 0 {
			return false
		}
	}
	return true
}

// chooseMajority returns a random majority that needs each of its nodes.
func (n *nemesis) chooseMajority(rng *rand.Rand) []*testcluster.Replica {
	all := n.sim.All()
	majority := except(all, n.emptied)
	for _, i := range rng.Perm(len(all)) {
		if rest := except(majority, all[i]); n.isMajority(rest) {
			majority = rest
		}
	}
	return majority
}

// checkLiveness checks one majority. Afterwards, the nodes that were down are down again.
func (n *nemesis) checkLiveness(rng *rand.Rand) {
	n.network <- struct{}{}
	defer func() { <-n.network }()
	n.endLateness()
	defer n.sim.Network.Heal()
	majority := n.chooseMajority(rng)
	connected := slices.Clone(majority)
	for _, r := range n.sim.All() {
		switch {
		case slices.Contains(majority, r) || r.Process() == nil:
		case rng.IntN(4) == 0 && slices.Contains(n.sim.Nodes(), r):
			connected = append(connected, r)
		default:
			n.cutOff(r, rng.IntN(len(linkFailures)))
		}
	}
	for _, r := range majority {
		n.trace("liveness is checked", "majority has", r.ID)
		if r.Process() == nil && n.start(r) {
			defer r.Kill(testcluster.Killed)
		}
	}
	within := livenessWithin
	if rng.IntN(4) == 0 {
		within *= slowDiskFactor
		end := n.slowDisks(majority, rng)
		defer end()
	}
	ctx, cancel := context.WithTimeout(context.Background(), n.options.slow(within))
	defer cancel()
	for _, r := range connected {
		err := n.awaitService(ctx, r)
		if !n.isMajority(except(connected, n.emptied)) {
			return // a change that was under way has given votes to the failed nodes
		}
		if err != nil {
			n.fail(fmt.Errorf("a connected majority makes no progress at %s: %w; %s", r.ID, err, n.describeNodes()))
			return
		}
	}
	n.count(livenessChecks)
}

const livenessChecks = "liveness checks"

// awaitService unseals r, and repeats a write and a read there until they succeed.
func (n *nemesis) awaitService(ctx context.Context, r *testcluster.Replica) error {
	if err := r.Unseal(ctx); err != nil {
		return err
	}
	for {
		if err := writeAndRead(ctx, r); err == nil || ctx.Err() != nil {
			return err
		}
		pause(ctx, n.options.slow(50*time.Millisecond))
	}
}

// describeNodes returns each running node's view of the cluster.
func (n *nemesis) describeNodes() string {
	var text strings.Builder
	text.WriteString("the running nodes are:")
	for _, r := range n.sim.All() {
		if p := r.Process(); p != nil {
			votes := testcluster.Configuration{}
			for _, m := range p.Node.Members() {
				votes[m.ID] = m.Voter
			}
			fmt.Fprintf(&text, "\n    %+v, votes %v", p.Node.Stats(), votes)
		}
	}
	return text.String()
}
