package cluster

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// saveFenced lets Config.SaveFenced keep the writes that a promotion has lost. Nothing else may apply entries meanwhile.
func (e *epochs) saveFenced() error {
	if e.cfg.SaveFenced == nil || !e.fenced() {
		return nil
	}
	if err := applyWholeLog(e.cfg.Machine, e.cfg.Log); err != nil {
		return fmt.Errorf("applying the log of a fenced node: %w", err)
	}
	if p := e.promotion.Load(); !e.cfg.isRemote(p.Member) && e.cfg.Machine.Time() <= p.Replicated {
		return nil // it is another standby, and has nothing that the promoted one lacks
	}
	return e.cfg.SaveFenced()
}

// saveAtStart is saveFenced for a node of the old site that starts fenced. If it was removed, no snapshot will ever arrive.
func (n *Node) saveAtStart() {
	if !n.Fenced() || !n.cfg.isRemote(n.LastPromotion().Member) {
		return
	}
	if err := n.epochs.saveFenced(); err != nil {
		n.cfg.Logger.Error("this node is fenced, and could not save its data; restart it when the cause is gone", "error", err)
	}
	index, _ := n.cfg.Machine.Applied()
	n.applyWait.advance(index)
}

// applyWholeLog applies the entries that may have been acknowledged. After a restart without a leader, a node does not know which were.
func applyWholeLog(m Machine, log raft.LogStore) error {
	index, term := m.Applied()
	last, err := log.LastIndex()
	if err != nil || last <= index {
		return err
	}
	var next raft.Log
	if err := log.GetLog(index+1, &next); errors.Is(err, raft.ErrLogNotFound) || err == nil && next.Term < term {
		return nil // the state is from a snapshot, which this log does not continue
	}
	return replay(m, log, last)
}
