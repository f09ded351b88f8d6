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

// longPause is a pause of the storage that outlasts every timeout of a node.
const longPause = 8 * time.Second // times the stretch

// hangDisk blocks the log writes of one node, usually the leader.
func (n *nemesis) hangDisk(rng *rand.Rand, _ func()) {
	n.pauseDisks([]int{n.leaderOr(rng)})
}

// hangAllDisks blocks the log writes of all nodes, like a failover of the storage that they share.
func (n *nemesis) hangAllDisks(rng *rand.Rand, _ func()) {
	n.pauseDisks(rng.Perm(len(n.sim.Nodes())))
}

// pauseDisks blocks the log writes of nodes for a long time. None may halt. It counts those that had anything to write.
func (n *nemesis) pauseDisks(nodes []int) {
	n.strike(nodes)
	length := n.options.slow(longPause)
	for _, i := range nodes {
		n.sim.Nodes()[i].HangDisk(length)
	}
	<-time.After(length - time.Millisecond)
	for _, i := range nodes {
		if p := n.sim.Nodes()[i].Process(); p != nil && p.Node.DiskStalled() {
			n.prove(1)
		}
	}
	<-time.After(time.Millisecond)
}

// slowDisks delays each log write of nodes by the same time, until the result is called. The delay stays below the timeout of a
// call between nodes, because a real disk counts as stalled beyond that.
func (n *nemesis) slowDisks(nodes []*testcluster.Replica, rng *rand.Rand) (end func()) {
	delay := n.options.slow(100*time.Millisecond + time.Duration(rng.Int64N(int64(350*time.Millisecond))))
	n.trace("disks are slow", "delay", delay)
	for _, r := range nodes {
		r.SlowDisk(delay)
	}
	return func() {
		for _, r := range nodes {
			r.SlowDisk(0)
		}
	}
}

// electOnSlowDisks slows the disks of all nodes, and kills the leader.
func (n *nemesis) electOnSlowDisks(rng *rand.Rand, hold func()) {
	end := n.slowDisks(n.sim.Nodes(), rng)
	defer end()
	hold()
	n.kill(n.leaderOr(rng), testcluster.Killed, rng, hold)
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
	{"hanging disk", (*nemesis).hangDisk},
	{"nearly full disk", (*nemesis).nearlyFull},
}

// storageFaults affect the disks of all nodes at once.
var storageFaults = []fault{
	{"all disks hang", (*nemesis).hangAllDisks},
	{"election on slow disks", (*nemesis).electOnSlowDisks},
}
