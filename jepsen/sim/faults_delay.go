package sim

import (
	"math/rand/v2"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
)

// delayFaults deliver requests after their senders have given up. They take turns with the network faults.
var delayFaults = []fault{
	{"late messages", (*nemesis).lateMessages},
	{"node paused", func(n *nemesis, rng *rand.Rand, _ func()) {
		n.anyNode(rng).Pause(n.upTo(rng, 2*time.Second))
	}},
}

const longestDelay = 1500 * time.Millisecond // times the stretch

// lateMessages delivers requests late or twice. Snapshots are rare, so they stay affected afterwards.
func (n *nemesis) lateMessages(rng *rand.Rand, hold func()) {
	n.late = true
	n.sim.Links.SetLateness(&testcluster.Lateness{Snapshots: 0.7, Others: 0.3 * rng.Float64(), Most: n.options.slow(longestDelay)})
	hold()
	n.sim.Links.SetLateness(&testcluster.Lateness{Snapshots: 0.7, Most: n.options.slow(longestDelay)})
}

// endLateness returns when the last late message has arrived.
func (n *nemesis) endLateness() {
	if n.late {
		n.late = false
		n.sim.Links.SetLateness(nil)
		<-time.After(n.options.slow(longestDelay))
	}
}
