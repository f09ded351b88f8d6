package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// Rumours is the part of gossip that notifies a removed node of its removal. There is no other channel, because members neither
// accept its connections nor connect to it. gossip.Gossip implements it. It must be safe for concurrent use, and only Disown may
// block.
type Rumours interface {
	// Heard lists the ids of the nodes that are up, members or not.
	Heard() []string
	// Disown announces, as leader, that ids are not members. It replaces the previous announcement.
	Disown(ctx context.Context, ids []string) error
	// Disowned reports whether some node announces that this one is not a member.
	Disowned() bool
}

const (
	// removalNoticeDelay is how long a node without a leader must see a removal notice before it believes it. A leader that still
	// counted it as a member would reach it long before that.
	removalNoticeDelay = 5 * time.Second
	// removalLogInterval is how often a node that keeps running logs the notice.
	removalLogInterval = time.Minute
	// retractTimeout limits how long retracting the notices may delay the end of a leader term.
	retractTimeout = 50 * time.Millisecond
	// maxRemovalNotices limits the announced ids, because a node's gossip metadata has only 512 bytes.
	maxRemovalNotices = 4
)

// removalNotifier uses gossip to notify removed nodes, and to learn whether this node was removed.
type removalNotifier struct {
	cfg       *Config
	life      *lifecycle
	raft      *raftHandle
	committed *committedConfig
	members   *membership
}

// nonMembers returns the running nodes that are in neither the committed configuration nor a pending one.
func (oc *removalNotifier) nonMembers() []string {
	var ids []string
	for _, id := range oc.cfg.Rumours.Heard() {
		if _, member := oc.members.member(id); !member && !oc.committed.has(id) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids[:min(len(ids), maxRemovalNotices)]
}

// announceRemoved gossips the ids of non-members until ctx, the context of a leader term, ends. Only the leader does so, because
// any other node might not know of a new member yet.
func (oc *removalNotifier) announceRemoved(ctx context.Context) {
	var spread []string
	notify := func(ctx context.Context, ids []string) {
		if slices.Equal(ids, spread) {
			return
		}
		if err := oc.cfg.Rumours.Disown(ctx, ids); err != nil {
			oc.cfg.Logger.Debug("notifying removed nodes", "nodes", ids, "error", err)
			return
		}
		spread = ids
		if len(ids) > 0 {
			oc.cfg.Logger.Warn("nodes that are not members are contacting the cluster; stop them, or join them again", "nodes", ids)
		}
	}
	oc.cfg.everyInterval(ctx, func(ctx context.Context) { notify(ctx, oc.nonMembers()) })
	// The local metadata changes at once. Only the broadcast takes time, and the next term need not wait for it.
	soon, cancel := context.WithTimeout(oc.life.ctx, retractTimeout)
	defer cancel()
	notify(soon, nil)
}

// watchRemovalNotices detects through gossip that this node was removed. While members may run an earlier release, a freshly
// restarted node halts: it is sealed and serves no one, and its exit message explains why. Otherwise it only logs the notice,
// because anyone with the gossip key can forge one, and members tell a removed node directly (removed.go).
func (oc *removalNotifier) watchRemovalNotices() {
	var led bool // this node has known a leader since it started
	var heard, said time.Duration
	for oc.life.ctx.Err() == nil {
		backoff.Sleep(oc.life.ctx, oc.cfg.DutyInterval)
		_, leader := oc.raft.LeaderWithID()
		if leader != "" || !oc.cfg.Rumours.Disowned() {
			led, heard = led || leader != "", 0
			continue
		}
		now := max(oc.cfg.Clock.Monotonic(), 1)
		if heard == 0 {
			heard = now
		}
		switch {
		case now-heard < removalNoticeDelay:
		case !led && oc.cfg.Machine.FeatureLevel() < levels.Signed:
			oc.life.halt(ErrRemoved)
		case said == 0 || now-said >= removalLogInterval:
			said = now
			oc.cfg.Logger.Error("gossip reports that this node was removed from the cluster, and it has no leader; " +
				"confirm that with 'conclave operator members' on another node. To add it again, move its data directory aside and rejoin")
		}
	}
}
