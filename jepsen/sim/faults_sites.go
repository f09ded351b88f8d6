package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
	"github.com/conclave-secrets/conclave/jepsen/history"
)

// siteFaults need a standby site. They take turns with the process faults, and so overlap with the network faults. A switch that
// follows a promotion is a failback.
var siteFaults = []fault{
	{"sites cut apart", func(n *nemesis, _ *rand.Rand, hold func()) {
		n.sim.Links.Separate(true)
		hold()
		n.sim.Links.Separate(false)
	}},
	{"slow WAN", func(n *nemesis, rng *rand.Rand, hold func()) {
		n.sim.Links.SetWAN(n.upTo(rng, 400*time.Millisecond))
		hold()
		n.sim.Links.SetWAN(testcluster.WANDelay)
	}},
	{"site switched", (*nemesis).switchSite},
	{"site destroyed", func(n *nemesis, rng *rand.Rand, hold func()) { n.loseSite(rng, hold, true) }},
	{"site isolated", func(n *nemesis, rng *rand.Rand, hold func()) { n.loseSite(rng, hold, false) }},
	{"site lost during a switch", (*nemesis).loseSiteDuringSwitch},
}

// siteTime is the timeout of each step of a forced promotion. It outlasts every network fault.
const siteTime = 30 * time.Second // times the stretch

func (n *nemesis) upTo(rng *rand.Rand, d time.Duration) time.Duration {
	return n.options.slow(time.Duration(rng.Int64N(int64(d))))
}

// sites returns the nodes of the leader's site, or of a random one, and the others.
func (n *nemesis) sites(rng *rand.Rand) (active, standby []*testcluster.Replica) {
	site := cluster.SiteOf(n.sim.Nodes()[n.leaderOr(rng)].ID)
	for _, r := range n.sim.Nodes() {
		if cluster.SiteOf(r.ID) == site {
			active = append(active, r)
		} else {
			standby = append(standby, r)
		}
	}
	return active, standby
}

// switchSite moves the voters to the other site, which may fail. Sometimes a node loses power meanwhile.
func (n *nemesis) switchSite(rng *rand.Rand, hold func()) {
	_, standby := n.sites(rng)
	p := n.sim.Nodes()[rng.IntN(len(n.sim.Nodes()))].Process()
	if p == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), n.options.slow(5*time.Second))
	defer cancel()
	done := make(chan error, 1)
	go func() {
		done <- p.Node.Change(ctx, cluster.Change{Kind: cluster.ChangeSite, ID: cluster.SiteOf(standby[0].ID)})
	}()
	if rng.IntN(3) == 0 {
		<-time.After(n.upTo(rng, 1200*time.Millisecond))
		n.kill(n.leaderOr(rng), testcluster.PowerCut, rng, hold)
	}
	if <-done == nil {
		n.prove(1)
	}
}

// loseSiteDuringSwitch loses the site that has the leader at a random moment of a switch.
func (n *nemesis) loseSiteDuringSwitch(rng *rand.Rand, hold func()) {
	_, standby := n.sites(rng)
	if leader := n.leaderNode(); leader != nil {
		ctx, cancel := context.WithTimeout(context.Background(), n.upTo(rng, 1200*time.Millisecond))
		defer cancel()
		if leader.Change(ctx, cluster.Change{Kind: cluster.ChangeSite, ID: cluster.SiteOf(standby[0].ID)}) != nil {
			n.count("switches interrupted")
		}
	}
	n.loseSite(rng, hold, rng.IntN(2) == 0)
}

