package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/fsm"
)

// handler implements Handler. Most of its methods are in the files of their topics.
type handler struct{ n *Node }

var _ Handler = handler{}

// HandleStatus implements Handler.
func (h handler) HandleStatus(context.Context) (Status, error) {
	if h.n.life.ctx.Err() != nil {
		return Status{}, ErrClosed
	}
	return h.n.Status(), nil
}

// Status returns what this node reports about itself to other nodes.
func (n *Node) Status() Status {
	arrived, size := n.receiving.arrived()
	lastTerm, last := uint64(0), n.raft.LastIndex()
	if !n.leadership.now().known() { // only a promotion needs the term, and Raft is slow to report it
		lastTerm, last = n.raft.logEnd()
	}
	return Status{
		ID: n.cfg.ID, Term: n.raft.CurrentTerm(), Applied: n.applyWait.at(), Last: last, LastTerm: lastTerm, Recovering: n.Recovering(),
		Unsealed: n.cfg.Unsealed(), Leader: n.IsLeader(), Version: n.cfg.Version,
		Level: n.cfg.FeatureLevel, Time: n.Now(), Wall: fsm.LogTime(n.cfg.Clock.Wall().UnixNano()), Name: n.cfg.Name, Full: n.space.full(),
		Arrived: uint64(arrived), Snapshot: uint64(size), GossipKeys: n.gossipKeys().Revision, Trust: n.cfg.Trust(),
		Zone: n.cfg.Zone, ReadOnly: n.cfg.ReadOnly != nil && n.cfg.ReadOnly(),
		Follows: n.leadership.now().peer.ID != "", Replicated: n.cfg.Machine.Time(), Promotion: n.LastPromotion(),
		Unreached: strings.Join(n.links.unreached(), " "), Uptime: time.Since(n.started),
		Stalled: n.disk.stalled(), SyncTime: n.disk.speed.syncTime(), VoteTime: n.disk.speed.voteTime(),
	}
}

// HandleStateHash implements Handler.
func (h handler) HandleStateHash(_ context.Context, index uint64) (HashAnswer, error) {
	return h.n.comparer.hashAt(index), nil
}

// HandleFetchEntry implements Handler. It serves only committed entries, because those are identical on every replica.
func (h handler) HandleFetchEntry(_ context.Context, index uint64) (RawEntry, error) {
	n := h.n
	if commit := n.raft.CommitIndex(); index > commit {
		return RawEntry{}, fmt.Errorf("entry %d, committed is %d: %w", index, commit, ErrEntryUnknown)
	}
	var l raft.Log
	if err := n.peek(index, &l); err != nil {
		return RawEntry{}, fmt.Errorf("entry %d: %w: %w", index, ErrEntryUnknown, err)
	}
	return RawEntry{Index: l.Index, Term: l.Term, Type: uint8(l.Type), Data: l.Data, Extensions: l.Extensions}, nil
}

// peek reads an entry for another node. A store that repairs or halts on corruption (storage/raftlog) must not do so because of
// another node's request.
func (n *Node) peek(index uint64, l *raft.Log) error {
	if s, ok := n.cfg.Log.(interface {
		Peek(index uint64, log *raft.Log) error
	}); ok {
		return s.Peek(index, l)
	}
	return n.cfg.Log.GetLog(index, l)
}

// FetchEntry asks each peer in turn for the committed log entry at index, to repair a corrupt local copy (L11). It needs no
// running node. The caller may use the entry only if it knows that the index is committed.
func FetchEntry(ctx context.Context, via Caller, peers []Peer, index uint64) (*raft.Log, error) {
	failed := fmt.Errorf("fetching entry %d: %w", index, ErrEntryUnknown)
	for _, p := range peers {
		e, err := via.FetchEntry(ctx, p, index)
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("from %s: %w", p.ID, err))
			continue
		}
		if e.Index != index {
			failed = errors.Join(failed, fmt.Errorf("from %s: it sent entry %d", p.ID, e.Index))
			continue
		}
		return &raft.Log{Index: e.Index, Term: e.Term, Type: raft.LogType(e.Type), Data: e.Data, Extensions: e.Extensions}, nil
	}
	return nil, failed
}
