package cluster

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster/entries"
)

var (
	errAbstains = errors.New("this node does not stand for election: it has just stepped down, its disk is stalled, " +
		"it has halted, or it has lost acknowledged log entries")
	errDefers      = errors.New("this node waits for the election of a better candidate")
	errMuted       = errors.New("this node does not act as leader: its disk is stalled, it is fenced, or it has halted")
	errDeposed     = errors.New("this node is no longer the leader in the message's term")
	errTransferRPC = errors.New("target did not answer TimeoutNow in time")
)

// trackedTransport is the transport that hashicorp/raft uses. It numbers every AppendEntries before sending it, and records which
// node accepted which number in which term (L2, L3). It disables the heartbeat fast path (L1) and pipelining (L7), puts a timeout
// on TimeoutNow (L6), and sends no AppendEntries while muted (L5). It caps a message's commit index at what that message verifies
// (L17), sends no entries of a later leader (L18), and limits a message's entries to bulkBytes (L19).
//
// Invariant: accepted[id] = {term, number} only if id responded with success, in that same term, to a message that was numbered
// before it was sent. termReports[id] = {newest, number} only if, at some moment after the number was assigned, id had not voted
// in any term after newest.
type trackedTransport struct {
	Transport
	log          *entries.Log
	clock        Clock
	links        *links
	rollback     *rollbackGuard
	history      *historyGuard
	awaitCommit  func(logPosition) error
	voters       func(except string) map[string]bool // of the latest configuration
	address      func(id string) (string, bool)
	muted        func(term uint64) bool
	abstain      func() bool
	defers       func() bool
	awaitsVotes  func(term uint64, after time.Duration) bool
	callTimeout  time.Duration
	durable      func(ctx context.Context, index uint64) error // see asyncwrite.go
	replicatesTo func(id raft.ServerID, term uint64) bool      // this node is the leader in term, and id is a member
	forgot       func(id raft.ServerID, had, has uint64)       // called if id had acknowledged entries up to had, but its log ends at has
	ctx          context.Context                               // the node's context
	numbers      atomic.Uint64
	inbox        chan raft.RPC // fed by filterRPCs

	mu          sync.Mutex
	accepted    map[raft.ServerID]acceptance
	termReports map[raft.ServerID]termReport // see attest.go
	waiting     []*quorumWait
	catchingUp  map[raft.ServerID]catchUp
	opened      uint64 // counts the snapshots opened for sending
}

// acceptance is the newest message that one node accepted.
type acceptance struct {
	term, number uint64
	matched      uint64 // highest index known to agree with the leader's log
	continued    uint64 // highest index after which an accepted message began
	commitSent   uint64 // highest index that the node knows to be committed
	at           time.Duration
	// behind is by how many entries the last message with a previous entry ended before the commit index when it was sent, which
	// was at fed.
	behind uint64
	fed    time.Duration
}

// termReport is the newest term that a node has reported, and the number of the last message or query that it responded to.
type termReport struct{ newest, number uint64 }

// quorumWait waits for need voters, including this node. Each must respond to a message numbered from or higher, and attest that
// it has not voted in any term after term. With accepting, it must instead accept a message of term.
type quorumWait struct {
	term, from uint64
	voters     []raft.ServerID
	need       int
	accepting  bool
	done       chan struct{}
}

var _ raft.WithPreVote = (*trackedTransport)(nil) // otherwise Raft would disable pre-vote, and only log that

func newTrackedTransport(ctx context.Context, cfg *Config, log *entries.Log, st *eligibility, lib *raftHandle, ls *links) *trackedTransport {
	return &trackedTransport{
		Transport: cfg.Transport, log: log, clock: cfg.Clock, links: ls, address: cfg.Addresses,
		awaitCommit: lib.awaitCommit, voters: lib.votersExcept, awaitsVotes: lib.awaitsVotes, callTimeout: cfg.RPCTimeout,
		muted: st.muted, abstain: st.abstains, defers: st.defersCampaign, durable: st.disk.durable, replicatesTo: lib.replicatesTo, ctx: ctx,
		accepted: map[raft.ServerID]acceptance{}, termReports: map[raft.ServerID]termReport{}, catchingUp: map[raft.ServerID]catchUp{},
	}
}

