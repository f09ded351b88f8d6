package testcluster

import (
	"context"
	"errors"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/fsm"
)

// What an attacker can do on a sealed member: read its log, and send arbitrary messages to the leader.

// Orders returns the raw commands in this node's newest applied entries, and the index of the last.
func (p *Process) Orders(entries uint64) (orders [][]byte, applied uint64, err error) {
	applied, _ = p.Machine.Applied()
	first, err := p.log.FirstIndex()
	if err != nil {
		return nil, 0, err
	}
	for i := max(first, applied-min(applied, entries)+1); i <= applied && first > 0; i++ {
		in, err := p.OrdersAt(i)
		if err != nil && !errors.Is(err, raft.ErrLogNotFound) { // it may have been compacted meanwhile
			return nil, 0, err
		}
		orders = append(orders, in...)
	}
	return orders, applied, nil
}

// OrdersAt returns the raw commands in one entry.
func (p *Process) OrdersAt(index uint64) ([][]byte, error) {
	var l raft.Log
	if err := p.log.GetLog(index, &l); err != nil || l.Type != raft.LogCommand || len(l.Extensions) > 0 { // the last is a chunk of a large entry
		return nil, err
	}
	e, err := fsm.DecodeEntry(l.Data)
	if err != nil {
		return nil, nil // not ours
	}
	return e.Batches, nil
}

// Order sends raw commands to the leader, which may be this node.
func (p *Process) Order(ctx context.Context, leader *Replica, orders [][]byte) ([]cluster.Reply, error) {
	return p.transport.Propose(ctx, leader.peer(), orders)
}

// signer returns the signer of p.
func (s *Sim) signer(p *Process) cluster.Signer {
	if s.options.Seams.Unsigned {
		return nil
	}
	return core.Signer{Gate: p.Gate, View: p.Machine.View}
}

// Ask requests a membership change from the leader without signing it.
func (p *Process) Ask(ctx context.Context, leader *Replica, c cluster.Change) error {
	answer, err := p.transport.Change(ctx, leader.peer(), c)
	return errors.Join(err, answer.Err())
}

// Depart tells another node that a voter has lost its leader.
func (p *Process) Depart(ctx context.Context, to *Replica, d cluster.Departure) error {
	return p.transport.Departure(ctx, to.peer(), d)
}
