package cluster

import (
	"context"
	"fmt"

	"github.com/conclave-secrets/conclave/fsm"
)

// This package carries the encrypted queries and responses of package core/inquiry, and cannot read them. Nodes also exchange
// their lineages with this call (history.go).

// HandleInquiry implements Handler.
func (h handler) HandleInquiry(ctx context.Context, question []byte) ([]byte, error) {
	if other, ok := decodeLineage(question); ok {
		return h.n.history.handleExchange(other), nil
	}
	if h.n.cfg.Answer == nil {
		return nil, fmt.Errorf("this node does not serve peer queries: %w", fsm.ErrNotDone)
	}
	return h.n.cfg.Answer(ctx, question)
}

// Inquire sends a query to a member.
func (n *Node) Inquire(ctx context.Context, to string, question []byte) ([]byte, error) {
	m, ok := n.members.member(to)
	if !ok {
		return nil, fmt.Errorf("asking %s: %w", to, ErrUnknownMember)
	}
	if err := n.prober.recheck(ctx, m); err != nil {
		return nil, err
	}
	return n.cfg.Transport.Inquire(ctx, m.Peer, question)
}
