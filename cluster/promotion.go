package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
)

// When the active site is lost, a standby continues with what it has. The running node plays the part of a leader of the next epoch
// towards its own Raft:
//
//  1. It stores the signed Promotion, and so accepts nothing more from the old site (epochs.go).
//  2. It commits its whole log. Entries that were never acknowledged may commit, because their outcome was unknown.
//  3. It installs an empty snapshot at the epoch's first index, in which it is the only voter. All other members stay members.
//  4. It elects itself. The autopilot promotes the other members of its site once they have its state.
//
// After a crash before step 3, the node is fenced, and the promotion can be repeated. After that, it finishes when the node starts.

var (
	// ErrHasLeader: a promotion was refused, because the cluster still works.
	ErrHasLeader = errors.New("the cluster has a leader, or a quorum of voters")
	// ErrNoStandby: a promotion was refused, because this node is no standby with data.
	ErrNoStandby = errors.New("this node is a read replica, has no data, or belongs to a cluster with one site")
)

// A BehindError refuses a promotion, because another member, of any site, has more of the log.
type BehindError struct{ Member string }

func (e *BehindError) Error() string { return "member " + e.Member + " has newer data than this node" }

// keyFork is the stable store's key for the applied index from which this node's own promotion continues.
var keyFork = []byte("conclave/fork")

// CheckPromotion returns why ForcePromotion would refuse, or nil.
func (n *Node) CheckPromotion(ctx context.Context) error {
	members := n.sites.lasting()
	if members == nil || IsReader(n.cfg.ID) || n.applyWait.at() == 0 || n.cfg.Fenced == nil {
		return ErrNoStandby
	}
	if n.epochs.contested() {
		return nil // only another promotion ends one of the two histories
	}
	others := askMembers(ctx, &n.cfg, slices.DeleteFunc(members, func(m Member) bool { return m.ID == n.cfg.ID }))
	for _, s := range others {
		n.epochs.learn(s.Promotion)
	}
	// Of two members with the same log, the first counts as the best, and that must be one of this site.
	slices.SortStableFunc(others, func(a, b Status) int { return rank(!n.cfg.isRemote(a.ID)) - rank(!n.cfg.isRemote(b.ID)) })
	own := n.Status()
	best, voters, responding := own, n.raft.votersExcept(""), 0
	for _, s := range append(others, own) {
		current := epoch.Of(s.Applied) >= n.epochs.current()
		if current && (s.Leader || s.Follows) {
			return ErrHasLeader
		}
		if current && voters[s.ID] && !s.Recovering {
			responding++
		}
		if s.newerThan(best) {
			best = s
		}
	}
	switch {
	case best.ID != own.ID: // then this node's list of voters may be outdated too
		return &BehindError{best.ID}
	case responding > len(voters)/2:
		return ErrHasLeader
	}
	return nil
}

// newerThan reports whether s has more of the history than other. The log decides, because a restarted node may not have applied its
// committed entries again. Earlier releases do not report LastTerm.
func (s Status) newerThan(other Status) bool {
	if s.LastTerm == 0 || other.LastTerm == 0 {
		return cmp.Or(cmp.Compare(s.Applied, other.Applied), cmp.Compare(s.Last, other.Last)) > 0
	}
	order := logPosition{s.LastTerm, s.Last}.compare(logPosition{other.LastTerm, other.Last})
	return order > 0 || order == 0 && SiteOf(s.ID) == SiteOf(other.ID) && s.Applied > other.Applied
}

// Replicated returns the time up to which this node has all writes. A fenced node has none of the new epoch, however long its own
// site kept writing.
func (n *Node) Replicated() fsm.LogTime {
	if n.Fenced() {
		return min(n.cfg.Machine.Time(), n.LastPromotion().At)
	}
	return n.cfg.Machine.Time()
}

// ForcePromotion makes this node the only voter, in a new epoch, and returns when it is the leader. Writes that it has not received
// are lost. sign signs with the cluster's key of that number, which proves to the other members that key holders decided this.
func (n *Node) ForcePromotion(ctx context.Context, sign func(key uint64, message []byte) ([]byte, error)) (Promotion, error) {
	if err := n.CheckPromotion(ctx); err != nil {
		return Promotion{}, err
	}
	p, err := n.beginEpoch(sign)
	if err != nil {
		return p, fmt.Errorf("forcing a promotion: %w", err)
	}
	n.elector.startElection()
	for l := n.leadership.now(); l.term == nil || l.term.number < p.Term; l = n.leadership.now() {
		n.leadership.pause(ctx, l, changePause)
		if ctx.Err() != nil {
			return p, fmt.Errorf("waiting for the election after a promotion: %w: %w", fsm.ErrUnknown, context.Cause(ctx))
		}
	}
	return p, nil
}

