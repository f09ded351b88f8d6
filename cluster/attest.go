package cluster

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// A leader may serve a linearizable read only if no later leader has been elected. A new leader needs the votes of a quorum, and
// any two quorums share a voter. So it is enough that a quorum attests, at some moment after the read began, that none of them
// has voted in a later term.
//
// hashicorp/raft would answer that on its main loop, which waits for each fsync. But a voter persists a new term before it votes
// in it, and that write goes through watchedStable, which raises newest first. So newest is never below the term of any vote that
// this node has sent, and can be reported at once, from memory.
//
// Example: n1 is the leader in term 4, and is partitioned from n3, which is a candidate in term 5. n2 writes "term 5" and votes
// for n3. n1 asks n2 for its newest term. If n2 says 4, it had not voted yet, so nothing was committed in term 5 when the read
// began. If it says 5, n1 rejects the read.
//
// A follower sends its own newest term with its read index request. With three voters, that follower and the leader already form
// a quorum.
//
// A node that has lost its data attests nothing, because it has forgotten how it voted.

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

// reportedTerm returns the newest term that this node attests to, or 0 if it cannot attest.
func (st *eligibility) reportedTerm() uint64 {
	if st.rejoining.Load() != nil {
		return 0
	}
	return st.newest.Load()
}

// HandleNewestTerm implements Handler.
func (h handler) HandleNewestTerm(context.Context) (uint64, error) {
	if h.n.life.ctx.Err() != nil {
		return 0, ErrClosed
	}
	newest := h.n.eligibility.reportedTerm()
	if newest == 0 {
		return 0, errRejoining
	}
	return newest, nil
}

// termQueryRetry is how long a leader waits for the first voters before it queries the others too.
const termQueryRetry = 5 * time.Millisecond

// queryVoterTerms asks just enough voters for a quorum for their newest term, starting with those that responded most recently.
// After termQueryRetry it asks all.
func (rs *reads) queryVoterTerms(ctx context.Context, q *quorumWait, others []raft.Server, committed uint64) {
	if rs.cfg.Machine.FeatureLevel() < levels.Vouch {
		for _, s := range others {
			rs.probe(s, q.term, committed)
		}
		return
	}
	rs.transport.freshest(others)
	for _, s := range others[:q.need-1] {
		rs.queryVoterTerm(ctx, s)
	}
	if q.need > len(others) {
		return
	}
	soon := time.NewTimer(termQueryRetry)
	defer soon.Stop()
	select {
	case <-q.done:
	case <-ctx.Done():
	case <-soon.C:
		for _, s := range others[q.need-1:] {
			rs.queryVoterTerm(ctx, s)
		}
	}
}

// queryVoterTerm asks s for its newest term, and records the response in the transport.
func (rs *reads) queryVoterTerm(ctx context.Context, s raft.Server) {
	rs.toVoter(s.ID, func() {
		number := rs.transport.numbers.Add(1)
		newest, err := rs.cfg.Transport.NewestTerm(ctx, Peer{string(s.ID), string(rs.transport.at(s.ID, s.Address))})
		if err != nil {
			rs.cfg.Logger.Debug("a voter did not report its newest term", "peer", s.ID, "error", err)
			return
		}
		rs.transport.noteTerm(s.ID, newest, number)
	})
}

// attestedIndex returns a read index without a further round trip, if this node and the follower from form a quorum. newest is
// the term that the follower attested after its reads began.
func (rs *reads) attestedIndex(o *leaderTerm, from string, newest uint64) (index uint64, ok bool) {
	if newest == 0 || newest > o.number || rs.timeLags(o) {
		return 0, false
	}
	index = rs.raft.CommitIndex()
	others, need, votes := rs.raft.otherVoters()
	at := slices.IndexFunc(others, func(s raft.Server) bool { return string(s.ID) == from })
	if !votes || need != 2 || at < 0 || rs.transport.muted(o.number) || rs.eligibility.newest.Load() > o.number {
		return 0, false
	}
	if rs.transport.needsCommitIndex(others[at].ID, o.number, index) {
		rs.probe(others[at], o.number, index)
	}
	return index, true
}
