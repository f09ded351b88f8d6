package server

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/gossip"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/audit/sharelog"
	"github.com/conclave-secrets/conclave/server/certs"
)

// sealPollInterval is how often the seal configuration is checked.
const sealPollInterval = time.Second

// unsealCoordinator unseals this node automatically, through auto-unseal or its peers. It also loads new keys after a rekey, and tells the
// other nodes when this one is sealed or unsealed.
type unsealCoordinator struct {
	nodeID     string
	gate       *core.Gate
	keys       *keyKeeper
	shares     *shareIntake
	machine    *fsm.Machine
	node       *cluster.Node
	gossip     *gossip.Gossip
	pipeline   *core.Pipeline
	renewal    *certs.Renewal
	setServing func(bool) // sets the status of the gRPC health check
	logger     *slog.Logger
}

// unsealFromPeers lets peers unseal this node, if the key holders have allowed it, until ctx is done.
func (u *unsealCoordinator) unsealFromPeers(ctx context.Context) {
	u.keys.byPeers.get().Run(ctx, func() { u.reportAutomaticUnseal(ctx, "peer unseal") })
}

// tryAutoUnseal unseals a sealed node through an auto-unseal provider, and reports whether it did. On an unsealed node, it keeps the
// providers' copies of the root key up to date.
//
// It does not wait for a slow provider: a later call collects the result. So ctx must last until the member is closed.
func (u *unsealCoordinator) tryAutoUnseal(ctx context.Context) (opened bool) {
	return u.keys.byProviders.Look(ctx, unsealTarget{u})
}

// followKeyChanges keeps an unsealed node on the newest keys, even without requests, until ctx is done. A node that cannot adopt them is
// sealed, so that another node leads.
func (u *unsealCoordinator) followKeyChanges(ctx context.Context) {
	look := time.NewTicker(sealPollInterval)
	defer look.Stop()
	logged := "" // the last error that was logged
	for {
		if u.tryAutoUnseal(ctx) {
			u.reportAutomaticUnseal(ctx, "auto-unseal")
		}
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		err := u.pipeline.FollowSeal(ctx)
		if errors.Is(err, txn.ErrLeftBehind) {
			u.logger.Error("the node is sealed: unless it auto-unseals now, unseal it with the newest shares", "error", err)
			if err = u.keys.wipeKeys(); err == nil {
				u.announceSealed(ctx, true)
			}
		}
		if err == nil || ctx.Err() != nil {
			logged = ""
		} else if err.Error() != logged {
			logged = err.Error()
			u.logger.Warn("this node cannot switch to the newest keys, retrying; if this persists, restart the node and unseal it with the newest shares",
				"error", err)
		}
	}
}

// reportAutomaticUnseal audits that auto-unseal or a peer has unsealed the node, and tells the other nodes.
func (u *unsealCoordinator) reportAutomaticUnseal(ctx context.Context, how string) {
	u.shares.record(ctx, sharelog.Entry{Action: auditevent.SealOpen, Detail: how})
	u.announceUnsealed(ctx)
}

// announceUnsealed tells the other nodes that this one is unsealed, and starts the work that needs its keys.
func (u *unsealCoordinator) announceUnsealed(ctx context.Context) {
	u.keys.byPeers.get().Wake()
	u.announceSealed(ctx, false)
	u.renewal.LookNow()
}

// announceSealed reports the seal status to health checks and the other nodes.
func (u *unsealCoordinator) announceSealed(ctx context.Context, sealed bool) {
	u.setServing(!sealed)
	u.logger.Info("seal changed", "node", u.nodeID, "sealed", sealed)
	if barrier, err := u.gate.Barrier(); err == nil && barrier.MemoryWarning() != "" {
		u.logger.Warn("this node's keys are not fully protected in memory; let it lock memory (systemd's LimitMEMLOCK, or 'ulimit -l'), and restart it",
			"why", barrier.MemoryWarning())
	}
	if err := u.gossip.UpdateMeta(ctx, func(meta *gossip.Meta) { meta.Unsealed = !sealed }); err != nil {
		u.logger.Warn("the other nodes were not notified of the new seal status; if this recurs, check the network between the gossip addresses", "error", err)
	}
}
