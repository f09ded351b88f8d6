package cluster

import (
	"context"
	"slices"
	"time"
)

// The leader decides who votes. Without zones every member gets a vote that is stable and no reader. If the leader names its zone,
// each zone has one voter, so that the loss of a zone costs one vote. The other members of a zone are spares.
//
// Example: a1, b1 and c1 vote, and c2 is a spare. The machine of c1 dies. After PromoteStable c2 gets a vote, and c1 loses its own
// in the next round. When c1 is back, it is the spare.
//
// Where fewer zones than MinQuorum are there, a zone has several voters: three voters in two zones survive the loss of any one
// machine, and two voters do not.

// A seat is a member as the rule sees it.
type seat struct {
	id, zone string
	voter    bool
	leader   bool
	// there: a voter has answered within PromoteStable; another member has been live and near the end of the log for as long.
	there bool
}

// nextMove names one member that should get a vote, or one that should lose its own, or nobody.
func nextMove(seats []seat, least int) (promote, demote string) {
	voters := map[string]int{} // those that are there, by zone
	there := 0
	for _, s := range seats {
		if s.voter && s.there {
			voters[s.zone]++
			there++
		}
	}
	first := func(is func(seat) bool) string {
		if i := slices.IndexFunc(seats, is); i >= 0 {
			return seats[i].id
		}
		return ""
	}
	// A member that names no zone is a zone of its own.
	if id := first(func(s seat) bool { return !s.voter && s.there && (s.zone == "" || voters[s.zone] == 0) }); id != "" {
		return id, ""
	}
	if there < least {
		return first(func(s seat) bool { return !s.voter && s.there }), ""
	}
	if id := first(func(s seat) bool { return s.voter && !s.there }); id != "" {
		return "", id
	}
	if there == least {
		return "", ""
	}
	return "", first(func(s seat) bool { return s.voter && !s.leader && s.zone != "" && voters[s.zone] > 1 })
}

// An usher gives votes, and takes them where there are zones. It belongs to one office.
type usher struct {
	cfg      *Config
	members  *membership
	rollcall *rollcall
	steward  *steward

	stable map[string]time.Duration // since when each non-voter has been live and near the end of the log
	silent map[string]time.Duration // since when each voter has not been live
	zones  map[string]string        // what members have told
}

func newUsher(sw *steward) *usher {
	return &usher{cfg: sw.cfg, members: sw.members, rollcall: sw.rollcall, steward: sw}
}

// round makes the changes that are due.
func (u *usher) round(ctx context.Context) {
	if u.cfg.Zone != "" {
		u.askZones(ctx)
	}
	leave, err := u.steward.seatsTurn(ctx)
	if err != nil {
		return // the office has ended
	}
	defer leave()
	seats, known := u.look()
	if u.cfg.Zone == "" {
		for _, s := range seats {
			if !s.voter && s.there {
				u.promote(ctx, s.id)
			}
		}
		return
	}
	switch promote, demote := nextMove(seats, u.cfg.MinQuorum); {
	case !known:
	case promote != "":
		u.promote(ctx, promote)
	case demote != "":
		u.demote(ctx, demote)
	}
}

// askZones learns the zones of those who answer, and forgets those of former members.
func (u *usher) askZones(ctx context.Context) {
	zones := map[string]string{u.cfg.ID: u.cfg.Zone}
	for _, p := range u.members.peers() {
		if zone, told := u.zones[p.ID]; told {
			zones[p.ID] = zone
		}
	}
	for _, s := range u.rollcall.askMembers(ctx, u.cfg.HeartbeatTimeout) {
		zones[s.ID] = s.Zone
	}
	u.zones = zones
}

// look returns the seats of all members but the readers. known is false if one is there that has not told its zone.
func (u *usher) look() (seats []seat, known bool) {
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
		if IsReader(m.ID) {
			continue
		}
		zone, told := u.zones[m.ID]
		s := seat{id: m.ID, zone: zone, voter: m.Voter, leader: m.ID == u.cfg.ID}
		if m.Voter {
			s.there = u.members.live(m) || !lasts(m.ID, u.silent, silent)
		} else {
			s.there = u.members.live(m) && m.Lag <= u.cfg.PromoteLag && lasts(m.ID, u.stable, stable)
		}
		known = known && (told || !s.there)
		seats = append(seats, s)
	}
	u.stable, u.silent = stable, silent
	return seats, known
}

func (u *usher) promote(ctx context.Context, id string) {
	if err := u.steward.promote(ctx, id); err != nil {
		u.cfg.Logger.Warn("promoting a stable non-voter failed; the leader tries again by itself", "member", id, "error", err)
		return
	}
	u.cfg.Logger.Info("promoted to voter", "member", id)
}

func (u *usher) demote(ctx context.Context, id string) {
	if err := u.steward.demote(ctx, id); err != nil {
		u.cfg.Logger.Warn("taking the vote of a member failed, trying again; if this lasts, run 'conclave operator diagnose'", "member", id, "error", err)
		return
	}
	u.cfg.Logger.Info("a member is a spare now, because it is silent or its zone has another voter", "member", id, "zone", u.zones[id])
}

// seatsTurn keeps the usher away while a member leaves: for a moment its zone has two voters, and the usher might take the vote of
// the one that stays.
func (sw *steward) seatsTurn(ctx context.Context) (leave func(), err error) {
	select {
	case sw.seating <- struct{}{}:
		return func() { <-sw.seating }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