// SetHeartbeatHandler ignores Raft's heartbeat fast path, which would run appendEntries concurrently with the main loop and race
// with it (L1).
func (w *trackedTransport) SetHeartbeatHandler(func(raft.RPC)) {}

// Consumer returns the channel from which Raft receives incoming RPCs.
func (w *trackedTransport) Consumer() <-chan raft.RPC { return w.inbox }

// AppendEntriesPipeline disables pipelining, which can wedge a follower (L7) and was measured to gain nothing.
func (w *trackedTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (w *trackedTransport) at(id raft.ServerID, known raft.ServerAddress) raft.ServerAddress {
	if a, ok := w.address(string(id)); ok {
		return raft.ServerAddress(a)
	}
	return raft.ServerAddress(plainAddress(known))
}

func (w *trackedTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if w.muted(req.Term) {
		return w.failed(id, req, errMuted)
	}
	message, err := w.message(req)
	if err != nil {
		return err
	}
	if err := w.awaitDemotion(id, req); err != nil {
		return err
	}
	had, _, _ := w.progress(id, req.Term)
	number, sent := w.numbers.Add(1), w.clock.Monotonic()
	if err = w.rollback.checkMember(w.ctx, string(id)); err == nil {
		noteResult := w.history.attach(id, req.Term, lineageField(message))
		err = w.Transport.AppendEntries(id, w.at(id, to), message, resp)
		noteResult(err)
	}
	if err != nil {
		return w.failed(id, req, err)
	}
	w.noteTerm(id, resp.Term, number)
	if resp.Term == req.Term && resp.LastLog < had {
		w.forgot(id, had, resp.LastLog)
		return nil
	}
	if resp.Success && resp.Term == req.Term {
		w.accept(id, message, number)
		w.noteBacklog(id, req, sent)
	}
	if len(message.Entries) == 0 {
		return nil
	}
	return w.durable(w.ctx, endOf(message))
}

// failed returns the error of a message that did not reach id. Heartbeats have their own short backoff, and end the others' delay.
func (w *trackedTransport) failed(id raft.ServerID, req *raft.AppendEntriesRequest, err error) error {
	if isHeartbeat(req) {
		return err
	}
	return w.delayError(id, req.Term, err)
}

// noteTerm records the newest term that id reported in its response to the message with that number.
func (w *trackedTransport) noteTerm(id raft.ServerID, newest, number uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	said := w.termReports[id]
	w.termReports[id] = termReport{max(said.newest, newest), max(said.number, number)}
	w.completeWaits()
}

// beyond reports whether id has responded with a term later than term.
func (w *trackedTransport) beyond(id raft.ServerID, term uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.termReports[id].newest > term
}

// message returns the request to send for req: a prefix of its entries, with their data loaded. It also removes the other entries
// from req, because Raft treats the entries in req as acknowledged afterwards, and then continues with the next one.
func (w *trackedTransport) message(req *raft.AppendEntriesRequest) (*raft.AppendEntriesRequest, error) {
	whole, err := w.log.Take(req.Entries)
	if err != nil {
		return nil, err
	}
	req.Entries = req.Entries[:len(whole)]
	// Raft keeps replicating for a moment after a new leader has started overwriting this node's log (L18). What it reads then may
	// mix entries of both logs.
	if n := len(whole); n > 0 && whole[n-1].Term > req.Term {
		return nil, errDeposed
	}
	message := *withSafeCommit(req)
	message.Entries = whole
	return &message, nil
}

// withSafeCommit caps req's commit index at the message's last entry, because only up to there is the receiver's log known to
// match the leader's. hashicorp/raft sends the full commit index, and the receiver would commit whatever it has, even leftover
// entries of another leader (L17). A message without a previous entry is left alone: it is a heartbeat, which has no commit
// index, or a probe, whose index is already capped.
func withSafeCommit(req *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	end := endOf(req)
	if req.LeaderCommitIndex <= end || end == 0 {
		return req
	}
	bounded := *req
	bounded.LeaderCommitIndex = end
	return &bounded
}

// endOf is the index up to which a node that accepts req has the same log as its sender.
func endOf(req *raft.AppendEntriesRequest) uint64 {
	if n := len(req.Entries); n > 0 {
		return req.Entries[n-1].Index
	}
	return req.PrevLogEntry
}

// accept records that id accepted req, which was numbered before it was sent.
func (w *trackedTransport) accept(id raft.ServerID, req *raft.AppendEntriesRequest, number uint64) {
	term, matched := req.Term, endOf(req)
	w.mu.Lock()
	defer w.mu.Unlock()
	a := w.accepted[id]
	switch {
	case term < a.term:
		return
	case term > a.term:
		a = acceptance{term: term}
	}
	a.number = max(a.number, number)
	a.matched, a.continued = max(a.matched, matched), max(a.continued, req.PrevLogEntry)
	a.commitSent = max(a.commitSent, req.LeaderCommitIndex)
	a.at = w.clock.Monotonic()
	w.accepted[id] = a
	w.noteMatched(id, matched)
	w.completeWaits()
}

// noteBacklog records which committed entries id lacked after req, if those that were committed meanwhile are not counted.
func (w *trackedTransport) noteBacklog(id raft.ServerID, req *raft.AppendEntriesRequest, sent time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if a, end := w.accepted[id], endOf(req); a.term == req.Term && end > 0 {
		a.behind, a.fed = req.LeaderCommitIndex-min(end, req.LeaderCommitIndex), sent
		w.accepted[id] = a
	}
}

// backlog returns id's lag without the entries of the last round trips, if it has accepted a message that is younger than maxAge.
// However fast a distant member is, it trails a busy leader by those.
func (w *trackedTransport) backlog(id raft.ServerID, lag uint64, maxAge time.Duration) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if a := w.accepted[id]; a.fed > 0 && w.clock.Monotonic()-a.fed < maxAge {
		return min(lag, a.behind)
	}
	return lag
}

