package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/inquiry"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// PromoteSite makes this standby's site the active one, after the active site was lost (cluster/promotion.go). It needs key shares
// even if the node is unsealed, and no token: the node cannot know which tokens were revoked in the writes that it has missed.
func (n *Node) PromoteSite(ctx context.Context, c core.Caller, r *conclavev1.PromoteSiteRequest) (*conclavev1.PromoteSiteResponse, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	return m.standby.promote(ctx, c, r)
}

// A sitePromoter promotes this node's standby site to the active one after a disaster, or rehearses that in a drill (drill.go).
type sitePromoter struct {
	nodeID    string
	catalog   core.Catalog
	machine   *fsm.Machine
	node      *cluster.Node
	members   *memberList
	pipeline  *core.Pipeline
	queries   *inquiry.Desk
	snapshots *snapshotWriter
	shares    *shareIntake
	unsealing *unsealCoordinator
	logger    *slog.Logger
}

func (s *sitePromoter) promote(ctx context.Context, c core.Caller, r *conclavev1.PromoteSiteRequest) (*conclavev1.PromoteSiteResponse, error) {
	if r.DryRun {
		if err := s.node.CheckPromotion(ctx); err != nil {
			refusal := s.explainPromotionError(err)
			if fault.Explain(refusal, false).Reason == conclavev1.Reason_REASON_UNSAFE { // the CLI goes no further then
				s.recordRefusal(ctx, c, s.auditPath("promote"), refusal)
			}
			return nil, refusal
		}
		p := s.node.LastPromotion()
		next := promotionToProto(cluster.Promotion{Member: s.nodeID, Replicated: s.node.Replicated()})
		next.Epoch = p.Epoch() + 1
		return &conclavev1.PromoteSiteResponse{Promotion: next}, nil
	}
	var p cluster.Promotion
	err := withKeysFromShares(s.catalog, s.machine, r.Shares, c.Address, func(keys *core.Gate) (err error) {
		// A caller that disconnects must not leave the node promoted and sealed.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), bootstrapTimeout)
		defer cancel()
		if p, err = s.node.ForcePromotion(ctx, core.Signer{Gate: keys, View: s.machine.View}.Sign); err != nil {
			return s.explainPromotionError(err)
		}
		cfg, _, err := appliedSealConfig(s.machine)
		if err == nil {
			err = s.shares.unsealWith(ctx, cfg, r.Shares, c.Address)
		}
		if err != nil {
			return errAfterPromotion("these shares do not unseal it: "+err.Error(), "unseal it with conclave operator unseal")
		}
		s.unsealing.announceUnsealed(ctx)
		if err := s.pipeline.RecordByKeyHolders(ctx, c, s.auditPath("promote"), nil); err != nil {
			return errAfterPromotion("its audit log has no record of that: "+err.Error(), "see conclave status")
		}
		return nil
	})
	if err != nil {
		s.recordRefusal(ctx, c, s.auditPath("promote"), err)
		return nil, err
	}
	return &conclavev1.PromoteSiteResponse{Promotion: promotionToProto(p)}, nil
}

// auditPath returns the path in the audit log for an operation on this node's site.
func (s *sitePromoter) auditPath(operation string) string {
	return "sys/sites/" + operation + "/" + cluster.SiteOf(s.nodeID)
}

// recordRefusal records a drill or promotion that has failed. A sealed node has no audit log, so it also goes to the node's log.
func (s *sitePromoter) recordRefusal(ctx context.Context, c core.Caller, path string, refusal error) {
	err := s.pipeline.RecordByKeyHolders(ctx, c, path, refusal)
	s.logger.Warn("a drill or promotion has failed; find out who requested it, if you did not",
		"operation", path, "from", c.Address, "error", refusal, "audited", err == nil)
}

// errAfterPromotion returns the error for a step that has failed after the promotion itself has succeeded.
func errAfterPromotion(problem, hint string) error {
	return &core.Error{Reason: conclavev1.Reason_REASON_INTERNAL, Outcome: conclavev1.Outcome_OUTCOME_UNKNOWN,
		Message: "this node was promoted, but " + problem, Hint: hint}
}

func promotionToProto(p cluster.Promotion) *conclavev1.Promotion {
	return &conclavev1.Promotion{Epoch: p.Epoch(), Site: cluster.SiteOf(p.Member), NodeId: p.Member,
		PromotedAt: timestampOf(p.At), ReplicatedAt: timestampOf(p.Replicated)}
}

// explainPromotionError turns the error of a refused promotion into a message for operators.
func (s *sitePromoter) explainPromotionError(err error) error {
	var behind *cluster.BehindError
	switch {
	case errors.Is(err, cluster.ErrHasLeader) && !s.members.isStandby(s.nodeID):
		return reject(conclavev1.Reason_REASON_UNSAFE, "this site is the active one already",
			"if its nodes are sealed, run 'conclave operator unseal --all'")
	case errors.Is(err, cluster.ErrHasLeader):
		return reject(conclavev1.Reason_REASON_UNSAFE, "the active site still responds, so a forced promotion would lose writes needlessly",
			"use 'conclave operator site switch'; if the active site must not continue, stop its nodes first")
	case errors.Is(err, cluster.ErrNoStandby):
		return reject(conclavev1.Reason_REASON_INVALID, "this node is a read replica, has no data yet, or has no member in another site",
			"give the addresses of the standby nodes with --address; without a standby site, see 'conclave operator recover'")
	case errors.As(err, &behind) && cluster.SiteOf(behind.Member) != cluster.SiteOf(s.nodeID):
		site := cluster.SiteOf(behind.Member)
		return reject(conclavev1.Reason_REASON_UNSAFE, fmt.Sprintf("member %s of site %s still runs, and has newer data than this site", behind.Member, site),
			fmt.Sprintf("to keep its data, run 'conclave operator site promote %s --address %s', and switch sites afterwards; to discard it, stop that node",
				site, cmp.Or(s.members.heard()[behind.Member].APIAddress, "ADDRESS")))
	case errors.As(err, &behind):
		return reject(conclavev1.Reason_REASON_CONFLICT, behind.Error(),
			fmt.Sprintf("add its address to --address: %s", s.members.heard()[behind.Member].APIAddress))
	}
	return err
}
