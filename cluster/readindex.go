package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/fsm"
)

// reads confirms linearizable reads. Concurrent reads share one confirmation round.
type reads struct {
	cfg         *Config
	life        *lifecycle
	raft        *raftHandle
	transport   *trackedTransport
	applyWait   *applyWait
	leadership  *leadership
	space       *diskSpace
	eligibility *eligibility
	clusterTime *clusterClock
	proposer    *proposer

	rounds *rounds
	probes sync.Map // raft.ServerID to chan struct{}: a semaphore per voter
}

// ReadIndex returns an index that covers every write acknowledged before the call, and waits until this node has applied it. A
// local read after that is linearizable. It needs a quorum of voters. Concurrent calls share one round of messages, on the leader
// and on followers.
func (n *Node) ReadIndex(ctx context.Context) (uint64, error) {
	return n.reads.readIndex(ctx)
}

func (rs *reads) readIndex(ctx context.Context) (uint64, error) {
	r, err := rs.confirm(ctx)
	if err != nil {
		return 0, err
	}
	if err := rs.catchUp(ctx, r.index); err != nil {
		return 0, err
	}
	r.applied.Do(rs.clusterTime.noteTime)
	return r.index, nil
}

// StartRead is ReadIndex in two steps, so that the caller can work while the quorum responds. A view at index is linearizable only
// if confirmed returns true; otherwise the caller must discard what it has read.
//
// confirmed is nil unless this node is the leader and has heard from a quorum so recently that no election timeout can have
// passed. So the index is almost always current.
func (n *Node) StartRead() (index uint64, confirmed func(context.Context) bool) {
	rs := n.reads
	o := rs.leadership.now().term
	if o == nil || rs.timeLags(o) || !rs.heardFromQuorum(o) {
		return 0, nil
	}
	index = rs.raft.CommitIndex()
	r := rs.rounds.join()
	return index, func(ctx context.Context) bool {
		select {
		case <-r.done:
			return r.err == nil && rs.leadership.now().term == o // so the round has confirmed the term in which index was read
		case <-ctx.Done():
		case <-rs.life.stop:
		}
		return false
	}
}

// heardFromQuorum reports whether a quorum has accepted this leader within half of an election timeout.
func (rs *reads) heardFromQuorum(o *leaderTerm) bool {
	others, need, _ := rs.raft.otherVoters()
	for _, s := range others {
		if _, ago, ok := rs.transport.progress(s.ID, o.number); ok && ago < rs.cfg.HeartbeatTimeout/2 {
			need--
		}
	}
	return need <= 1
}

// WaitApplied blocks until this node has applied index. Raft alone would tell a follower the commit index up to CommitTimeout
// late, so it starts a read round, which delivers it at once.
func (n *Node) WaitApplied(ctx context.Context, index uint64) error {
	return n.reads.waitApplied(ctx, index)
}

func (rs *reads) waitApplied(ctx context.Context, index uint64) error {
	for pause := firstProbeDelay; rs.applyWait.at() < index && rs.leadership.now().term == nil && ctx.Err() == nil; pause *= 2 {
		rs.rounds.join()
		soon, cancel := context.WithTimeout(ctx, pause)
		err := rs.applyWait.wait(soon, rs.life.stop, index)
		cancel()
		if err == nil || errors.Is(err, ErrClosed) {
			return err
		}
	}
	return rs.applyWait.wait(ctx, rs.life.stop, index)
}

// firstProbeDelay is how long a follower waits for an index after a read round before it starts another. An entry may be
// committed before this node has received it.
const firstProbeDelay = 4 * time.Millisecond

