package sim

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
)

const (
	rogueMemory = 200 // log entries that the attacker can replay
	rogueOrders = 40  // commands per attempt
)

// rogue seals a node and lets an attacker control it. The attacker sends the leader, which may be that node, both replayed and
// forged commands. None may take effect; the checks of secrets, tokens and leases would also detect one that did.
func (n *nemesis) rogue(rng *rand.Rand, hold func()) {
	r := n.sim.Nodes()[n.leaderOr(rng)]
	p := r.Process()
	if p == nil || p.Machine.FeatureLevel() < levels.Signed {
		return
	}
	if err := r.Seal(); err != nil {
		n.fail(err)
		return
	}
	old, known, err := p.Orders(rogueMemory)
	if err != nil {
		return // another fault has damaged its log or killed it
	}
	if len(old) > 0 {
		orders := make([][]byte, 0, rogueOrders)
		for range rogueOrders {
			order := old[rng.IntN(len(old))]
			if rng.IntN(3) > 0 {
				order = invented(rng, order)
			}
			orders = append(orders, order)
		}
		n.order(p, orders, known)
	}
	n.usurp(p, rng)
	hold()
	n.unseal(r)
}

// usurp has p request a membership change that needs an operator.
func (n *nemesis) usurp(p *testcluster.Process, rng *rand.Rand) {
	leader := n.sim.Leader()
	if leader == nil {
		return
	}
	c := cluster.Change{Kind: cluster.ChangeRemove, ID: n.sim.Nodes()[rng.IntN(len(n.sim.Nodes()))].ID}
	if rng.IntN(2) == 0 {
		c.Kind = cluster.ChangeLeader
	}
	ctx, cancel := context.WithTimeout(context.Background(), n.options.slow(time.Second))
	defer cancel()
	if err := p.Ask(ctx, leader, c); err == nil {
		n.fail(fmt.Errorf("a sealed member had the cluster changed: %+v", c))
	}
}

// order sends commands and checks the state machine's result for each.
func (n *nemesis) order(p *testcluster.Process, orders [][]byte, known uint64) {
	leader := n.sim.Leader()
	if leader == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), n.options.slow(time.Second))
	defer cancel()
	replies, err := p.Order(ctx, leader, orders)
	if err != nil {
		return // lost on the way
	}
	var batches []*fsm.Batch
	for _, order := range orders {
		in, err := fsm.OpenOrder(order)
		if err != nil {
			return
		}
		for _, raw := range in.Batches {
			b, err := fsm.DecodeBatch(raw)
			if err != nil {
				return
			}
			batches = append(batches, b)
		}
	}
	for i, b := range batches[:min(len(batches), len(replies))] {
		switch reply := replies[i]; {
		case reply.Code != cluster.ReplyDone:
		case reply.Result.Code == fsm.Applied && reply.Result.Index > known && !harmless(b) && !resent(leader.Process(), reply.Result.Index, b, orders):
			n.fail(fmt.Errorf("a sealed member had something done, at index %d: %+v", reply.Result.Index, b.Operations))
		default:
			n.prove(1)
		}
	}
}

// resent reports whether the entry at index has b in a signed bundle that is none of the attacker's orders. A batch that crosses the
// first signing key is rejected, and its proposer signs it and sends it again. A replay of the rejected form then gets that result.
func resent(leader *testcluster.Process, index uint64, b *fsm.Batch, orders [][]byte) bool {
	if leader == nil {
		return false
	}
	has := func(all [][]byte, one []byte) bool {
		return slices.ContainsFunc(all, func(other []byte) bool { return bytes.Equal(other, one) })
	}
	entry, err := leader.OrdersAt(index)
	return err == nil && slices.ContainsFunc(entry, func(raw []byte) bool {
		in, err := fsm.OpenOrder(raw)
		return err == nil && len(in.Signature) > 0 && has(in.Batches, fsm.EncodeBatch(b)) && !has(orders, raw)
	})
}

// harmless reports whether b may succeed when replayed: opening an existing session changes nothing, and expiry may be triggered
// by any node.
func harmless(b *fsm.Batch) bool {
	return b.Upkeep() || len(b.Operations) == 1 && b.Operations[0].Kind == fsm.OpOpenSession
}

// invented forges a command from a real one.
func invented(rng *rand.Rand, like []byte) []byte {
	b := &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpOpenSession}}}
	if in, err := fsm.OpenOrder(like); err == nil && len(in.Batches) > 0 {
		if was, err := fsm.DecodeBatch(in.Batches[rng.IntN(len(in.Batches))]); err == nil {
			b = was
		}
	}
	// Use a sequence number that the session has not reached, or its cached result would look like success.
	c := &fsm.Batch{Session: b.Session, Sequence: b.Sequence + 5000 + rng.Uint64N(5000), Answered: b.Answered}
	for _, op := range b.Operations {
		if len(op.Key) == 0 {
			continue
		}
		switch rng.IntN(4) {
		case 0: // replay without the guards
		case 1:
			op = fsm.Operation{Kind: fsm.OpDeleteRecord, Key: op.Key}
		case 2:
			op = fsm.Operation{Kind: fsm.OpRevokePrefix, Key: op.Key[:1]}
		case 3:
			op = fsm.Operation{Kind: fsm.OpPurgePrefix, Key: op.Key[:1]}
		}
		c.Operations = append(c.Operations, op)
	}
	if len(c.Operations) == 0 {
		c.Operations = []fsm.Operation{{Kind: fsm.OpOpenSession}}
	}
	return fsm.EncodeBatch(c)
}
