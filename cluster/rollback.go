package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	"github.com/conclave-secrets/conclave/storage/raftlog"
)

// Invariant: within an epoch, no message makes a node undo an entry that it has applied.
//
// Raft ensures that only if every leader has all committed entries, and a sole voter from an old disk image elects itself without
// them. So a node that starts as the sole voter sends nothing to a member before it has seen that member's applied index. If that is
// beyond the log with which it started, it halts, and does not start again. A follower checks too, because its leader may run an
// earlier release, or have been restarted twice without contact.

var (
	errRolledBack = fmt.Errorf("%w: this node's data is older than another member's, as after the restore of a disk image, "+
		"so it must not lead", ErrOtherHistory)
	// errForeignSnapshot is for a snapshot that is older than this node's state, but ends with an entry that this node never had.
	errForeignSnapshot = errors.New("the snapshot is older than this node's data, and is of another history")
	// errKnownSnapshot is for a late snapshot whose entries this node has. The leader is told that it was installed.
	errKnownSnapshot = errors.New("this node already has all that the snapshot contains")
)

// keyRolledBack is the stable store's key for an index that a member had applied and this node lacked. Absent or 0: none.
var keyRolledBack = []byte("conclave/rolled-back")

// CheckNotRolledBack fails if an earlier process has found that its data is from an old disk image. Each start adds entries to the
// log, and so a later one might not notice.
func CheckNotRolledBack(stable raft.StableStore) error {
	index, err := stable.GetUint64(keyRolledBack)
	if err != nil && !errors.Is(err, raftlog.ErrKeyNotFound) {
		return fmt.Errorf("reading the record of a rollback: %w", err)
	}
	if index > 0 {
		return errRolledBack
	}
	return nil
}

// rollbackGuard keeps the invariant above.
type rollbackGuard struct {
	cfg       *Config
	life      *lifecycle
	raft      *raftHandle
	applyWait *applyWait

	start     logPosition // the term and the last index with which this node started
	unchecked sync.Map    // member id to Peer: those that a sole voter has not heard from yet
}

// begin records how the node has started. It must run before raft.started is closed.
func (g *rollbackGuard) begin() {
	g.start = logPosition{g.raft.CurrentTerm(), g.raft.LastIndex()}
	members := g.raft.GetConfiguration().Configuration()
	for _, s := range members.Servers {
		if id := string(s.ID); soleVoter(members, g.cfg.ID) && id != g.cfg.ID && !IsReader(id) {
			g.unchecked.Store(id, Peer{id, plainAddress(s.Address)})
		}
	}
}

// checkMember returns nil if this leader may send to the member id.
func (g *rollbackGuard) checkMember(ctx context.Context, id string) error {
	peer, unchecked := g.unchecked.Load(id)
	if !unchecked {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, g.cfg.RPCTimeout)
	defer cancel()
	s, err := g.cfg.Transport.Status(ctx, g.cfg.reach(peer.(Peer)))
	if err != nil {
		return err
	}
	_, unchecked = g.unchecked.Load(id) // otherwise a concurrent check has passed, and the member has new entries
	sameHistory := epoch.Of(s.Applied) == epoch.Of(g.start.index) && branchOf(max(s.Term, s.Promotion.Term)) == branchOf(g.start.term)
	if unchecked && sameHistory && s.Applied > g.start.index {
		return g.haltRolledBack(fmt.Sprintf("member %s has applied index %d, and this node started at %d", id, s.Applied, g.start.index), s.Applied)
	}
	g.unchecked.Delete(id)
	return nil
}

// votesAlone reports whether this node is the sole voter.
func (g *rollbackGuard) votesAlone() bool {
	return soleVoter(g.raft.GetConfiguration().Configuration(), g.cfg.ID)
}

// haltRolledBack halts a sole voter, and keeps it from starting again. It returns the reason.
func (g *rollbackGuard) haltRolledBack(evidence string, index uint64) error {
	err := fmt.Errorf("%s: %w", evidence, errRolledBack)
	g.life.halt(errors.Join(err, g.cfg.Stable.SetUint64(keyRolledBack, index)))
	return err
}

// checkMembers runs before a leader serves, and checks the members that respond in time.
func (g *rollbackGuard) checkMembers(ctx context.Context) {
	var asked sync.WaitGroup
	for id := range g.unchecked.Range {
		asked.Go(func() { _ = g.checkMember(ctx, id.(string)) }) // one that fails stays unchecked
	}
	asked.Wait()
}

// checkEntries halts this node if a current leader's log contradicts its applied entries. Terms never decrease along a log, so it is
// enough to compare with the last applied entry.
func (g *rollbackGuard) checkEntries(rpc raft.RPC) error {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	index, term := g.cfg.Machine.Applied()
	if !ok || req.Term < max(term, g.raft.CurrentTerm()) {
		return nil
	}
	g.unchecked.Clear() // another leader sends entries to the members
	for _, e := range req.Entries {
		if branchOf(req.Term) == branchOf(term) && (e.Index <= index && e.Term > term || e.Index >= index && e.Term < term) {
			return g.haltForked("the leader "+string(req.ID), min(e.Index, index))
		}
	}
	return nil
}

// checkSnapshot keeps Raft from installing a snapshot that was overtaken by later messages (L25). Raft would go back to its state and
// its configuration. It must run on Raft's main goroutine, so that all earlier messages have been handled.
func (g *rollbackGuard) checkSnapshot(req *raft.InstallSnapshotRequest) error {
	term, last := g.raft.logEnd()
	configuration := raft.EncodeConfiguration(g.raft.GetConfiguration().Configuration())
	olderState := req.LastLogIndex < max(g.applyWait.at(), g.raft.CommitIndex())
	olderConfiguration := term == req.Term && last > req.LastLogIndex && !bytes.Equal(req.Configuration, configuration)
	switch {
	case !olderState && !olderConfiguration:
		return nil
	case req.LastLogIndex <= last && req.LastLogTerm <= term:
		return errKnownSnapshot
	}
	return errForeignSnapshot
}