// loseSite cuts the active site off, and promotes the other one. The old site loses power, or keeps serving with its quorum. Then it
// returns, and must become the standby.
func (n *nemesis) loseSite(rng *rand.Rand, hold func(), destroyed bool) {
	old, standby := n.sites(rng)
	n.sim.Links.Separate(true)
	p := history.Promotion{Cut: time.Since(n.began)}
	for _, r := range standby {
		p.Nodes = append(p.Nodes, n.place(r))
	}
	if destroyed {
		<-time.After(n.upTo(rng, 200*time.Millisecond))
		for _, r := range old {
			r.Kill(testcluster.PowerCut)
		}
	}
	hold()
	p.Began = time.Since(n.began)
	if err := n.promote(rng, standby, &p); err != nil {
		n.fail(err)
	}
	unknown, returned := n.lostChanges(standby, p.Epoch)
	hold()
	hold()
	for _, r := range old {
		if r.Process() == nil {
			n.revive(r, func() {})
		}
	}
	p.Contact = time.Since(n.began)
	n.reconnect(rng, p.Epoch)
	p.Fenced = time.Since(n.began)
	if p.Epoch > 0 {
		n.promotions = append(n.promotions, p)
		n.prove(1)
	}
	for _, r := range returned {
		n.remove(r)
	}
	for _, r := range unknown {
		r.Kill(testcluster.Killed)
		if newcomer := n.add(cluster.SiteOf(r.ID)); newcomer != nil {
			n.sim.Replace(r, newcomer)
			n.count("nodes joined again after a promotion")
		}
	}
	for _, r := range n.sim.Nodes() {
		n.rejoin(r, p.Epoch)
	}
}

// lostChanges returns the nodes whose joining, and those whose removal, the site has lost with its promotion to an epoch. The operator
// must repeat both.
func (n *nemesis) lostChanges(site []*testcluster.Replica, in uint64) (unknown, returned []*testcluster.Replica) {
	i := slices.IndexFunc(site, func(r *testcluster.Replica) bool {
		p := r.Process()
		return p != nil && p.Node.LastPromotion().Member == r.ID && knownEpoch(p) == in
	})
	if i < 0 {
		return nil, nil
	}
	members := site[i].Process().Node.Members()
	for _, r := range n.sim.All() {
		member := slices.ContainsFunc(members, func(m cluster.Member) bool { return m.ID == r.ID })
		switch used := slices.Contains(n.sim.Nodes(), r); {
		case used && !member:
			r.ExpectRemoval()
			unknown = append(unknown, r)
		case member && !used:
			returned = append(returned, r)
		}
	}
	return unknown, returned
}

// promote promotes a node of site, and completes p. It leaves p.Epoch at 0 if the site has a leader without that, after an
// interrupted switch. In a third of the promotions, the node loses power in the middle.
func (n *nemesis) promote(rng *rand.Rand, site []*testcluster.Replica, p *history.Promotion) error {
	ctx, cancel := context.WithTimeout(context.Background(), n.options.slow(siteTime))
	defer cancel()
	from, crash, refusals := newestEpoch(n.sim.Nodes()), rng.IntN(3) == 0, map[string]error{}
	promoted := func(r *testcluster.Replica) bool {
		return r.Process() != nil && epoch.Of(r.Process().Node.Stats().Applied) > from
	}
	for i := rng.IntN(len(site)); ctx.Err() == nil; i++ {
		r := site[i%len(site)]
		node := r.Process()
		switch {
		case node == nil:
		case node.Node.IsLeader() && !node.Node.Fenced() && knownEpoch(node) == newestEpoch(site):
			if made := node.Node.LastPromotion(); made.Epoch() > from {
				p.Epoch, p.Replicated = made.Epoch(), made.Replicated.Time()
			}
			for _, r := range site {
				n.unseal(r)
			}
			return nil
		case slices.ContainsFunc(site, promoted): // it is about to lead
		case knownEpoch(node) == newestEpoch(site): // otherwise it could become the rival of the node that crashed
			refusals[r.ID] = n.force(ctx, rng, r, &crash, func(applied uint64) { p.Kept = applied })
		}
		pause(ctx, n.options.slow(50*time.Millisecond))
	}
	return fmt.Errorf("the standby site cannot be promoted: %v; %s", refusals, n.describeNodes())
}

// force makes one attempt to promote r. If r accepts and crash is set, it resets that, and cuts the power during the promotion.
func (n *nemesis) force(ctx context.Context, rng *rand.Rand, r *testcluster.Replica, crash *bool, begins func(applied uint64)) error {
	began, done := make(chan struct{}), make(chan error, 1)
	go func() {
		_, err := r.Promote(ctx, func(p *testcluster.Process) {
			begins(n.sim.Agreed(p))
			if *crash {
				r.SlowDisk(n.options.slow(10 * time.Millisecond)) // so that time passes between the steps
				close(began)
			}
		})
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-began:
	}
	<-time.After(n.upTo(rng, 70*time.Millisecond))
	r.Kill(testcluster.PowerCut)
	err := <-done
	*crash = false
	n.count("promotions interrupted")
	if err := r.Start(); err != nil {
		n.fail(err)
	}
	return err
}

