package real

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	"github.com/conclave-secrets/conclave/jepsen/fabric"
	"github.com/conclave-secrets/conclave/jepsen/history"
)

// The last Options.Standbys nodes are in standbySite, wanDelay away from the others in each direction.
const (
	standbySite = "dr"
	wanDelay    = 40 * time.Millisecond
)

// siteFaults need a standby site.
var siteFaults = slices.Concat(promotionFaults, []fault{
	{"sites cut apart", network, 3, (*injection).cutSites},
	{"slow WAN", network, 3, func(b *injection) error {
		b.net.impose(fabric.Effect{Delay: b.upTo(400 * time.Millisecond), Jitter: 50 * time.Millisecond, Rate: 200_000}, b.run.wan())
		return nil
	}},
	{"site switched", process, 3, func(b *injection) error { return b.switchTo(b.others(b.run.siteOf(b.leaderNow()))) }},
})

var promotionFaults = []fault{
	{"site destroyed", alone, 3, func(b *injection) error { return b.loseSite(true) }},
	{"site isolated", alone, 3, func(b *injection) error { return b.loseSite(false) }},
}

func (f fault) among(all []fault) bool {
	return slices.ContainsFunc(all, func(g fault) bool { return g.name == f.name })
}

// errPromotions is the reason for a run without a database.
var errPromotions = errors.New("an isolated old site would keep changing the database, which the oracles do not model")

// promotes reports whether the run may force promotions.
func (o *Options) promotes() bool {
	return o.Standbys > 0 && (o.Faults == nil || slices.ContainsFunc(promotionFaults, func(f fault) bool { return slices.Contains(o.Faults, f.name) }))
}

// siteOf returns the nodes of a node's site.
func (r *run) siteOf(node int) (site []int) {
	first := r.options.Nodes - r.options.Standbys
	for i := range r.options.Nodes {
		if (i < first) == (node < first) {
			site = append(site, i)
		}
	}
	return site
}

// wan returns the links between the sites.
func (r *run) wan() []fabric.Pair {
	if r.options.Standbys == 0 {
		return nil
	}
	return fabric.Between(r.siteOf(0), r.siteOf(r.options.Nodes-1))
}

// healNetwork removes all network faults. The distance between the sites remains.
func (r *run) healNetwork() {
	r.fabric.Heal()
	r.fabric.Impose(fabric.Effect{Delay: wanDelay}, r.wan()...)
}

func (r *run) addStandbys(ctx context.Context) error {
	r.healNetwork()
	for range r.options.Standbys {
		n, err := r.cluster.AddNode()
		if err != nil {
			return err
		}
		if err := r.cluster.Join(ctx, n); err != nil {
			return err
		}
	}
	return nil
}

// siteArgs returns the arguments that place a node in its site.
func (r *run) siteArgs(name string) []string {
	for node := r.options.Nodes - r.options.Standbys; node < r.options.Nodes; node++ {
		if name == fmt.Sprint("node", node+1) {
			return []string{"--site", standbySite}
		}
	}
	return nil
}

// cutSites cuts the standby site off. The active site must keep serving.
func (b *injection) cutSites() error { return b.net.split(b.others(b.run.siteOf(b.leaderNow()))) }

// switchTo moves the voters to a site. Only another fault may prevent that.
func (b *injection) switchTo(site []int) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), memberTime)
	defer cancel()
	b.nodes = site
	s, err := b.run.statusOf(ctx, site[0])
	if err == nil {
		_, err = b.run.operatorClients[b.anyNode()].Operator.SwitchSite(ctx, s.Site)
	}
	switch {
	case err == nil:
		b.prove("switches", 1)
	case !b.only:
		b.prove("switches that another fault disturbed", 1)
		return nil
	}
	return err
}

