package sim

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
)

// historyFaults start nodes from old disk images, on which they begin a second history. The nodes get their own disks back
// afterwards, so the cluster must have taken nothing from that history. No network fault is active meanwhile, because a node cannot
// know of a history that it has no contact with.
var historyFaults = []fault{
	{"first node reverted", (*nemesis).revertFirstNode},
	{"site reverted", (*nemesis).revertSite},
}

// revertFirstNode starts the first node from an image on which it is alone. It must halt, and no other node may.
func (n *nemesis) revertFirstNode(_ *rand.Rand, hold func()) {
	n.network <- struct{}{}
	defer func() { <-n.network }()
	n.endLateness()
	first, image, ok := n.sim.FirstImage()
	if !ok || first == n.skewed || !slices.Contains(n.sim.Nodes(), first) || newestEpoch(n.sim.Nodes()) > 0 {
		return
	}
	if !n.allApplyBeyond(n.commitIndex()) {
		return
	}
	n.stop(first)
	n.sim.Network.Isolate(first.ID)
	n.prove(1)
	err := first.TryImage(image, func(p *testcluster.Process) {
		halted := func() bool { return p.Node.Halted() != nil }
		n.must(first.ID+" leads alone", func() bool { return p.Node.IsLeader() || halted() }) // a message may have been on its way
		n.sim.Network.Heal()
		n.must(first.ID+" halts on an image from before the others joined", halted)
	})
	if err != nil {
		n.fail(err)
	}
	<-time.After(n.options.slow(600 * time.Millisecond)) // until its last responses have arrived
	n.revive(first, hold)
}

// allApplyBeyond waits until all nodes have applied a few entries after index. If a term begins there, they include its first one.
func (n *nemesis) allApplyBeyond(index uint64) bool {
	index += 3
	return n.must(fmt.Sprint("all nodes apply index ", index), func() bool {
		return !slices.ContainsFunc(n.sim.Nodes(), func(r *testcluster.Replica) bool { return !n.applies(r, index) })
	})
}

// revertSite starts all voters from their images. The standbys have applied more, and must halt.
func (n *nemesis) revertSite(rng *rand.Rand, hold func()) {
	n.network <- struct{}{}
	defer func() { <-n.network }()
	n.endLateness()
	n.dispensable(nil)
	voters, standbys := n.sites(rng)
	if len(voters) < 3 || len(standbys) == 0 || slices.ContainsFunc(voters, func(r *testcluster.Replica) bool { return !n.votes(r.ID) }) {
		return
	}
	images, ok := n.takeImages(voters)
	if !ok {
		return
	}
	longest := slices.MaxFunc(images, func(a, b testcluster.Image) int { return cmp.Compare(a.Last, b.Last) })
	if !n.allApplyBeyond(longest.Last) {
		return
	}
	for _, r := range voters {
		r.Kill(testcluster.Killed)
	}
	<-time.After(n.options.slow(600 * time.Millisecond))
	for _, r := range standbys {
		r.ExpectHalt()
	}
	n.prove(1)
	err := tryImages(voters, images, func() {
		n.must("the standbys of a reverted site halt", func() bool {
			return !slices.ContainsFunc(standbys, func(r *testcluster.Replica) bool { return r.Process().Node.Halted() == nil })
		})
		for _, r := range standbys {
			r.Kill(testcluster.Killed)
		}
	})
	if err != nil {
		n.fail(err)
	}
	hold()
	n.restartAll(n.sim.Nodes())
}

// takeImages stops nodes together, copies their disks, and starts them again.
func (n *nemesis) takeImages(nodes []*testcluster.Replica) (images []testcluster.Image, ok bool) {
	for _, r := range nodes {
		r.Kill(testcluster.Killed)
	}
	for _, r := range nodes {
		image, err := r.Image()
		if err != nil {
			n.fail(err)
			return nil, false
		}
		images = append(images, image)
	}
	return images, n.restartAll(nodes)
}

// restartAll starts stopped nodes, and then unseals them.
func (n *nemesis) restartAll(nodes []*testcluster.Replica) bool {
	for _, r := range nodes {
		if !n.start(r) {
			return false
		}
	}
	for _, r := range nodes {
		n.unseal(r)
	}
	return true
}

// tryImages is Replica.TryImage for several nodes at once.
func tryImages(nodes []*testcluster.Replica, images []testcluster.Image, wait func()) error {
	if len(nodes) == 0 {
		wait()
		return nil
	}
	var others error
	err := nodes[0].TryImage(images[0], func(*testcluster.Process) { others = tryImages(nodes[1:], images[1:], wait) })
	return errors.Join(err, others)
}
