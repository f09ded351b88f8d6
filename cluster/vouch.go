package cluster

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/fsm"
)

// A leader may answer a read if nobody has been elected after it. A new leader needs the votes of a quorum, and
// any two quorums share a voter. So the leader needs the word of a quorum that, at some moment after the read
// began, each of them had voted in no later term.
//
// The library gives that word on its main loop, which waits for each fsync. But a voter writes a new term before
// it votes in it, and that write passes through watchedStable, which has raised newest before. So newest is never
// below the term of a vote that has left this node, and can be told at once, from memory.
//
// Example: n1 leads in term 4, and is cut off from n3, which stands in term 5. n2 writes "term 5" and votes for n3.
// n1 asks n2 for its newest term. If n2 says 4, then it had not voted yet, and nothing was committed in term 5 when
// the read began. If it says 5, n1 does not answer.
//
// A follower that reads gives its own word with the question. Of three voters, it and the leader are a quorum already.
//
// A node that has lost its data says nothing: it has forgotten how it voted.

// newestTerm is the newest term in which a node may have voted.
type newestTerm struct{ atomic.Uint64 }

func (t *newestTerm) raise(term uint64) {
	for {
		was := t.Load()
		if term <= was || t.CompareAndSwap(was, term) {
			return
		}
	}
}

// word is what this node tells of its votes; 0: nothing.
func (st *standing) word() uint64 {
	if st.regaining.Load() != nil {
		return 0
	}
	return st.newest.Load()
}

// HandleNewestTerm implements Handler.
func (h handler) HandleNewestTerm(context.Context) (uint64, error) {
	if h.n.life.ctx.Err() != nil {
		return 0, ErrClosed
	}
	newest := h.n.standing.word()
	if newest == 0 {
		return 0, errRegains
	}
	return newest, nil
}

// askAgain is after how long a leader asks the other voters, too, when the first did not answer.
const askAgain = 5 * time.Millisecond

// askVoters asks as many voters for their word as a quorum lacks, those first who answered last, and soon all.
func (rs *reads) askVoters(ctx context.Context, q *quorumWait, others []raft.Server, committed uint64) {
	if rs.cfg.Machine.FeatureLevel() < fsm.LevelVouch {
		for _, s := range others {
			rs.probe(s, q.term, committed)
		}
		return
	}
	rs.wire.freshest(others)
	for _, s := range others[:q.need-1] {
		rs.askVoter(ctx, s)
	}
	if q.need > len(others) {
		return
	}
	soon := time.NewTimer(askAgain)
	defer soon.Stop()
	select {
	case <-q.done:
	case <-ctx.Done():
	case <-soon.C:
		for _, s := range others[q.need-1:] {
			rs.askVoter(ctx, s)
		}
	}
}

// askVoter has the wire count the word of s.
func (rs *reads) askVoter(ctx context.Context, s raft.Server) {
	rs.toVoter(s.ID, func() {
		number := rs.wire.numbers.Add(1)
		newest, err := rs.cfg.Transport.NewestTerm(ctx, Peer{string(s.ID), string(rs.wire.at(s.ID, s.Address))})
		if err != nil {
			rs.cfg.Logger.Debug("a voter does not tell its newest term", "peer", s.ID, "error", err)
			return
		}
		rs.wire.hear(s.ID, newest, number)
	})
}

// vouchedBy returns an index to read at, if the word of the follower from, given after its reads began, and that
// of this node are those of a quorum.
func (rs *reads) vouchedBy(o *office, from string, newest uint64) (index uint64, ok bool) {
	if newest == 0 || newest > o.term || rs.timeLags(o) {
		return 0, false
	}
	index = rs.raft.CommitIndex()
	others, need, votes := rs.raft.otherVoters()
	at := slices.IndexFunc(others, func(s raft.Server) bool { return string(s.ID) == from })
	if !votes || need != 2 || at < 0 || rs.wire.muted(o.term) || rs.standing.newest.Load() > o.term {
		return 0, false
	}
	if rs.wire.untold(others[at].ID, o.term, index) {
		rs.probe(others[at], o.term, index)
	}
	return index, true
}