// beginEpoch does steps 1 to 3. No caller's context can interrupt it.
func (n *Node) beginEpoch(sign func(uint64, []byte) ([]byte, error)) (p Promotion, err error) {
	e, ctx := n.epochs, n.life.ctx
	e.gate.Lock()
	defer e.gate.Unlock()
	e.mu.Lock()
	defer e.mu.Unlock()
	next := e.current() + 1
	if next > epoch.Last {
		return p, fmt.Errorf("the cluster has reached its last epoch, %d", epoch.Last)
	}
	members := slices.SortedFunc(slices.Values(n.sites.lasting()), func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
	rank := slices.IndexFunc(members, func(m Member) bool { return m.ID == n.cfg.ID })
	if rank < 0 {
		return p, ErrRemoved
	}
	p = Promotion{Term: (next*branches + uint64(rank%branches)) * branchTerms, Member: n.cfg.ID,
		At: n.clusterTime.estimate(), Replicated: n.Replicated()}
	p.Key = max(n.cfg.Machine.TrustedKey(), 1) // after a crash, the entry that trusts the first key may not be applied yet
	if err := p.sign(sign); err != nil {
		return p, err
	}
	e.enter(p)
	if err := n.commitLog(ctx, p.Term); err != nil {
		return p, err
	}
	first := epoch.First(next)
	return p, e.send(ctx, &raft.InstallSnapshotRequest{RPCHeader: ownHeader, SnapshotVersion: raft.SnapshotVersionMax, Term: p.Term,
		LastLogIndex: first, LastLogTerm: p.Term, Configuration: e.membersWithVoter(n.cfg.ID), ConfigurationIndex: first})
}

// commitLog applies the whole log, makes the state durable, and records its index.
func (n *Node) commitLog(ctx context.Context, term uint64) error {
	if err := n.epochs.giveUpVote(); err != nil {
		return err
	}
	lastTerm, last := n.raft.logEnd()
	commit := &raft.AppendEntriesRequest{RPCHeader: ownHeader, Term: term, PrevLogEntry: last, PrevLogTerm: lastTerm, LeaderCommitIndex: last}
	if err := n.epochs.send(ctx, commit); err != nil {
		return err
	}
	for ; last > n.applyWait.at(); last-- {
		var l raft.Log
		if err := n.cfg.Log.GetLog(last, &l); err != nil {
			return fmt.Errorf("reading log entry %d: %w", last, err)
		}
		if reachesMachine(&l) {
			break
		}
	}
	if err := n.applyWait.wait(ctx, n.life.stop, last); err != nil {
		return err
	}
	if err := n.cfg.Machine.Flush(); err != nil {
		return err
	}
	return n.cfg.Stable.SetUint64(keyFork, n.applyWait.at())
}

// beginsEpoch reports whether m is the empty snapshot of this node's own promotion, and the state machine has yet to skip to it.
func (s *snapshots) beginsEpoch(m *raft.SnapshotMeta) bool {
	applied, _ := s.machine.Applied()
	if !isMarker(m) || applied == 0 || m.Index <= applied || m.Index != epoch.First(epoch.Of(m.Index)) {
		return false
	}
	fork, _ := s.stable.GetUint64(keyFork) // without it, the caller reports a lost state
	return fork == applied
}

// skipTo moves the state machine to the first index of an epoch.
func (a *applier) skipTo(m *raft.SnapshotMeta) error {
	first := fsm.LogEntry{Index: m.Index, Term: m.Term, Members: rosterMembers(m.Configuration), Exclusive: true}
	if _, err := a.apply([]fsm.LogEntry{first}); err != nil {
		return err
	}
	return a.machine.Flush()
}

// dropLog deletes the entries of earlier epochs, so that this node never sends them. Some may be in no later history.
func (a *applier) dropLog(applied uint64) error {
	last, err := a.log.LastIndex()
	if err != nil || epoch.Of(last) >= epoch.Of(applied) {
		return err
	}
	return clearLog(a.log)
}