// knownEpoch returns the highest epoch that a node knows of. One that has joined since may not have heard of its promotion.
func knownEpoch(p *testcluster.Process) uint64 {
	return max(p.Node.LastPromotion().Epoch(), epoch.Of(p.Node.Stats().Applied))
}

// newestEpoch returns the highest epoch that one of the running nodes knows of.
func newestEpoch(among []*testcluster.Replica) (newest uint64) {
	for _, r := range among {
		if p := r.Process(); p != nil {
			newest = max(newest, knownEpoch(p))
		}
	}
	return newest
}

// reconnect restores the link between the sites, which fails again a few times, and waits until all nodes know of an epoch.
func (n *nemesis) reconnect(rng *rand.Rand, in uint64) {
	for range rng.IntN(4) {
		n.sim.Links.Separate(false)
		<-time.After(n.upTo(rng, 700*time.Millisecond))
		n.sim.Links.Separate(true)
		<-time.After(n.upTo(rng, 1200*time.Millisecond))
		n.checkNoFencedLeader()
	}
	n.sim.Links.Separate(false)
	unaware := func(r *testcluster.Replica) bool { return newestEpoch([]*testcluster.Replica{r}) < in }
	if !n.await(func() bool { return !slices.ContainsFunc(n.sim.Nodes(), unaware) }) {
		n.fail(fmt.Errorf("a node is not fenced %v after contact with epoch %d", n.options.slow(siteTime), in))
	}
}

// checkNoFencedLeader reports a node that leads a term of a new epoch with the state of an old one.
func (n *nemesis) checkNoFencedLeader() {
	for _, r := range n.sim.Nodes() {
		if p := r.Process(); p != nil && p.Node.Fenced() {
			if s := p.Node.Stats(); s.State == "Leader" && s.Term >= p.Node.LastPromotion().Term {
				n.fail(fmt.Errorf("%s is fenced, and leads term %d of the new epoch", r.ID, s.Term))
			}
		}
	}
}

// rejoin waits until r has the state of an epoch, and unseals it.
func (n *nemesis) rejoin(r *testcluster.Replica, in uint64) {
	if p := r.Process(); p != nil && !n.await(func() bool { return epoch.Of(p.Node.Stats().Applied) >= in }) {
		n.fail(fmt.Errorf("%s does not get the indexes of epoch %d: %+v", r.ID, in, p.Node.Stats()))
	}
	n.unseal(r)
}

// await reports whether done becomes true within siteTime.
func (n *nemesis) await(done func() bool) bool {
	for end := time.Now().Add(n.options.slow(siteTime)); !done(); <-time.After(n.options.slow(10 * time.Millisecond)) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

// checkStandbysStay demands of the healed cluster that one site has all votes, and keeps them. No write may need the other site.
func (r *run) checkStandbysStay() {
	if r.options.Standbys == 0 {
		return
	}
	leader := r.awaitAllVoters()
	if leader == nil {
		r.report("the healed cluster has no leader whose site has all votes")
		return
	}
	for range 100 {
		if i := slices.IndexFunc(r.sim.Nodes(), r.nemesis.misplaced); i >= 0 {
			r.report("a standby has got a vote, or a voter has lost it: %s", r.sim.Nodes()[i].ID)
			return
		}
		<-time.After(r.options.slow(25 * time.Millisecond))
	}
	r.sim.Links.Separate(true)
	defer r.sim.Links.Separate(false)
	ctx, cancel := context.WithTimeout(context.Background(), r.options.slow(testcluster.WANDelay))
	defer cancel()
	if err := writeAndRead(ctx, leader); err != nil {
		r.report("a request waits for the standby site: %v", err)
	}
}

// misplaced reports whether o votes outside the leader's site, or does not vote in it.
func (n *nemesis) misplaced(o *testcluster.Replica) bool {
	leader := n.sim.Leader()
	return leader == nil || n.votes(o.ID) != (cluster.SiteOf(o.ID) == cluster.SiteOf(leader.ID))
}
