package cluster

import (
	"sync/atomic"
	"time"
)

// standing says in what this node may take part. It may not while it lacks what it had promised (promise.go), has lost its
// data (regain.go), has a disk that hangs or is full, or has given up an office.
type standing struct {
	cfg      *Config
	life     *life
	disk     *disk
	marks    *marks
	space    *space
	arrivals *arrivals

	newest     newestTerm
	promised   atomic.Uint64             // see GiveUpTail; 0: nothing is owed
	regaining  atomic.Pointer[regaining] // nil: the node has its data
	fencedTerm atomic.Uint64
	fencedAt   atomic.Int64 // monotonic, of the last fence; 0: none
}

// muted tells whether the node must not speak as the leader of term.
func (st *standing) muted(term uint64) bool {
	return st.life.ctx.Err() != nil || st.disk.stalled() || st.fencedTerm.Load() == term && term != 0
}

// fence gives up the leadership of term: nothing more is sent in it, so the
// others elect another, and for transferStuck this node does not stand itself.
func (st *standing) fence(term uint64) {
	st.fencedTerm.Store(term)
	st.fencedAt.Store(int64(max(st.cfg.Clock.Monotonic(), 1)))
}

// abstains tells whether the node must not ask for votes. It still gives them.
func (st *standing) abstains() bool {
	at := st.fencedAt.Load()
	return st.life.ctx.Err() != nil || st.disk.stalled() || st.owes() || st.space.exhausted() ||
		at != 0 && st.cfg.Clock.Monotonic()-time.Duration(at) < transferStuck
}