// completeWaits completes the waits that have reached their quorum. The caller holds mu.
func (w *trackedTransport) completeWaits() {
	still := w.waiting[:0]
	for _, q := range w.waiting {
		if w.holds(q) {
			close(q.done)
		} else {
			still = append(still, q)
		}
	}
	w.waiting = still
}

// holds reports whether q has its quorum, counting this node as one. The caller holds mu.
func (w *trackedTransport) holds(q *quorumWait) bool {
	n := 1
	for _, v := range q.voters {
		a, said := w.accepted[v], w.termReports[v]
		if q.accepting && a.term == q.term && a.number >= q.from || !q.accepting && said.newest <= q.term && said.number >= q.from {
			n++
		}
	}
	return n >= q.need
}

// expect registers the wait q, which must need more than this node's own vote. Only messages sent from now on count. The caller
// must call forget.
func (w *trackedTransport) expect(q *quorumWait) *quorumWait {
	w.mu.Lock()
	defer w.mu.Unlock()
	q.from, q.done = w.numbers.Load()+1, make(chan struct{})
	w.waiting = append(w.waiting, q)
	return q
}

func (w *trackedTransport) forget(q *quorumWait) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, x := range w.waiting {
		if x == q {
			w.waiting = append(w.waiting[:i], w.waiting[i+1:]...)
			return
		}
	}
}

// resetProgress forgets what a node had accepted, because the node has lost its log.
func (w *trackedTransport) resetProgress(id raft.ServerID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.accepted, id)
}