// confirm returns a round that the leader has confirmed. It retries until ctx ends, which is always safe.
func (rs *reads) confirm(ctx context.Context) (*round, error) {
	for {
		l, err := rs.leadership.wait(ctx, rs.life.stop)
		if err != nil {
			return nil, fmt.Errorf("confirming a read: %w: %w", ErrNoLeader, err)
		}
		r := rs.rounds.join()
		select {
		case <-r.done:
			if r.err == nil {
				return r, nil
			}
		case <-ctx.Done():
			return nil, fmt.Errorf("confirming a read: %w", context.Cause(ctx))
		case <-rs.life.stop:
			return nil, fmt.Errorf("confirming a read: %w", ErrClosed)
		}
		rs.leadership.pause(ctx, l, retryPause)
	}
}

// HandleReadIndex implements Handler. It confirms this node's leadership for a follower, which then waits for the index itself.
func (h handler) HandleReadIndex(ctx context.Context, from string, newest uint64) (uint64, error) {
	n := h.n
	o := n.leadership.now().term
	if o == nil {
		return 0, ErrNotLeader
	}
	if index, ok := n.reads.attestedIndex(o, from, newest); ok {
		return index, nil
	}
	r := n.reads.rounds.join()
	select {
	case <-r.done:
		return r.index, r.err
	case <-ctx.Done():
		return 0, fmt.Errorf("confirming a read: %w", context.Cause(ctx))
	}
}

// A round confirms all reads that joined it before it began.
type round struct {
	done  chan struct{}
	index uint64
	err   error
	// applied runs once for all reads of the round, when this node has applied index.
	applied sync.Once
}

// rounds collects the reads for the next round while one is in progress.
type rounds struct {
	wake chan struct{} // capacity 1
	mu   sync.Mutex
	next *round
}

func newRounds() *rounds { return &rounds{wake: make(chan struct{}, 1)} }

func (s *rounds) join() *round {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil {
		s.next = &round{done: make(chan struct{})}
		signal(s.wake)
	}
	return s.next
}

// begin closes the next round to new reads, because a later read may have to reflect writes that this round does not cover.
func (s *rounds) begin() *round {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.next
	s.next = nil
	return r
}

// readRounds is the single goroutine that runs rounds, one at a time.
func (rs *reads) readRounds() {
	for {
		select {
		case <-rs.rounds.wake:
		case <-rs.life.stop:
			if r := rs.rounds.begin(); r != nil {
				r.err = ErrClosed
				close(r.done)
			}
			return
		}
		gather()
		r := rs.rounds.begin() // join creates a round before it wakes this goroutine
		r.index, r.err = rs.readRound()
		close(r.done)
	}
}

func (rs *reads) readRound() (uint64, error) {
	l := rs.leadership.now()
	ctx, cancel := context.WithTimeout(l.ctx, rs.cfg.RPCTimeout)
	defer cancel()
	switch {
	case l.term != nil:
		rs.keepTime(ctx, l.term)
		return rs.confirmQuorum(ctx, l.term)
	case l.peer.ID != "":
		return rs.askLeader(ctx, l.peer)
	}
	return 0, ErrNotLeader
}

// askLeader gets a read index from the leader. A leader has committed all that this node had applied before, unless it has another
// history, and this node has not compared that yet (history.go).
func (rs *reads) askLeader(ctx context.Context, leader Peer) (uint64, error) {
	applied := rs.applyWait.at()
	index, err := rs.cfg.Transport.ReadIndex(ctx, rs.cfg.reach(leader), rs.eligibility.reportedTerm())
	if err == nil && index < applied {
		return 0, fmt.Errorf("the leader %s has committed index %d, and this node has applied %d", leader.ID, index, applied)
	}
	return index, err
}

// maxTimeLag is how stale the state machine's cluster time may be when a read is confirmed. Things that expire without a lease (a
// version with a TTL, a batch token) stay readable for at most that much longer.
const maxTimeLag = time.Second

