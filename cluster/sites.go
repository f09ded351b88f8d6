package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
)

// Every member belongs to a site. The leader's site is the active one, and the members of the others are standbys: non-voters that
// the leader never promotes or removes by itself. A suffix of the id names the site, so that a new leader knows it for a member that
// it has never heard from.
//
// Nothing stores which site is active. So if a switch is interrupted, the autopilot of whichever node leads next either finishes it
// or undoes it.

const (
	// DefaultSite is the site of the members that joined without one.
	DefaultSite   = "main"
	siteSeparator = "--"
)

// InSite returns the id under which a new node joins a site.
func InSite(id, site string) string {
	if site == "" || site == DefaultSite {
		return id
	}
	return id + siteSeparator + site
}

// SiteOf returns the site of the member id.
func SiteOf(id string) string {
	_, site, _ := strings.Cut(id, siteSeparator)
	return cmp.Or(site, DefaultSite)
}

// isRemote reports whether the member id is in another site than this node.
func (c *Config) isRemote(id string) bool { return SiteOf(id) != SiteOf(c.ID) }

// ErrSiteNotReady: a site has too few members that could take over.
var ErrSiteNotReady = errors.New("the site is not ready to take over")

// switchSite makes site the active one. The old leader promotes its members and transfers leadership to one. It then returns
// ErrNotLeader, so that the request is repeated at the new leader, which demotes the old voters. Each step is an ordinary Raft
// change, so no write is lost.
func (sw *memberManager) switchSite(ctx context.Context, site string) error {
	unlock, err := sw.lockVoters(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if site == SiteOf(sw.cfg.ID) {
		return sw.finishSwitch(ctx)
	}
	ready, err := sw.readyIn(ctx, site)
	if err != nil {
		return err
	}
	for _, id := range ready {
		if err := sw.promote(ctx, id); err != nil {
			return err
		}
	}
	for _, id := range ready {
		if err = sw.transferLeadership(ctx, id); err == nil {
			return fmt.Errorf("switching to site %s, which has the leader now: %w", site, ErrNotLeader)
		}
	}
	// A transfer that has timed out may still succeed. The request is repeated, and ends if the site is no longer ready.
	return fmt.Errorf("switching to site %s: %w: %s", site, fsm.ErrUnknown, err.Error())
}

// finishSwitch runs at a leader in the new site. After an interruption, some of its members may not vote yet.
func (sw *memberManager) finishSwitch(ctx context.Context) error {
	members := sw.members.all()
	unfinished := slices.ContainsFunc(members, func(m Member) bool { return m.Voter && sw.cfg.isRemote(m.ID) })
	for _, m := range members {
		if !unfinished || sw.cfg.isRemote(m.ID) {
			continue
		}
		if err := sw.promote(ctx, m.ID); err != nil && !errors.Is(err, ErrUnsafe) { // demoteRemote checks that enough remain
			return err
		}
	}
	return sw.demoteRemote(ctx)
}

// readyIn returns the members of site that are unsealed and caught up. It fails unless they are MinQuorum, or the whole site.
func (sw *memberManager) readyIn(ctx context.Context, site string) (ready []string, err error) {
	var members []Member
	for _, m := range sw.members.all() {
		if SiteOf(m.ID) == site && !IsReader(m.ID) {
			members = append(members, m)
		}
	}
	committed, sealed := sw.raft.CommitIndex(), 0
	for _, s := range askMembers(ctx, sw.cfg, members) {
		switch {
		case !s.Unsealed:
			sealed++
		case s.Obstacle() == "" && max(s.Last, s.Applied)+sw.cfg.PromoteLag >= committed:
			ready = append(ready, s.ID)
		}
	}
	if need := max(1, min(len(members), sw.cfg.MinQuorum)); len(ready) < need {
		return nil, fmt.Errorf("site %s needs %d members that are unsealed and caught up, and has %d (%d are sealed, %d are unreachable or behind): %w",
			site, need, len(ready), sealed, len(members)-len(ready)-sealed, ErrSiteNotReady)
	}
	return ready, nil
}

// demoteRemote demotes the voters of other sites, if the leader's own site can do without them. The caller holds the voters' lock.
func (sw *memberManager) demoteRemote(ctx context.Context) error {
	var remote []string
	local, live := 0, 0
	for _, m := range sw.members.all() {
		switch {
		case IsReader(m.ID):
		case !sw.cfg.isRemote(m.ID):
			local++
			if m.Voter && sw.members.canCommit(m) {
				live++
			}
		case m.Voter && sw.members.canCommit(m):
			remote = append(remote, m.ID)
		case m.Voter: // it goes first, because the quorum may need the live ones until then
			remote = slices.Insert(remote, 0, m.ID)
		}
	}
	if len(remote) > 0 && live <= min(local, sw.cfg.MinQuorum)/2 {
		return fmt.Errorf("site %s has only %d live voters: %w", SiteOf(sw.cfg.ID), live, ErrUnsafe)
	}
	for _, id := range remote {
		if err := sw.demote(ctx, id); err != nil {
			return err
		}
		sw.cfg.Logger.Info("demoted a voter of another site to a standby", "member", id)
	}
	return nil
}

// askMembers returns the statuses of those members that respond within RPCTimeout, in their order.
func askMembers(ctx context.Context, cfg *Config, members []Member) []Status {
	ctx, cancel := context.WithTimeout(ctx, cfg.RPCTimeout)
	defer cancel()
	all := make([]Status, len(members))
	var asked sync.WaitGroup
	for i, m := range members {
		asked.Go(func() {
			if s, err := cfg.Transport.Status(ctx, m.Peer); err == nil && s.ID == m.ID {
				all[i] = s
			}
		})
	}
	asked.Wait()
	return slices.DeleteFunc(all, func(s Status) bool { return s.ID == "" })
}

// A Site summarizes the members of one site, without read replicas, as this node last heard from them.
type Site struct {
	Name   string
	Active bool // it has the leader or, while there is none, the most voters

	Members, Voters, Responding, Unsealed int
	// Replicated is the time of the newest entry that a member of the site has applied; 0: unknown. The site has all earlier writes.
	Replicated fsm.LogTime
	// Lag is how far Replicated is behind the cluster. If that is unknown, it is the time for which this node has been asking.
	Lag time.Duration
}

// siteRound is the time between two status requests to a member, if there are several sites.
const siteRound = time.Second

// siteWatch follows the members of all sites. Their responses give the lag, and tell an old site of a promotion.
type siteWatch struct {
	cfg     *Config
	life    *lifecycle
	members *membership
	epochs  *epochs
	space   *diskSpace

	recorded   uint64    // owned by run; see recordCommitted
	recordedAt time.Time // likewise

	mu    sync.Mutex
	heard map[string]siteReport // by member
}

// A siteReport is the last response of a member.
type siteReport struct {
	Status
	at  time.Duration // when it arrived, or when the member was first asked
	own fsm.LogTime   // the time of the newest entry that this node knew of when it asked
}

// lasting returns the members without read replicas, or nil if they are all in one site.
func (w *siteWatch) lasting() []Member {
	all := slices.DeleteFunc(w.members.all(), func(m Member) bool { return IsReader(m.ID) })
	if !slices.ContainsFunc(all, func(m Member) bool { return w.cfg.isRemote(m.ID) }) {
		return nil
	}
	return all
}

func (w *siteWatch) run() {
	for ; w.life.ctx.Err() == nil; backoff.Sleep(w.life.ctx, siteRound) {
		if members := w.lasting(); members != nil {
			w.life.spawn(func() { w.poll(w.life.ctx, members) }) // a member that is cut off must not delay the next round
			w.recordCommitted()
		}
	}
}

// poll asks members for their status, and handles each response as it arrives.
func (w *siteWatch) poll(ctx context.Context, members []Member) {
	var asked sync.WaitGroup
	own := w.cfg.Machine.Time()
	w.mu.Lock()
	for _, r := range w.heard {
		own = max(own, r.Replicated)
	}
	maps.DeleteFunc(w.heard, func(id string, _ siteReport) bool {
		return !slices.ContainsFunc(members, func(m Member) bool { return m.ID == id })
	})
	for _, m := range members {
		if _, known := w.heard[m.ID]; !known {
			w.heard[m.ID] = siteReport{at: w.cfg.Clock.Monotonic()}
		}
		if m.ID == w.cfg.ID {
			continue
		}
		asked.Go(func() { w.ask(ctx, m, own) })
	}
	w.mu.Unlock()
	asked.Wait()
}

// ask requests one member's status, and records it. own is for its siteReport.
func (w *siteWatch) ask(ctx context.Context, m Member, own fsm.LogTime) {
	ctx, cancel := context.WithTimeout(ctx, w.cfg.RPCTimeout)
	defer cancel()
	s, err := w.cfg.Transport.Status(ctx, m.Peer)
	fenced := w.epochs.fenced()
	w.epochs.learn(s.Promotion)
	if errors.Is(err, ErrRemoved) && !fenced && w.epochs.fenced() {
		w.cfg.Logger.Error("the promoted site has removed this node, so it stays fenced; restart it to have it save its data as a snapshot")
	}
	if err != nil || s.ID != m.ID {
		return
	}
	if epoch.Of(s.Applied) > w.epochs.current() { // its promotion cannot be verified, and it takes no entry from here
		return
	}
	if epoch.Of(s.Applied) < w.epochs.current() { // its later entries are lost
		s.Replicated = min(s.Replicated, w.epochs.promotion.Load().Replicated)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.heard[s.ID] = siteReport{s, w.cfg.Clock.Monotonic(), own}
}

// Sites lists the sites by name. It is empty if all members are in one. It calls no other node.
func (n *Node) Sites() []Site {
	members, own, now := n.sites.lasting(), n.Status(), n.cfg.Clock.Monotonic()
	n.sites.mu.Lock()
	heard := maps.Clone(n.sites.heard)
	n.sites.mu.Unlock()
	// Without a leader no entries arrive, so the lag is measured against the clock.
	newest, active := n.clusterTime.estimate(), ""
	heard[own.ID] = siteReport{own, now, newest}
	for _, m := range members {
		if m.Leader {
			newest, active = max(own.Replicated, heard[m.ID].Replicated), SiteOf(m.ID)
			heard[own.ID] = siteReport{own, now, newest}
		}
	}
	byName := map[string]Site{}
	for _, m := range members {
		r, asked := heard[m.ID]
		fresh := r.ID != "" && now-r.at <= siteRound+n.cfg.RPCTimeout
		var lag time.Duration
		switch {
		case r.Replicated == 0 && asked:
			lag = time.Since(n.started)
		case r.Replicated == 0:
		case fresh && active != "":
			lag = time.Duration(r.own - r.Replicated)
		default:
			lag = time.Duration(newest - r.Replicated)
		}
		byName[SiteOf(m.ID)] = byName[SiteOf(m.ID)].with(m, r.Status, fresh, max(lag, 0))
	}
	sites := slices.SortedFunc(maps.Values(byName), func(a, b Site) int { return strings.Compare(a.Name, b.Name) })
	if active == "" && len(sites) > 0 {
		active = slices.MaxFunc(sites, func(a, b Site) int { return cmp.Compare(a.Voters, b.Voters) }).Name
	}
	for i := range sites {
		sites[i].Active = sites[i].Name == active
	}
	return sites
}

// with adds a member and its last status. The member with the newest entry decides the lag, because a promotion would use it.
func (s Site) with(m Member, last Status, fresh bool, lag time.Duration) Site {
	if s.Members == 0 || last.Replicated > s.Replicated {
		s.Replicated, s.Lag = last.Replicated, lag
	}
	s.Name = SiteOf(m.ID)
	s.Members++
	if m.Voter {
		s.Voters++
	}
	if fresh {
		s.Responding++
	}
	if fresh && last.Unsealed {
		s.Unsealed++
	}
	return s
}
