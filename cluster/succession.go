package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// A killed leader is noticed at once, because the kernel closes its connections and rejects new ones. A power loss, a partition
// or a hung process shows only as silence, which counts after HeartbeatTimeout. Either way, each voter that has lost the leader
// tells the other voters, along with the end of its own log. Once a quorum has lost the leader, the voter with the most
// up-to-date log starts an election without waiting for its timer, which fires randomly after one to three times
// HeartbeatTimeout. If anything goes wrong here, the timers take over.
//
// A quorum is required because this election skips pre-vote, like a leadership transfer, and so deposes the leader even if it is
// alive. The quorum check serves the same purpose as pre-vote.
//
// Safety does not depend on any of this. It only triggers an election, which follows Raft's usual voting rules.

// successionTimeout is how long voters wait for the remaining reports, once a quorum has lost the leader, before they compare
// logs.
const successionTimeout = 15 * time.Millisecond

// successionTurn is how long the next best candidate waits for a leader before it starts an election too. The best one may have
// died, or may not be the best after all, because another voter received an entry after sending its report.
const successionTurn = 100 * time.Millisecond

// A Departure is a voter's report to the other voters that it has lost the leader.
type Departure struct {
	//lint:ignore U1000 read by the codec
	_struct struct{} `codec:",toarray"`

	Voter     string // the sender
	Leader    string // the leader that it has lost
	Term      uint64 // that leader's term
	LastTerm  uint64 // term of the last entry in the voter's log
	LastIndex uint64 // index of that entry
	Unsealed  bool   // the voter is unsealed

	VoteTime time.Duration // see Status
}

// before reports whether a's voter is a better candidate than b's.
func (a Departure) before(b Departure) bool {
	return cmp.Or(b.compareLog(a), cmp.Compare(rank(a.Unsealed), rank(b.Unsealed)), cmp.Compare(a.Voter, b.Voter)) < 0
}

// compareLog returns a positive number if a's log is more up to date than b's. In that case a's voter would not vote for b's.
func (a Departure) compareLog(b Departure) int {
	return logPosition{a.LastTerm, a.LastIndex}.compare(logPosition{b.LastTerm, b.LastIndex})
}

// electable reports whether a's voter can win a majority, counting its own vote, judging by the reports in heard. A candidate
// without that chance would only depose the leader that is elected meanwhile, because a voter is slow to vote while it stores
// entries that it had missed.
func (a Departure) electable(heard map[string]departureReport, voters int) bool {
	votes := 0
	for _, other := range heard {
		if other.Voter == a.Voter || other.compareLog(a) <= 0 {
			votes++
		}
	}
	return votes > voters/2
}

func rank(preferred bool) int {
	if preferred {
		return 0
	}
	return 1
}

// departureReport is a voter's Departure and the time at which it was received.
type departureReport struct {
	Departure
	at time.Time
}

// succession collects the reports about the loss of one leader.
type succession struct {
	fresh time.Duration // maximum age of a report: voters that lost the leader an hour apart are not a quorum

	mu     sync.Mutex
	term   uint64                     // guarded by mu; the rest is about this term
	heard  map[string]departureReport // guarded by mu; by voter
	timing bool                       // guarded by mu; a decision is scheduled
}

// note adds a voter's report. It returns a copy of the recent reports for that term, and whether this call is the first to find a
// quorum of them.
func (s *succession) note(d Departure, quorum int) (heard map[string]departureReport, first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d.Term < s.term {
		return nil, false
	}
	maps.DeleteFunc(s.heard, func(_ string, t departureReport) bool { return time.Since(t.at) > s.fresh })
	if d.Term > s.term || len(s.heard) == 0 {
		s.term, s.heard, s.timing = d.Term, map[string]departureReport{}, false
	}
	s.heard[d.Voter] = departureReport{d, time.Now()}
	first = len(s.heard) >= quorum && !s.timing
	s.timing = s.timing || first
	return maps.Clone(s.heard), first
}

func (s *succession) of(term uint64) map[string]departureReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.term != term {
		return nil
	}
	return maps.Clone(s.heard)
}

// HandleDeparted implements Handler.
func (h handler) HandleDeparted(p Peer) {
	h.n.life.spawn(func() { h.n.elector.lost(p.ID, "its process has ended") })
}

// The elector detects the loss of the leader, notifies the voters, and starts an election when it is this node's turn.
type elector struct {
	cfg         *Config
	life        *lifecycle
	raft        *raftHandle
	eligibility *eligibility
	members     *membership
	heartbeats  *heartbeats

	succession succession
}

// watchLeaderSilence treats a leader that has been silent for HeartbeatTimeout as lost. That includes a follower that was itself
// too busy to hear it: the leader got no response either, and steps down if that is true of too many followers.
func (el *elector) watchLeaderSilence() {
	for el.life.ctx.Err() == nil {
		silent := el.heartbeats.silence()
		if silent >= el.cfg.HeartbeatTimeout {
			_, id := el.raft.LeaderWithID()
			el.life.spawn(func() { el.lost(string(id), "it is silent") })
			silent = 0
		}
		backoff.Sleep(el.life.ctx, el.cfg.HeartbeatTimeout-silent)
	}
}

// HandleDeparture implements Handler.
func (h handler) HandleDeparture(_ context.Context, from string, d Departure) error {
	if h.n.life.ctx.Err() != nil {
		return ErrClosed
	}
	if d.Voter != from {
		return fmt.Errorf("%s requested a change for %s: %w", from, d.Voter, ErrMandate)
	}
	if voters := h.n.raft.votersExcept(d.Leader); voters[d.Voter] {
		h.n.elector.consider(d)
	}
	return nil
}

