package real

import (
	"context"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/jepsen/fabric"
)

// majorityServesWithin is how long after a cut a connected majority may fail requests. It includes the timeouts of the requests
// that were sent before the cluster had recovered.
const majorityServesWithin = 12 * time.Second

// blockLeader drops what arrives at the leader's peer port, as a firewall does. The leader's own connections keep working.
func (nb *netInjection) blockLeader() error {
	leader := nb.injection.leaderNow()
	nb.injection.nodes = []int{leader}
	var pairs []fabric.Pair
	for _, other := range nb.injection.others(nb.injection.nodes) {
		pairs = append(pairs, fabric.Pair{From: other, To: leader})
	}
	nb.cutOff(fabric.Effect{Cut: true, Class: fabric.Peer, ToPort: true}, pairs)
	return nil
}

// cutOff imposes a cut that affects only links of the injection's nodes. It is also the oracle that a connected majority serves:
// if the other nodes include one, and no other fault is active, the cut lasts until each of them has served a write and a read.
func (nb *netInjection) cutOff(e fabric.Effect, pairs []fabric.Pair) {
	b := nb.injection
	voters := nb.run.siteOf(0)
	if nb.run.options.Standbys > 0 {
		voters = nb.run.siteOf(b.leaderNow())
	}
	connected := slices.DeleteFunc(slices.Clone(voters), func(node int) bool { return slices.Contains(b.nodes, node) })
	nb.imposeDuring(e, pairs, func() {
		b.hold()
		if b.only && 2*len(connected) > len(voters) {
			nb.checkServes(b.others(b.nodes))
		}
	})
}

func (nb *netInjection) checkServes(majority []int) {
	web, err := nb.run.webClientFrom(nb.run.operatorHost())
	if err != nil {
		nb.run.report("making an HTTP client: %v", err)
		return
	}
	defer web.CloseIdleConnections()
	ctx, deadline := context.WithoutCancel(nb.injection.ctx), time.Now().Add(majorityServesWithin)
	for _, node := range majority {
		for err := nb.run.writeAndRead(ctx, web, node); err != nil; err = nb.run.writeAndRead(ctx, web, node) {
			if time.Now().After(deadline) {
				nb.run.report("a connected majority does not serve during %q of the nodes %v: node %d: %v", nb.injection.name, nb.injection.nodes, node, err)
				return
			}
			pause(ctx, 100*time.Millisecond)
		}
	}
}
