package cluster

import (
	"context"
	"errors"
	"time"
)

// A leader that is sealed, or whose disk is full or slow, transfers leadership to a voter without that drawback. If there is none,
// it stays leader, which needs neither keys nor disk space. An unsealed leader never chooses a sealed voter, and a leader with space
// never a full one, so no two rules pass leadership back and forth.

const (
	// A leader's disk is slow if its syncs take at least slowSync, and slowerBy times as long as those of another voter.
	slowSync = 100 * time.Millisecond
	slowerBy = 4
)

// preferUnsealed transfers leadership from a sealed node.
func (sw *memberManager) preferUnsealed(ctx context.Context) {
	if sw.cfg.Unsealed() {
		return
	}
	sw.handOver(ctx, func(s Status) bool { return s.Unsealed }, func(target string) {
		sw.cfg.Logger.Info("the leader is sealed; transferring leadership", "target", target)
	})
}

// preferFreeDisk transfers leadership from a node with a full disk.
func (sw *memberManager) preferFreeDisk(ctx context.Context) {
	if !sw.space.full() {
		return
	}
	sw.handOver(ctx, func(s Status) bool { return !s.Full }, func(target string) {
		sw.cfg.Logger.Warn("the leader's disk is full; transferring leadership; free space on this disk", "target", target)
	})
}

// preferFastDisk transfers leadership from a node with a slow disk. Every commit waits for the leader's disk, but only for the
// fastest followers.
func (sw *memberManager) preferFastDisk(ctx context.Context) {
	own := sw.disk.speed.syncTime()
	if own < slowSync {
		return
	}
	faster := func(s Status) bool { return s.SyncTime > 0 && s.SyncTime*slowerBy <= own }
	sw.handOver(ctx, faster, func(target string) {
		sw.cfg.Logger.Warn("the leader's disk is much slower than another voter's; transferring leadership; check the storage of the data directory",
			"sync", own.Round(time.Millisecond), "target", target)
	})
}

// handOver transfers leadership to a voter that can lead, and for which better is true. It calls announce before each attempt.
func (sw *memberManager) handOver(ctx context.Context, better func(Status) bool, announce func(target string)) {
	for _, m := range sw.members.all() {
		s, err := sw.checkCanLead(ctx, m)
		if err != nil {
			continue
		}
		losesKeys := sw.cfg.Unsealed() && !s.Unsealed
		if losesKeys || !better(s) || !sw.members.connectedToQuorum(m.ID) {
			continue
		}
		announce(m.ID)
		err = sw.transferLeadership(ctx, m.ID)
		if err == nil || errors.Is(err, ErrTransferRunning) || ctx.Err() != nil {
			return
		}
		sw.cfg.Logger.Warn("transferring leadership to a more suitable voter failed; the leader retries", "target", m.ID, "error", err)
	}
}
