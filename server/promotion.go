package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// PromoteSite makes this standby's site the active one, after the active site was lost (cluster/promotion.go). It needs key shares
// even if the node is unsealed, and no token: the node cannot know which tokens were revoked in the writes that it has missed.
func (n *Node) PromoteSite(ctx context.Context, c core.Caller, r *conclavev1.PromoteSiteRequest) (*conclavev1.PromoteSiteResponse, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	if r.DryRun {
		if err := m.node.CheckPromotion(ctx); err != nil {
			refusal := m.explainPromotion(err)
			if fault.Explain(refusal, false).Reason == conclavev1.Reason_REASON_UNSAFE { // the CLI goes no further then
				m.recordRefusal(ctx, c, m.sitePath("promote"), refusal)
			}
			return nil, refusal
		}
		p := m.node.LastPromotion()
		next := promotionOf(cluster.Promotion{Member: m.id.NodeID, Replicated: m.node.Replicated()})
		next.Epoch = p.Epoch() + 1
		return &conclavev1.PromoteSiteResponse{Promotion: next}, nil
	}
	var p cluster.Promotion
	err = m.withShares(r.Shares, c.Address, func(keys *core.Gate) (err error) {
		// A caller that disconnects must not leave the node promoted and sealed.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), bootstrapTimeout)
		defer cancel()
		if p, err = m.node.ForcePromotion(ctx, core.Signer{Gate: keys, View: m.machine.View}.Sign); err != nil {
			return m.explainPromotion(err)
		}
		cfg, _, err := m.sealConfig()
		if err == nil {
			err = m.unsealWith(ctx, cfg, r.Shares, c.Address)
		}
		if err != nil {
			return afterPromotion("these shares do not unseal it: "+err.Error(), "unseal it with conclave operator unseal")
		}
		n.announceUnsealed(ctx, m)
		if err := m.services.Pipeline.RecordByKeyHolders(ctx, c, m.sitePath("promote"), nil); err != nil {
			return afterPromotion("its audit log has no record of that: "+err.Error(), "see conclave status")
		}
		return nil
	})
	if err != nil {
		m.recordRefusal(ctx, c, m.sitePath("promote"), err)
		return nil, err
	}
	return &conclavev1.PromoteSiteResponse{Promotion: promotionOf(p)}, nil
}

// sitePath returns the path in the audit log for an operation on this node's site.
func (m *member) sitePath(operation string) string {
	return "sys/sites/" + operation + "/" + cluster.SiteOf(m.id.NodeID)
}

// recordRefusal records a drill or promotion that has failed. A sealed node has no audit log, so it also goes to the node's log.
func (m *member) recordRefusal(ctx context.Context, c core.Caller, path string, refusal error) {
	err := m.services.Pipeline.RecordByKeyHolders(ctx, c, path, refusal)
	m.logger.Warn("a drill or promotion has failed; find out who requested it, if you did not",
		"operation", path, "from", c.Address, "error", refusal, "audited", err == nil)
}

// afterPromotion is the error of a step that follows a successful promotion.
func afterPromotion(problem, hint string) error {
	return &core.Error{Reason: conclavev1.Reason_REASON_INTERNAL, Outcome: conclavev1.Outcome_OUTCOME_UNKNOWN,
		Message: "this node was promoted, but " + problem, Hint: hint}
}

func promotionOf(p cluster.Promotion) *conclavev1.Promotion {
	return &conclavev1.Promotion{Epoch: p.Epoch(), Site: cluster.SiteOf(p.Member), NodeId: p.Member,
		PromotedAt: timestampOf(p.At), ReplicatedAt: timestampOf(p.Replicated)}
}

// explainPromotion words the refusal of a promotion for operators.
func (m *member) explainPromotion(err error) error {
	var behind *cluster.BehindError
	switch {
	case errors.Is(err, cluster.ErrHasLeader) && !m.members.isStandby(m.id.NodeID):
		return reject(conclavev1.Reason_REASON_UNSAFE, "this site is the active one already",
			"if its nodes are sealed, run 'conclave operator unseal --all'")
	case errors.Is(err, cluster.ErrHasLeader):
		return reject(conclavev1.Reason_REASON_UNSAFE, "the active site still responds, so a forced promotion would lose writes needlessly",
			"use 'conclave operator site switch'; if the active site must not continue, stop its nodes first")
	case errors.Is(err, cluster.ErrNoStandby):
		return reject(conclavev1.Reason_REASON_INVALID, "this node is a read replica, has no data yet, or has no member in another site",
			"give the addresses of the standby nodes with --address; without a standby site, see 'conclave operator recover'")
	case errors.As(err, &behind) && cluster.SiteOf(behind.Member) != cluster.SiteOf(m.id.NodeID):
		site := cluster.SiteOf(behind.Member)
		return reject(conclavev1.Reason_REASON_UNSAFE, fmt.Sprintf("member %s of site %s still runs, and has newer data than this site", behind.Member, site),
			fmt.Sprintf("to keep its data, run 'conclave operator site promote %s --address %s', and switch sites afterwards; to discard it, stop that node",
				site, cmp.Or(m.members.heard()[behind.Member].APIAddress, "ADDRESS")))
	case errors.As(err, &behind):
		return reject(conclavev1.Reason_REASON_CONFLICT, behind.Error(),
			fmt.Sprintf("add its address to --address: %s", m.members.heard()[behind.Member].APIAddress))
	}
	return err
}

// withShares calls do with the keys that a threshold of shares unseals from this node's state. The node's own seal is unchanged.
func (m *member) withShares(shares []string, from netip.Addr, do func(*core.Gate) error) error {
	return m.withGate(func(keys *core.Gate) error {
		if err := m.submitShares(keys, shares, from); err != nil {
			return err
		}
		return do(keys)
	})
}

// withGate calls do with a temporary sealed gate, and then wipes its keys.
func (m *member) withGate(do func(*core.Gate) error) error {
	keys := core.NewGate(rand.Reader, m.cfg.Catalog, nil)
	err := do(keys)
	if cerr := keys.Close(); err == nil { // not errors.Join, which would hide the reason from the transport
		err = cerr
	}
	return err
}

// submitShares unseals gate, or fails.
func (m *member) submitShares(gate *core.Gate, shares []string, from netip.Addr) error {
	cfg, ok, err := m.sealConfig()
	if err != nil {
		return err
	}
	if !ok {
		return errNoState()
	}
	return unsealGate(gate, cfg, shares, from)
}

func unsealGate(gate *core.Gate, cfg seal.Config, shares []string, from netip.Addr) error {
	for _, share := range shares {
		if _, err := gate.Submit(cfg, share, from); err != nil {
			return err
		}
	}
	if gate.Sealed() {
		return reject(conclavev1.Reason_REASON_INVALID, fmt.Sprintf("this needs %d key shares, and %d were given", cfg.Threshold(), len(shares)),
			fmt.Sprintf("give a threshold of the shares of generation %d in one command", cfg.Generation))
	}
	return nil
}
