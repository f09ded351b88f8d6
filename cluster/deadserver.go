package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// Reasons why a dead member is not removed. Each is logged once.
var (
	errManyDead     = errors.New("at least half of the voters are unreachable, so the leader itself may be partitioned")
	errFewLeft      = errors.New("fewer voters than the configured minimum would remain")
	errQuorumAtRisk = errors.New("the remaining voters would not have a healthy, caught-up quorum")
)

// deadServerCleanup finds and removes permanently dead members, following the rules of raft-autopilot. Each leader term has its
// own: a new leader does not know what the previous one observed, so it counts from zero.
type deadServerCleanup struct {
	cfg       *Config
	transport *trackedTransport
	committed *committedConfig
	members   *membership
	manager   *memberManager

	lastCheck time.Duration            // monotonic time of the last check
	silent    map[string]time.Duration // how long each member has been unreachable
	stays     map[string]error         // the last logged reason why a dead member was not removed
}

func newDeadServerCleanup(sw *memberManager) *deadServerCleanup {
	return &deadServerCleanup{cfg: sw.cfg, transport: sw.transport, committed: sw.committed, members: sw.members, manager: sw,
		lastCheck: sw.cfg.Clock.Monotonic(), silent: map[string]time.Duration{}, stays: map[string]error{}}
}

// round removes at most one dead member. Any other must wait for the next round, which sees the new membership.
func (w *deadServerCleanup) round(ctx context.Context) {
	prev := w.committed.at()
	now := w.cfg.Clock.Monotonic()
	members := w.members.all()
	w.count(now, members)
	for _, gone := range w.dead(members) {
		if err := w.checkRemovable(gone, members); err != nil {
			w.logKept(gone, err)
			continue
		}
		w.remove(ctx, gone, prev)
		return
	}
}

// count adds the time since the last check to every member that has not responded since. One step counts for at most two
// intervals, so that a leader that was itself paused for a day does not declare its members dead.
func (w *deadServerCleanup) count(now time.Duration, members []Member) {
	step := min(now-w.lastCheck, 2*w.cfg.DutyInterval)
	silent := map[string]time.Duration{}
	for _, m := range members {
		if m.ID == w.cfg.ID || m.Known && now-m.Contact >= w.lastCheck || w.transport.installs(raft.ServerID(m.ID)) {
			delete(w.stays, m.ID)
			continue
		}
		silent[m.ID] = w.silent[m.ID] + step
	}
	w.lastCheck, w.silent = now, silent // drops former members
}

func (w *deadServerCleanup) isDead(id string) bool {
	if IsReader(id) {
		return w.silent[id] >= w.cfg.ReaderDeadAfter
	}
	return w.cfg.DeadAfter > 0 && !w.cfg.isRemote(id) && w.silent[id] >= w.cfg.DeadAfter
}

// dead lists the dead members, longest unreachable first.
func (w *deadServerCleanup) dead(members []Member) []Member {
	var dead []Member
	for _, m := range members {
		if w.isDead(m.ID) {
			dead = append(dead, m)
		}
	}
	slices.SortFunc(dead, func(a, b Member) int {
		return cmp.Or(cmp.Compare(w.silent[b.ID], w.silent[a.ID]), cmp.Compare(a.ID, b.ID))
	})
	return dead
}

// checkRemovable returns the reason why gone cannot be removed, or nil. The minimum number of voters does not apply to a
// non-voter.
func (w *deadServerCleanup) checkRemovable(gone Member, members []Member) error {
	voters, dead, left, fit := 0, 0, 0, 0
	for _, m := range members {
		if !m.Voter {
			continue
		}
		voters++
		if w.isDead(m.ID) {
			dead++
		}
		if m.ID == gone.ID {
			continue
		}
		left++
		if w.members.fit(m) {
			fit++
		}
	}
	switch {
	case 2*dead >= voters:
		return fmt.Errorf("%d of %d: %w", dead, voters, errManyDead)
	case gone.Voter && left < w.cfg.MinQuorum:
		return fmt.Errorf("%d of %d: %w", left, w.cfg.MinQuorum, errFewLeft)
	case fit < left/2+1:
		return fmt.Errorf("%d of %d: %w", fit, left, errQuorumAtRisk)
	}
	return nil
}

// logKept logs why a dead member is not removed, once per reason.
func (w *deadServerCleanup) logKept(m Member, why error) {
	for _, reason := range []error{errManyDead, errFewLeft, errQuorumAtRisk} {
		if !errors.Is(why, reason) || w.stays[m.ID] == reason {
			continue
		}
		w.stays[m.ID] = reason
		w.cfg.Logger.Warn("a dead member cannot be removed automatically; start it, or join a new node", "member", m.ID, "voter", m.Voter,
			"silent", w.silent[m.ID], "reason", why)
	}
}

func (w *deadServerCleanup) remove(ctx context.Context, m Member, prev uint64) {
	silent := w.silent[m.ID]
	w.cfg.Logger.Warn("removing a dead member; join a new node if it needs a replacement", "member", m.ID, "voter", m.Voter,
		"address", m.Address, "silent", silent)
	if err := w.manager.removeAt(ctx, m.ID, prev); err != nil {
		if ctx.Err() == nil {
			w.cfg.Logger.Warn("removing a dead member failed, retrying; if this persists, run 'conclave operator diagnose'", "member", m.ID, "error", err)
		}
		return
	}
	w.cfg.Logger.Warn("removed a dead member; it must join again to come back", "member", m.ID, "voter", m.Voter, "silent", silent)
}
