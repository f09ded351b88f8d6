package cluster

import (
	"sync/atomic"
	"time"
)

// eligibility decides whether this node may vote, stand for election or act as leader. It may not while it lacks entries that it
// had acknowledged (lostentries.go), has lost its data (rejoin.go), has a stalled or full disk, has just fenced itself,
// or belongs to an epoch that has ended (epochs.go).
type eligibility struct {
	cfg       *Config
	life      *lifecycle
	disk      *disk
	applyWait *applyWait
	space     *diskSpace
	receiving *snapshotTracker
	epochs    *epochs

	newest     newestTerm
	promised   atomic.Uint64              // the index up to which lost entries must be recovered, or 0; see GiveUpTail
	rejoining  atomic.Pointer[rejoinWait] // nil: the node has its data
	fencedTerm atomic.Uint64
	fencedAt   atomic.Int64 // monotonic time of the last fence; 0: none
	deferredTo atomic.Int64 // monotonic time until which the node starts no election
}

// muted reports whether the node must not send messages as the leader of term.
func (st *eligibility) muted(term uint64) bool {
	return st.life.ctx.Err() != nil || st.disk.stalled() || st.epochs.fenced() || st.fencedTerm.Load() == term && term != 0
}

// fence gives up the leadership of term. The node sends nothing more in that term, so the others elect a new leader, and it does
// not stand for election for transferStuck.
func (st *eligibility) fence(term uint64) {
	st.fencedTerm.Store(term)
	st.fencedAt.Store(int64(max(st.cfg.Clock.Monotonic(), 1)))
}

// abstains reports whether the node must not request votes. It may still grant them.
func (st *eligibility) abstains() bool {
	at := st.fencedAt.Load()
	return st.life.ctx.Err() != nil || st.disk.stalled() || st.missesEntries() || st.space.exhausted() || st.epochs.fenced() ||
		at != 0 && st.cfg.Clock.Monotonic()-time.Duration(at) < transferStuck
}

// deferCampaign keeps the node from starting an election for d, while a better candidate has its turn (succession.go).
func (st *eligibility) deferCampaign(d time.Duration) {
	st.deferredTo.Store(int64(st.cfg.Clock.Monotonic() + d))
}

func (st *eligibility) defersCampaign() bool {
	return st.cfg.Clock.Monotonic() < time.Duration(st.deferredTo.Load())
}

// obstacle is Status.Obstacle for this node.
func (st *eligibility) obstacle() string {
	own := Status{Stalled: st.disk.stalled(), Full: st.space.full(), Recovering: st.missesEntries()}
	return own.Obstacle()
}
