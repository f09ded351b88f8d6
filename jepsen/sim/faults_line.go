package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
)

// The missed data takes longer to transfer than the timeout of one Raft message, but each entry takes less.
const (
	missedValue  = 500 << 10
	missedValues = 8
	lineRate     = 6_000_000 // bytes a second, in a run that is not stretched
	lineTime     = 30 * time.Second
)

// missedKey is outside the key spaces that the server uses.
var missedKey = fsm.Key("\xf0missed")

// slowLine has a node miss many entries and then reconnect over a slow link. It must catch up over that link.
func (n *nemesis) slowLine(rng *rand.Rand, hold func()) {
	if len(n.sim.Nodes()) == 1 {
		return
	}
	r := n.sim.Nodes()[(n.leaderOr(rng)+1+rng.IntN(len(n.sim.Nodes())-1))%len(n.sim.Nodes())]
	n.sim.Network.Isolate(r.ID)
	value := make([]byte, missedValue)
	// The others may have no majority without the node, so this gives up soon.
	ctx, cancel := context.WithTimeout(context.Background(), n.options.slow(3*time.Second))
	defer cancel()
	for written := 0; written < missedValues && ctx.Err() == nil; {
		err := cluster.ErrNoLeader
		if leader := n.leaderNode(); leader != nil {
			_, err = leader.Propose(ctx, &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpPutRecord, Key: missedKey, Value: value}}})
		}
		if err == nil {
			written++
		} else {
			pause(ctx, n.options.slow(100*time.Millisecond))
		}
	}
	for _, other := range n.sim.Nodes() {
		if other != r {
			n.sim.Network.SetRate(other.ID, r.ID, lineRate/n.options.Stretch)
		}
	}
	n.sim.Network.Heal()
	hold()
	if !n.catchesUp(r, n.options.slow(lineTime)) {
		n.fail(fmt.Errorf("%s did not catch up over a slow line within %v", r.ID, n.options.slow(lineTime)))
	}
	n.quickLines()
}

// catchesUp waits until a leader reports that a member has all committed entries. The member may itself be the leader.
func (n *nemesis) catchesUp(r *testcluster.Replica, most time.Duration) bool {
	for end := time.Now().Add(most); time.Now().Before(end); <-time.After(n.options.slow(20 * time.Millisecond)) {
		if r.Process() == nil || !slices.Contains(n.sim.Nodes(), r) {
			return true // another fault has stopped or replaced it
		}
		running := slices.DeleteFunc(slices.Clone(n.sim.All()), func(o *testcluster.Replica) bool { return o.Process() == nil })
		if !n.isMajority(running) {
			return true // a check of liveness would restart the others only after this fault
		}
		l := n.leaderNode()
		if l == nil {
			continue
		}
		for _, m := range l.Members() {
			if m.ID == r.ID && m.Known && m.Lag < missedValues {
				return true
			}
		}
	}
	return false
}

func (n *nemesis) quickLines() {
	for _, a := range n.sim.All() {
		for _, b := range n.sim.All() {
			n.sim.Network.SetRate(a.ID, b.ID, 0)
		}
	}
}