// freshest sorts voters by their last response, most recent first.
func (w *trackedTransport) freshest(voters []raft.Server) {
	w.mu.Lock()
	defer w.mu.Unlock()
	slices.SortStableFunc(voters, func(a, b raft.Server) int { return cmp.Compare(w.termReports[b.ID].number, w.termReports[a.ID].number) })
}

// needsCommitIndex reports whether id has entries up to index that it does not yet know to be committed.
func (w *trackedTransport) needsCommitIndex(id raft.ServerID, term, index uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	a := w.accepted[id]
	return a.term == term && a.commitSent < min(index, a.matched)
}

// progress returns how far a node's log is known to match in term, and how long ago it last accepted a message.
func (w *trackedTransport) progress(id raft.ServerID, term uint64) (matched uint64, ago time.Duration, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	a, known := w.accepted[id]
	if !known || a.term != term {
		return 0, 0, false
	}
	return a.matched, w.clock.Monotonic() - a.at, true
}

// continuedAfter reports whether a node has accepted a message that began after a position in the log.
func (w *trackedTransport) continuedAfter(id raft.ServerID, at logPosition) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.accepted[id].term == at.term && w.accepted[id].continued >= at.index
}

// RequestVote repeats a request that has timed out, for as long as its election lasts. A voter's two writes may take longer than one
// call, and it then confirms its vote at once. Raft would only ask again in a new term, which needs the same writes.
func (w *trackedTransport) RequestVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	began := w.clock.Monotonic()
	for !w.abstain() {
		sent := w.clock.Monotonic()
		err := w.Transport.RequestVote(id, w.at(id, to), req, resp)
		timedOut := err != nil && w.clock.Monotonic()-sent >= w.callTimeout/2
		if !timedOut || !w.awaitsVotes(req.Term, w.clock.Monotonic()-began) {
			return err
		}
	}
	return errAbstains
}

func (w *trackedTransport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if w.abstain() {
		return errAbstains
	}
	if w.defers() {
		return errDefers
	}
	return w.Transport.RequestPreVote(id, w.at(id, to), req, resp)
}

func (w *trackedTransport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, req *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if w.muted(req.Term) {
		return errMuted
	}
	// This node was deposed while it measured the snapshot. The receiver would read the whole snapshot before rejecting it, and hear
	// no other leader meanwhile.
	if !w.replicatesTo(id, req.Term) {
		return errDeposed
	}
	w.beginCatchUp(id, req)
	err := w.rollback.checkMember(w.ctx, string(id))
	if err == nil {
		noteResult := w.history.attach(id, req.Term, &req.Leader)
		err = w.Transport.InstallSnapshot(id, w.at(id, to), req, resp, data)
		noteResult(err)
	}
	w.endCatchUp(id, err == nil && resp.Success)
	if err == nil {
		return nil
	}
	// The error may be held back for days, and an open snapshot keeps the state store from freeing space. Raft closes it again.
	if open, ok := data.(io.Closer); ok {
		err = errors.Join(err, open.Close())
	}
	return w.delayError(id, req.Term, err)
}

// TimeoutNow gives up after transferTimeout and the target's slack, because Raft rejects every write until this call returns and
// sets no deadline (L6). The abandoned call ends at the transport's own deadline; if the target still receives it, it merely holds an election.
func (w *trackedTransport) TimeoutNow(id raft.ServerID, to raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	type answer struct {
		resp raft.TimeoutNowResponse
		err  error
	}
	got := make(chan answer, 1)
	go func() {
		var a answer
		a.err = w.Transport.TimeoutNow(id, w.at(id, to), req, &a.resp)
		got <- a
	}()
	bound := time.NewTimer(transferTimeout + w.links.slack(string(id)))
	defer bound.Stop()
	select {
	case a := <-got:
		*resp = a.resp
		return a.err
	case <-bound.C:
		return errTransferRPC
	}
}
