package real

import (
	"context"
	"time"

	"github.com/conclave-secrets/conclave/jepsen/fabric"
)

// Clients can reach every node during a partition, because stale reads come from a leader that only its clients can reach.
var networkFaults = []fault{
	{"leader cut off", network, 3, func(b *injection) error { return b.net.split([]int{b.leaderNow()}) }},
	{"node cut off", network, 3, func(b *injection) error { return b.net.split([]int{b.anyNode()}) }},
	{"halves", network, 3, func(b *injection) error { return b.net.split(b.everyNode()[:b.run.options.Nodes/2]) }},
	{"majority ring", network, 5, func(b *injection) error { return b.net.ring() }},
	{"bridge", network, 3, func(b *injection) error { return b.net.bridge() }},
	{"one-way cut", network, 3, func(b *injection) error { return b.net.oneWay() }},
	{"leader unreachable", alone, 3, func(b *injection) error { return b.net.blockLeader() }},
	{"flapping", network, 3, func(b *injection) error { return b.net.flap() }},
	{"clients cut off", network, 3, func(b *injection) error { return b.net.clientsOff() }},
	{"gossip cut", network, 3, func(b *injection) error { return b.net.gossipOff() }},
	{"loss", network, 3, func(b *injection) error {
		return b.net.degrade(fabric.Effect{Loss: 0.02 + 0.2*b.rng.Float64()})
	}},
	{"delay", network, 3, func(b *injection) error {
		return b.net.degrade(fabric.Effect{Delay: b.upTo(60 * time.Millisecond), Jitter: time.Millisecond + b.upTo(120*time.Millisecond)})
	}},
	{"reorder", network, 3, func(b *injection) error {
		return b.net.degrade(fabric.Effect{Reorder: 0.1 + 0.3*b.rng.Float64(), Hold: 30 * time.Millisecond})
	}},
	{"slow line", network, 3, func(b *injection) error { return b.net.slowLine() }},
	{"duplicate", network, 3, func(b *injection) error { return b.net.degrade(fabric.Effect{Duplicate: 0.1 + 0.4*b.rng.Float64()}) }},
}

// A netInjection injects network faults.
type netInjection struct {
	injection *injection
	run       *run
	imposed   []*fabric.Fault
}

// liftAll removes all network faults.
func (nb *netInjection) liftAll() {
	for _, x := range nb.imposed {
		x.Lift()
	}
}

// impose applies an effect for a while, and longer if it has affected no packet yet, and records its effect.
func (nb *netInjection) impose(e fabric.Effect, pairs []fabric.Pair) {
	nb.imposeDuring(e, pairs, nb.injection.hold)
}

func (nb *netInjection) imposeDuring(e fabric.Effect, pairs []fabric.Pair, hold func()) {
	x := nb.run.fabric.Impose(e, pairs...)
	nb.imposed = append(nb.imposed, x)
	hold()
	for range 50 {
		if c := x.Counts(); c.Dropped+c.Delayed+c.Duplicated+c.Reordered > 0 {
			break
		}
		pause(context.WithoutCancel(nb.injection.ctx), 100*time.Millisecond)
	}
	nb.lift(x)
}

// lift removes a network fault and records its counters.
func (nb *netInjection) lift(x *fabric.Fault) {
	x.Lift()
	c := x.Counts()
	for _, p := range []struct {
		what  string
		count uint64
	}{{"packets dropped", c.Dropped}, {"packets delayed", c.Delayed}, {"packets repeated", c.Duplicated}, {"packets overtaken", c.Reordered}} {
		if p.count > 0 {
			nb.injection.prove(p.what, int64(p.count))
		}
	}
}

func (nb *netInjection) split(side []int) error {
	nb.injection.nodes = side
	nb.cutOff(fabric.Effect{Cut: true}, fabric.Between(side, nb.injection.others(side)))
	return nil
}

// ring connects each node only to its neighbors in a ring, so that every node sees a different majority.
func (nb *netInjection) ring() error {
	nb.injection.nodes = nb.injection.everyNode()
	var pairs []fabric.Pair
	for i, one := range nb.injection.nodes {
		for j, other := range nb.injection.nodes {
			if d := (j - i + len(nb.injection.nodes)) % len(nb.injection.nodes); d > 1 && d < len(nb.injection.nodes)-1 {
				pairs = append(pairs, fabric.Pair{From: one, To: other})
			}
		}
	}
	nb.impose(fabric.Effect{Cut: true}, pairs)
	return nil
}

// bridge partitions the cluster into two halves that both reach one node.
func (nb *netInjection) bridge() error {
	nb.injection.nodes = nb.injection.everyNode()
	half := (len(nb.injection.nodes) - 1) / 2
	nb.impose(fabric.Effect{Cut: true}, fabric.Between(nb.injection.nodes[1:1+half], nb.injection.nodes[1+half:]))
	return nil
}

// oneWay drops either the leader's outgoing or its incoming packets.
func (nb *netInjection) oneWay() error {
	leader := nb.injection.leaderNow()
	nb.injection.nodes = []int{leader}
	sends := nb.injection.rng.IntN(2) == 0
	var pairs []fabric.Pair
	for _, p := range fabric.Between(nb.injection.nodes, nb.injection.others(nb.injection.nodes)) {
		if (p.From == leader) == sends {
			pairs = append(pairs, p)
		}
	}
	nb.cutOff(fabric.Effect{Cut: true}, pairs)
	return nil
}

// flap partitions the leader repeatedly, for both less and more than an election takes.
func (nb *netInjection) flap() error {
	nb.injection.nodes = []int{nb.injection.leaderNow()}
	for range 4 + nb.injection.rng.IntN(4) {
		x := nb.run.fabric.Impose(fabric.Effect{Cut: true}, fabric.Between(nb.injection.nodes, nb.injection.others(nb.injection.nodes))...)
		nb.imposed = append(nb.imposed, x)
		nb.injection.holdFor(50*time.Millisecond, 700*time.Millisecond)
		nb.lift(x)
		nb.injection.holdFor(50*time.Millisecond, 400*time.Millisecond)
	}
	return nil
}

// clientsOff disconnects the clients from some or all nodes.
func (nb *netInjection) clientsOff() error {
	nb.injection.nodes = nb.injection.everyNode()[:1+nb.injection.rng.IntN(nb.run.options.Nodes)]
	nb.impose(fabric.Effect{Cut: true}, fabric.Between(nb.injection.nodes, []int{nb.run.clientHost()}))
	return nil
}

func (nb *netInjection) gossipOff() error {
	nb.injection.nodes = nb.injection.everyNode()
	nb.impose(fabric.Effect{Cut: true, Class: fabric.Gossip}, fabric.Among(nb.injection.nodes))
	return nil
}

// degrade applies an effect among all nodes or to the leader, and sometimes to the clients too.
func (nb *netInjection) degrade(e fabric.Effect) error {
	nb.injection.nodes = nb.injection.everyNode()
	pairs := fabric.Among(nb.injection.nodes)
	if nb.injection.rng.IntN(3) == 0 {
		nb.injection.nodes = []int{nb.injection.leaderNow()}
		pairs = fabric.Between(nb.injection.nodes, nb.injection.others(nb.injection.nodes))
	}
	if nb.injection.rng.IntN(2) == 0 {
		pairs = append(pairs, fabric.Between(nb.injection.nodes, []int{nb.run.clientHost()})...)
	}
	nb.impose(e, pairs)
	return nil
}