// loseSite cuts the active site off, and promotes the other one. The old site is killed, or keeps serving with its quorum. Then it
// returns, must be fenced, and in half of the cases gets the voters back.
func (b *injection) loseSite(destroyed bool) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), 2*time.Minute)
	defer cancel()
	b.run.pacing.Lock()
	defer b.run.pacing.Unlock()
	old := b.run.siteOf(b.leaderNow())
	cut := b.run.fabric.Impose(fabric.Effect{Cut: true}, b.run.wan()...)
	b.nodes, b.net.imposed = old, append(b.net.imposed, cut)
	p := history.Promotion{Nodes: b.others(old), Cut: b.run.now()}
	if destroyed {
		b.holdFor(0, 300*time.Millisecond)
		if err := b.end(old...); err != nil {
			return err
		}
	}
	b.hold()
	p.Began = b.run.now()
	if err := b.promote(ctx, &p); err != nil {
		return err
	}
	b.prove("promotions", 1)
	err := b.rejoin(ctx, p.Nodes, p.Epoch)
	b.hold()
	if destroyed {
		err = errors.Join(err, b.revive(old...))
	}
	p.Contact = b.run.now()
	b.net.lift(cut)
	fencing, stop := context.WithTimeout(ctx, fencedWithin)
	defer stop()
	err = errors.Join(err, b.run.awaitStatus(fencing, old, "fenced", func(s client.NodeStatus) bool { return s.Epoch >= p.Epoch }))
	p.Fenced = b.run.now()
	b.run.promotions = append(b.run.promotions, p)
	if err := errors.Join(err, b.rejoin(ctx, old, p.Epoch), b.run.awaitVoters(ctx)); err != nil {
		return err
	}
	if _, err := b.run.operatorClients[p.Nodes[0]].Snapshots.Adopt(ctx); err != nil || b.rng.IntN(2) == 0 {
		return err
	}
	return b.switchTo(old)
}

// fencedWithin is how long after contact a node of the old site may not know of the promotion. It allows for TCP's backoff.
const fencedWithin = 15 * time.Second

// promote promotes the node of p.Nodes that accepts it, and completes p.
func (b *injection) promote(ctx context.Context, p *history.Promotion) error {
	for i := 0; ; i++ {
		node := p.Nodes[i%len(p.Nodes)]
		before, err := b.run.statusOf(ctx, node)
		if err == nil {
			var made *client.Promotion
			if made, err = b.run.operatorClients[node].Operator.PromoteSite(ctx, b.run.cluster.Shares[:before.Threshold]); err == nil {
				p.Epoch, p.Kept, p.Replicated = made.Epoch, before.AppliedIndex, made.ReplicatedAt
				return nil
			}
			// It refuses while it remembers the leader, or if another node has newer data.
			if e := client.AsError(err); e == nil || e.Reason != client.ReasonUnsafe && e.Reason != client.ReasonConflict {
				return err
			}
		}
		pause(ctx, 100*time.Millisecond)
		if ctx.Err() != nil {
			return err
		}
	}
}

// rejoin waits until nodes have the state of an epoch, and unseals them.
func (b *injection) rejoin(ctx context.Context, nodes []int, in uint64) error {
	err := b.run.awaitStatus(ctx, nodes, "in the new epoch", func(s client.NodeStatus) bool { return epoch.Of(s.AppliedIndex) >= in })
	for _, node := range nodes {
		if err == nil {
			err = b.run.node(node).Unseal(ctx)
		}
	}
	return err
}

// awaitStatus waits until is accepts the status of each node.
func (r *run) awaitStatus(ctx context.Context, nodes []int, what string, is func(client.NodeStatus) bool) error {
	for _, node := range nodes {
		for s, err := r.statusOf(ctx, node); err != nil || !is(s); s, err = r.statusOf(ctx, node) {
			pause(ctx, 20*time.Millisecond)
			if ctx.Err() != nil {
				return errors.Join(fmt.Errorf("node %d is not %s in time: it is at index %d, and knows of epoch %d", node, what, s.AppliedIndex, s.Epoch), err)
			}
		}
	}
	return nil
}
