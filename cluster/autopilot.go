package cluster

import (
	"context"
	"slices"
	"time"
)

// The leader's autopilot decides which members vote. Without zones, every stable member except read replicas and standbys
// (sites.go) becomes a voter. If the leader has a zone, each zone gets one voter, so that losing a zone costs one vote. The other members of a zone are spare
// non-voters.
//
// Example: a1, b1 and c1 are voters, and c2 is a spare. The machine of c1 dies. After PromoteStable, c2 is promoted, and c1 is
// demoted in the next round. When c1 returns, it is the spare.
//
// With fewer zones than MinQuorum, a zone has several voters: three voters in two zones survive the loss of any one machine, and
// two voters do not.

// A candidate is a member as the autopilot sees it when it chooses voters.
type candidate struct {
	id, zone string
	voter    bool
	leader   bool
	// alive means, for a voter, that it could commit at some time within PromoteStable; for a non-voter, that it has been fit for
	// that long.
	alive bool
}

// nextVoterChange returns at most one member to promote or to demote.
func nextVoterChange(candidates []candidate, least int) (promote, demote string) {
	voters := map[string]int{} // live voters by zone
	there := 0
	for _, s := range candidates {
		if s.voter && s.alive {
			voters[s.zone]++
			there++
		}
	}
	first := func(is func(candidate) bool) string {
		if i := slices.IndexFunc(candidates, is); i >= 0 {
			return candidates[i].id
		}
		return ""
	}
	// A member without a zone counts as its own zone.
	if id := first(func(s candidate) bool { return !s.voter && s.alive && (s.zone == "" || voters[s.zone] == 0) }); id != "" {
		return id, ""
	}
	if there < least {
		return first(func(s candidate) bool { return !s.voter && s.alive }), ""
	}
	if id := first(func(s candidate) bool { return s.voter && !s.alive }); id != "" {
		return "", id
	}
	if there == least {
		return "", ""
	}
	return "", first(func(s candidate) bool { return s.voter && !s.leader && s.zone != "" && voters[s.zone] > 1 })
}

// An autopilot promotes non-voters and, with zones, demotes voters. Each leader term has its own.
type autopilot struct {
	cfg     *Config
	members *membership
	poller  *statusPoller
	manager *memberManager

	stable map[string]time.Duration // since when each non-voter has been live and caught up
	silent map[string]time.Duration // since when each voter has been unable to commit
	zones  map[string]string        // the zones that members have reported
}

func newAutopilot(sw *memberManager) *autopilot {
	return &autopilot{cfg: sw.cfg, members: sw.members, poller: sw.poller, manager: sw}
}

// round makes the promotions and demotions that are due.
func (u *autopilot) round(ctx context.Context) {
	if u.cfg.Zone != "" {
		u.refreshZones(ctx)
	}
	leave, err := u.manager.lockVoters(ctx)
	if err != nil {
		return // leadership was lost
	}
	defer leave()
	if err := u.manager.demoteRemote(ctx); err != nil && ctx.Err() == nil {
		u.cfg.Logger.Warn("a site switch is unfinished, so two sites have voters; start the missing nodes, or switch back", "error", err)
	}
	candidates, known := u.candidates()
	if u.cfg.Zone == "" {
		for _, s := range candidates {
			if !s.voter && s.alive {
				u.promote(ctx, s.id)
			}
		}
		return
	}
	switch promote, demote := nextVoterChange(candidates, u.cfg.MinQuorum); {
	case !known:
	case promote != "":
		u.promote(ctx, promote)
	case demote != "":
		u.demote(ctx, demote)
	}
}

// refreshZones records the zones of the members that respond, and drops those of former members.
func (u *autopilot) refreshZones(ctx context.Context) {
	zones := map[string]string{u.cfg.ID: u.cfg.Zone}
	for _, p := range u.members.peers() {
		if zone, reported := u.zones[p.ID]; reported {
			zones[p.ID] = zone
		}
	}
	for _, s := range u.poller.pollMembers(ctx, u.cfg.HeartbeatTimeout) {
		zones[s.ID] = s.Zone
	}
	u.zones = zones
}

// candidates returns the members of the leader's site, except read replicas. known is false if a live member has not reported its zone yet.
func (u *autopilot) candidates() (candidates []candidate, known bool) {
	now := u.cfg.Clock.Monotonic()
	stable, silent := map[string]time.Duration{}, map[string]time.Duration{}
	lasts := func(id string, before, after map[string]time.Duration) bool {
		since, ok := before[id]
		if !ok {
			since = now
		}
		after[id] = since
		return ok && now-since >= u.cfg.PromoteStable
	}
	known = true
	for _, m := range u.members.all() {
		if IsReader(m.ID) || u.cfg.isRemote(m.ID) {
			continue
		}
		zone, reported := u.zones[m.ID]
		s := candidate{id: m.ID, zone: zone, voter: m.Voter, leader: m.ID == u.cfg.ID}
		if m.Voter {
			s.alive = u.members.canCommit(m) || !lasts(m.ID, u.silent, silent)
		} else {
			s.alive = u.members.fit(m) && lasts(m.ID, u.stable, stable)
		}
		known = known && (reported || !s.alive)
		candidates = append(candidates, s)
	}
	u.stable, u.silent = stable, silent
	return candidates, known
}

func (u *autopilot) promote(ctx context.Context, id string) {
	if err := u.manager.promote(ctx, id); err != nil {
		u.cfg.Logger.Warn("promoting a stable non-voter failed; the leader retries", "member", id, "error", err)
		return
	}
	u.cfg.Logger.Info("promoted to voter", "member", id)
}

func (u *autopilot) demote(ctx context.Context, id string) {
	if err := u.manager.demote(ctx, id); err != nil {
		u.cfg.Logger.Warn("demoting a voter failed, retrying; if this persists, run 'conclave operator diagnose'", "member", id, "error", err)
		return
	}
	u.cfg.Logger.Info("demoted a voter to a spare non-voter, because it cannot commit or its zone has another voter", "member", id, "zone", u.zones[id])
}

// lockVoters pauses the autopilot while a member leaves. The member's zone briefly has two voters, and the autopilot might demote
// the one that stays.
func (sw *memberManager) lockVoters(ctx context.Context) (leave func(), err error) {
	select {
	case sw.votersLock <- struct{}{}:
		return func() { <-sw.votersLock }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
