package server

import (
	"context"
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
)

// sealPollInterval is how often the seal configuration is checked.
const sealPollInterval = time.Second

// followSeal keeps an unsealed node on the newest keys, even without requests, until the member is closed. A node that cannot
// adopt them is sealed, so that another node leads.
func (n *Node) followSeal(m *member) {
	m.runUntilClosed(func(ctx context.Context) { n.checkSeal(ctx, m) })
}

func (n *Node) checkSeal(ctx context.Context, m *member) {
	select {
	case <-m.serving:
	case <-ctx.Done():
		return
	}
	look := time.NewTicker(sealPollInterval)
	defer look.Stop()
	logged := "" // the last error that was logged
	for {
		if m.opener.poll(ctx, m) {
			n.unsealedWithoutShares(ctx, m, "auto-unseal")
		}
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		err := m.services.Pipeline.FollowSeal(ctx)
		if errors.Is(err, txn.ErrLeftBehind) {
			m.logger.Error("the node is sealed: unless it auto-unseals now, unseal it with the newest shares", "error", err)
			if err = m.forgetKeys(); err == nil {
				n.announceSealed(ctx, m, true)
			}
		}
		if err == nil || ctx.Err() != nil {
			logged = ""
		} else if err.Error() != logged {
			logged = err.Error()
			m.logger.Warn("this node cannot switch to the newest keys, retrying; if this persists, restart the node and unseal it with the newest shares",
				"error", err)
		}
	}
}