// keepTime commits an empty entry to advance cluster time if nothing was written recently. The applied time stands still between
// entries, so reads would otherwise keep seeing expired data. A cluster without reads writes nothing. If the entry cannot be
// written (a full disk), reads still succeed: time stalls, and the next attempt follows after maxTimeLag.
func (rs *reads) keepTime(ctx context.Context, o *leaderTerm) {
	if !rs.timeLags(o) || !o.mayTick(rs.cfg.Clock.Monotonic()) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, rs.cfg.RPCTimeout/2)
	defer cancel()
	if _, err := rs.proposer.submit(ctx, &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpExpireLeases}}}); err != nil {
		o.tickFailed(rs.cfg.Clock.Monotonic())
		rs.cfg.Logger.Debug("advancing cluster time failed", "error", err)
	}
}

func (rs *reads) timeLags(o *leaderTerm) bool {
	return time.Duration(o.clock.Now()-rs.cfg.Machine.Time()) >= maxTimeLag
}

// confirmQuorum implements Raft's read index (Ongaro's thesis, 6.4) with the message numbers of trackedTransport. The order of
// the steps makes it safe. The commit index is read first. Only responses to messages sent after that count. They are checked
// against the term in which this node became leader, never against Raft's current term, which may already be another leader's.
func (rs *reads) confirmQuorum(ctx context.Context, o *leaderTerm) (uint64, error) {
	if rs.raft.State() != raft.Leader || rs.eligibility.newest.Load() > o.number {
		return 0, ErrNotLeader
	}
	index := rs.raft.CommitIndex()
	others, need, votes := rs.raft.otherVoters()
	if !votes {
		return 0, ErrNotLeader
	}
	if rs.transport.muted(o.number) {
		return 0, errMuted
	}
	if need <= 1 {
		return index, nil
	}
	ids := make([]raft.ServerID, len(others))
	for i, s := range others {
		ids[i] = s.ID
	}
	q := rs.transport.expect(&quorumWait{term: o.number, voters: ids, need: need})
	defer rs.transport.forget(q)
	rs.queryVoterTerms(ctx, q, others, index)
	select {
	case <-q.done:
		return index, nil
	case <-ctx.Done():
		return 0, fmt.Errorf("no quorum of voters responded: %w", errors.Join(ErrNotLeader, context.Cause(ctx)))
	}
}

// maxProbesInFlight limits the unanswered probes to one voter.
const maxProbesInFlight = 4

// toVoter runs ask, which waits for a response from the voter id. It skips a voter with too many unanswered probes, which is
// probably down; the others must form the quorum.
func (rs *reads) toVoter(id raft.ServerID, ask func()) {
	slots, _ := rs.probes.LoadOrStore(id, make(chan struct{}, maxProbesInFlight))
	select {
	case slots.(chan struct{}) <- struct{}{}:
	default:
		return
	}
	rs.life.spawn(func() {
		defer func() { <-slots.(chan struct{}) }()
		ask()
	})
}

// probe sends s an empty AppendEntries for term. It is like Raft's heartbeat, but includes the commit index, capped at the index
// up to which s's log is known to match ours in this term. A follower that waits to read at that index thus learns of the commit
// with this round, not with Raft's next message. Raft accepts a commit index without checking its log; that is sound here,
// because logs that match up to a committed index always will. The message is legitimate, since this node was the leader in term
// (see DESIGN.md). trackedTransport records the response.
func (rs *reads) probe(s raft.Server, term, committed uint64) {
	rs.toVoter(s.ID, func() {
		self := rs.transport.EncodePeer(raft.ServerID(rs.cfg.ID), rs.transport.LocalAddr())
		req := raft.AppendEntriesRequest{
			ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(rs.cfg.ID), Addr: self,
			Term: term,
		}
		if matched, _, ok := rs.transport.progress(s.ID, term); ok {
			req.LeaderCommitIndex = min(committed, matched)
		}
		var resp raft.AppendEntriesResponse
		if err := rs.transport.AppendEntries(s.ID, s.Address, &req, &resp); err != nil {
			rs.cfg.Logger.Debug("probe not answered", "peer", s.ID, "error", err)
		}
	})
}