// lost reports to the voters that this node has lost the leader. It does nothing if the leader has already changed.
func (el *elector) lost(leader, why string) {
	term := el.raft.CurrentTerm()
	_, id := el.raft.LeaderWithID()
	if leader != "" && string(id) == leader && el.raft.State() == raft.Candidate {
		el.forgetLeader()
		return
	}
	voters := el.raft.votersExcept(leader)
	if string(id) != leader || !voters[el.cfg.ID] || !el.mayCampaign() {
		return
	}
	if leader == "" && len(voters) == 1 { // a sole voter that has just started has no leader to wait for
		el.startElection()
		return
	}
	lastTerm, lastIndex := el.raft.logEnd()
	d := Departure{Voter: el.cfg.ID, Leader: leader, Term: term, LastTerm: lastTerm, LastIndex: lastIndex, Unsealed: el.cfg.Unsealed(),
		VoteTime: el.eligibility.disk.speed.voteTime()}
	if leader != "" {
		el.cfg.Logger.Info("lost the leader", "reason", why, "leader", leader, "term", term)
	}
	el.consider(d)
	ctx, cancel := context.WithTimeout(el.life.ctx, el.cfg.HeartbeatTimeout)
	defer cancel()
	var reported sync.WaitGroup
	for _, p := range el.members.peers() {
		if voters[p.ID] {
			reported.Go(func() {
				// A voter that misses this message decides without it, or leaves the election to the timers.
				_ = el.cfg.Transport.Departure(ctx, p, d)
			})
		}
	}
	reported.Wait()
}

// forgetLeader makes a candidate forget a leader that it has lost, because it grants no vote while it knows one (L21). A TimeoutNow
// message does that, and starts no new term on a node that is already a candidate.
func (el *elector) forgetLeader() {
	if _, size := el.raft.receiving.arrived(); size == 0 { // a node hears no heartbeats while it receives a snapshot
		el.startElection()
	}
}

// consider starts an election if the reports make this node the right candidate.
func (el *elector) consider(d Departure) {
	voters := el.raft.votersExcept(d.Leader)
	quorum := (len(voters)+1)/2 + 1 // the leader is a voter, too
	heard, first := el.succession.note(d, quorum)
	switch {
	case len(heard) < quorum:
	case len(heard) == len(voters):
		el.life.spawn(func() { el.campaignInTurn(d.Leader, d.Term) })
	case first:
		el.life.spawn(func() {
			backoff.Sleep(el.life.ctx, successionTimeout)
			el.campaignInTurn(d.Leader, d.Term)
		})
	}
}

// campaignInTurn starts an election when it is this node's turn, unless there is a leader by then.
func (el *elector) campaignInTurn(leader string, term uint64) {
	heard := el.succession.of(term)
	own, seen := heard[el.cfg.ID]
	if !seen {
		return
	}
	turn := uint64(0)
	for _, other := range heard {
		if other.before(own.Departure) {
			turn++
		}
	}
	el.awaitTurn(turn, el.voteTime(heard))
	// Each earlier candidate has started a new term.
	if el.replaced(leader, term) || el.raft.CurrentTerm() > term+turn || !el.mayCampaign() {
		return
	}
	own.LastTerm, own.LastIndex = el.raft.logEnd()
	if !own.electable(heard, len(el.raft.votersExcept(leader))+1) {
		return
	}
	el.startElection()
}

// replaced reports whether this node knows a later leader than the lost one. That may have restarted and won a later term, and then
// must not be deposed.
func (el *elector) replaced(leader string, term uint64) bool {
	_, id := el.raft.LeaderWithID()
	return id != "" && (string(id) != leader || el.raft.CurrentTerm() > term)
}

// voteTime returns the slowest voter's vote time. The reports are newer than the last probes.
func (el *elector) voteTime(heard map[string]departureReport) time.Duration {
	slowest := el.members.voteTime()
	for _, report := range heard {
		slowest = max(slowest, report.VoteTime)
	}
	return min(slowest, el.cfg.DiskSlow)
}

// awaitTurn waits until the better candidates have had their turns. A turn lasts until the others would hear from its winner, with
// one write to spare. On slow disks that outlasts Raft's own timer, so this node starts no election until the best candidate's
// requests have had time to arrive.
func (el *elector) awaitTurn(turn uint64, voteTime time.Duration) {
	if turn > 0 {
		el.eligibility.deferCampaign(electionWrites * voteTime)
	}
	length := successionTurn + el.members.voterSlack() + (electionWrites+1)*voteTime
	backoff.Sleep(el.life.ctx, time.Duration(turn)*length)
}

// mayCampaign reports whether this node may start an election.
func (el *elector) mayCampaign() bool {
	return el.raft.State() == raft.Follower && !el.eligibility.abstains() && !el.eligibility.defersCampaign()
}

func (el *elector) startElection() {
	el.life.awaitFuture(func() {
		if err := el.campaign(); err != nil {
			el.cfg.Logger.Warn("starting an immediate election failed; one follows after the election timeout", "error", err)
		}
	})
}

// campaign makes Raft start an election at once. The only way to trigger that is a TimeoutNow message to this node.
func (el *elector) campaign() error {
	now := &raft.TimeoutNowRequest{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(el.cfg.ID)}
	return el.cfg.Transport.TimeoutNow(raft.ServerID(el.cfg.ID), el.cfg.Transport.LocalAddr(), now, &raft.TimeoutNowResponse{})
}
