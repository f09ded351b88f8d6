package sim

import (
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
)

// breakDisk makes every log write of a node fail with err. The node must halt at the first, and restart on a working disk with
// everything that it acknowledged.
func (n *nemesis) breakDisk(rng *rand.Rand, hold func(), err error) int64 {
	r := n.sim.Nodes()[n.leaderOr(rng)]
	p := r.Process()
	if p == nil {
		return 0
	}
	n.strike([]int{n.place(r)})
	r.BreakDisk(err)
	hold()
	return n.replaceDisk(r, p, hold)
}

// hangDisk blocks a leader's log writes until it must halt. A test in internal/testkit/testcluster shows that it stops sending
// heartbeats before that.
func (n *nemesis) hangDisk(rng *rand.Rand, hold func()) int64 {
	r := n.sim.Nodes()[n.leaderOr(rng)]
	p := r.Process()
	if p == nil {
		return 0
	}
	n.strike([]int{n.place(r)})
	r.HangDisk(n.options.slow(12 * time.Second))
	<-time.After(n.options.slow(8 * time.Second)) // beyond cluster.Config.DiskDead
	return n.replaceDisk(r, p, hold)
}

// replaceDisk kills a node with a failed disk and restarts it with a good one. It returns 1 if the node had halted, which it does
// if it had anything to write.
func (n *nemesis) replaceDisk(r *testcluster.Replica, p *testcluster.Process, hold func()) (halted int64) {
	if p.Node.Halted() != nil {
		halted = 1
	}
	r.Kill(testcluster.Killed)
	n.revive(r, hold)
	return halted
}

func (n *nemesis) place(r *testcluster.Replica) int {
	for i := range n.sim.Nodes() {
		if n.sim.Nodes()[i] == r {
			return i
		}
	}
	return 0
}

// nearlyFull makes a node reject writes for lack of space.
func (n *nemesis) nearlyFull(rng *rand.Rand, hold func()) {
	r := n.sim.Nodes()[rng.IntN(len(n.sim.Nodes()))]
	r.NearlyFull(true)
	hold()
	r.NearlyFull(false)
}

var diskFaults = []fault{
	{"failing disk", func(n *nemesis, rng *rand.Rand, hold func()) { n.prove(n.breakDisk(rng, hold, syscall.EIO)) }},
	{"full disk", func(n *nemesis, rng *rand.Rand, hold func()) { n.prove(n.breakDisk(rng, hold, syscall.ENOSPC)) }},
	{"hanging disk", func(n *nemesis, rng *rand.Rand, hold func()) { n.prove(n.hangDisk(rng, hold)) }},
	{"nearly full disk", (*nemesis).nearlyFull},
}
