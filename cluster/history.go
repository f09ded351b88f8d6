package cluster

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/internal/consensus/lineage"
)

// Invariant: a node that learns of another history of its cluster takes nothing from it, and keeps its own data.
//
// Nodes that start from old disk images continue with a second history. Nodes compare their lineages to find that out:
//
//   - A leader's messages have its lineage until the receiver has accepted one. A receiver with another history halts.
//   - A node without a leader exchanges lineages with its voters. It serves nothing anyway, and logs the cause. A voter that leads
//     alone halts.
//
// A sole voter that has halted does not start again, because it would serve until the next contact (rollback.go).

// lineageMark begins an encoded lineage. No address begins with it, and no query of package core/inquiry.
var lineageMark = []byte("\x00lineage 1\x00")

func encodeLineage(l lineage.Lineage) []byte { return l.Append(bytes.Clone(lineageMark)) }

// decodeLineage returns false if p is not a valid lineage.
func decodeLineage(p []byte) (lineage.Lineage, bool) {
	encoded, marked := bytes.CutPrefix(p, lineageMark)
	if !marked {
		return lineage.Lineage{}, false
	}
	l, err := lineage.Decode(encoded)
	return l, err == nil
}

// lineageField returns the field of req that carries the lineage.
func lineageField(req *raft.AppendEntriesRequest) *[]byte {
	//lint:ignore SA1019 the library no longer reads it, so it is free
	return &req.Leader
}

// openingEntry returns the first entry of a term. It is empty, and has a nonce that tells it from the same term in another history.
// The nonce is stored as the id of a single chunk, because every release accepts that.
func openingEntry() raft.Log {
	const longest = 1 << 63 // all nonces have the same encoded length
	return raft.Log{Extensions: chunk{entry: longest | rand.Uint64(), of: 1}.encode()}
}

// historyGuard keeps the invariant above.
type historyGuard struct {
	cfg      *Config
	life     *lifecycle
	epochs   *epochs
	rollback *rollbackGuard

	compared sync.Map // raft.ServerID to the term, a uint64, in which that member has accepted this leader's lineage
}

// own returns this node's lineage. A fenced node has none, because it may have applied entries that were never committed.
func (g *historyGuard) own() lineage.Lineage {
	state, ok := g.cfg.Machine.(consensusState)
	if !ok {
		return lineage.Lineage{}
	}
	l := state.Lineage()
	if g.epochs.fenced() {
		return lineage.Lineage{}
	}
	return l
}

// fork returns an index at which the other node's history differs from this one's, or 0. A forced promotion forks the history on
// purpose, and has its own rules (epochs.go).
func (g *historyGuard) fork(other lineage.Lineage) uint64 {
	own := g.own()
	if branchOf(own.Term()) != branchOf(other.Term()) {
		return 0
	}
	return lineage.Fork(own, other)
}

// attach puts this leader's lineage into the field Leader of a message to id, if id may not have compared it yet. Raft reads that
// field only in messages of its own early versions. The caller passes the message's result to the returned function.
func (g *historyGuard) attach(id raft.ServerID, term uint64, leaderField *[]byte) (sent func(error)) {
	complete := false // an earlier lineage may end before the member's, and then proves nothing
	if compared, _ := g.compared.Load(id); compared != term {
		if own := g.own(); own.Term() != 0 {
			*leaderField, complete = encodeLineage(own), own.Term() == term
		}
	}
	return func(err error) {
		if err != nil {
			g.compared.Delete(id) // it may return with another disk
		} else if complete {
			g.compared.Store(id, term)
		}
	}
}

// checkLeader halts this node if rpc is from a leader with another history.
func (g *historyGuard) checkLeader(rpc raft.RPC) error {
	var leader, encoded []byte
	switch m := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		leader, encoded = m.ID, *lineageField(m)
	case *raft.InstallSnapshotRequest:
		leader, encoded = m.ID, m.Leader
	}
	other, ok := decodeLineage(encoded)
	if !ok {
		return nil
	}
	if index := g.fork(other); index > 0 {
		return g.rollback.haltForked("the leader "+string(leader), index)
	}
	return nil
}

// handleExchange responds to another node's lineage with this node's.
func (g *historyGuard) handleExchange(other lineage.Lineage) []byte {
	if index := g.fork(other); index > 0 && g.rollback.votesAlone() {
		_ = g.rollback.haltForked("another node", index) // the caller learns of it from the response
	}
	return encodeLineage(g.own())
}

// askVoters exchanges lineages with the voters while this node has no leader, until the node stops.
func (g *historyGuard) askVoters(members *membership) {
	logged := map[string]uint64{}
	g.cfg.everyInterval(g.life.ctx, func(ctx context.Context) {
		for _, m := range members.all() {
			if members.leadership.now().known() || g.own().Term() == 0 {
				return
			}
			if !m.Voter || m.ID == g.cfg.ID {
				continue
			}
			if index := g.exchange(ctx, m.Peer); index > 0 && logged[m.ID] != index {
				logged[m.ID] = index
				g.cfg.Logger.Error("this node has no leader, and does not serve: "+errForked.Error()+"; decide which to keep, "+
					"see docs/operations/node-images.md#a-disk-image-was-restored", "voter", m.ID, "since index", index)
			}
		}
	})
}

// exchange returns the index at which a voter's history differs, or 0 if it does not, or if the voter does not respond.
func (g *historyGuard) exchange(ctx context.Context, voter Peer) uint64 {
	ctx, cancel := context.WithTimeout(ctx, g.cfg.RPCTimeout)
	defer cancel()
	answer, err := g.cfg.Transport.Inquire(ctx, voter, encodeLineage(g.own()))
	if err != nil {
		return 0
	}
	other, ok := decodeLineage(answer)
	if !ok {
		return 0
	}
	return g.fork(other)
}

var errForked = fmt.Errorf("%w, as after the restore of a disk image, and this node keeps its data", ErrOtherHistory)

// haltForked halts this node, because the history of another one differs from index on. It returns the reason.
func (g *rollbackGuard) haltForked(other string, index uint64) error {
	difference := fmt.Sprintf("%s has other entries from index %d on", other, index)
	if g.votesAlone() {
		return g.haltRolledBack(difference, index)
	}
	err := fmt.Errorf("%s: %w", difference, errForked)
	g.life.halt(err)
	return err
}
