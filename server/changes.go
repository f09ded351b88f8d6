package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A membershipChanger carries out operators' requests to remove a member, transfer leadership or switch sites. It turns failures into
// messages for operators.
type membershipChanger struct {
	node     *cluster.Node
	members  *memberList
	pipeline *core.Pipeline
	logger   *slog.Logger
}

// applyChange asks the leader to change the membership or the leadership. Its errors are messages for operators.
func (mc *membershipChanger) applyChange(ctx context.Context, c cluster.Change) error {
	ctx, cancel := context.WithTimeout(ctx, admissionTimeout)
	defer cancel()
	return explainMembershipError(mc.node.Change(ctx, c))
}

// explainMembershipError turns the error of a membership change into a message for operators.
func explainMembershipError(err error) error {
	switch {
	case errors.Is(err, fsm.ErrUnknown): // first, because the error also has the reason of a later attempt
		return &core.Error{Reason: conclavev1.Reason_REASON_UNKNOWN_OUTCOME, Outcome: conclavev1.Outcome_OUTCOME_UNKNOWN,
			Message: "the leader has not confirmed the change, which may still take effect",
			Hint:    "make sure that a quorum can commit with 'conclave operator diagnose', and then see 'conclave operator members'"}
	case errors.Is(err, cluster.ErrUnknownMember):
		return reject(conclavev1.Reason_REASON_NOT_FOUND, "no member has this id or node_name", "see the members with 'conclave operator members'")
	case errors.Is(err, cluster.ErrUnsafe):
		return reject(conclavev1.Reason_REASON_UNSAFE, "this would leave too few live voters for a quorum",
			"bring the other nodes back first, or add one; a voter with a full or stalled disk does not count: see conclave operator diagnose")
	case errors.Is(err, cluster.ErrNeeded):
		return reject(conclavev1.Reason_REASON_UNSAFE,
			"too few unsealed voters would remain without this node (raft.min_quorum), and no spare non-voter can replace it",
			"join and unseal its replacement first; to shrink the cluster: conclave operator remove")
	case errors.Is(err, cluster.ErrSiteNotReady):
		why, _, _ := strings.Cut(err.Error(), ": ")
		return reject(conclavev1.Reason_REASON_UNSAFE, why,
			"start and unseal them with 'conclave operator unseal --all'; 'conclave operator members' shows which they are")
	case errors.Is(err, cluster.ErrNoTarget):
		return reject(conclavev1.Reason_REASON_UNSAFE, "no voter is able to take over leadership",
			"conclave operator members shows which nodes are behind or unreachable")
	case errors.Is(err, cluster.ErrMandate):
		return reject(conclavev1.Reason_REASON_UNSAFE, "the leader rejected this node's signature",
			"check the clocks in 'conclave operator members', or send the request to the leader")
	case errors.Is(err, cluster.ErrTransferRunning), errors.Is(err, cluster.ErrMembershipMoved):
		return reject(conclavev1.Reason_REASON_CONFLICT, "another membership change is in progress", "try again")
	case errors.Is(err, cluster.ErrNotLeader), errors.Is(err, cluster.ErrNoLeader), errors.Is(err, context.DeadlineExceeded):
		return reject(conclavev1.Reason_REASON_NO_LEADER, "no leader was available to make the change",
			"try again; conclave operator members shows which nodes are running")
	}
	return err
}

// remove removes the member with an id or name.
func (mc *membershipChanger) remove(ctx context.Context, id string) (err error) {
	if id == "" {
		return reject(conclavev1.Reason_REASON_INVALID, "the id of a member is missing", "see conclave operator members")
	}
	if id, err = mc.members.find(ctx, id); err != nil {
		return err
	}
	if members := mc.node.Members(); len(members) == 1 && members[0].ID == id {
		return reject(conclavev1.Reason_REASON_UNSAFE, "the only node of a cluster cannot be removed",
			"to replace it, join another node first; to shut the cluster down, stop the node")
	}
	if err := mc.applyChange(ctx, cluster.Change{Kind: cluster.ChangeRemove, ID: id}); err != nil {
		return err
	}
	mc.logger.Info("member removed", "node", id)
	return nil
}

// awaitNewLeader returns the leader after a transfer. This node may hear from it only after the old one has reported success.
func (mc *membershipChanger) awaitNewLeader(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, admissionTimeout)
	defer cancel()
	for {
		if _, err := mc.node.ReadIndex(ctx); err != nil {
			return "", &core.Error{Reason: conclavev1.Reason_REASON_UNKNOWN_OUTCOME, Outcome: conclavev1.Outcome_OUTCOME_UNKNOWN,
				Message: "the leader has stepped down, but no new one responds to this node: " + err.Error(), Hint: "see conclave status"}
		}
		if id := mc.node.Stats().Leader.ID; id != "" {
			return id, nil
		}
	}
}

// transferLeadership makes the member with an id or name the leader, or the best voter if id is empty.
func (mc *membershipChanger) transferLeadership(ctx context.Context, id string) (err error) {
	if id != "" {
		if id, err = mc.members.find(ctx, id); err != nil {
			return err
		}
	}
	if id == "" && len(mc.node.Members()) == 1 {
		e := reject(conclavev1.Reason_REASON_UNSAFE, "no voter is able to take over leadership: "+fault.ErrOnlyNode.Error(), "join another node first")
		e.Cause = fault.ErrOnlyNode
		return e
	}
	ctx, cancel := context.WithTimeout(ctx, admissionTimeout)
	defer cancel()
	err = mc.node.Change(ctx, cluster.Change{Kind: cluster.ChangeLeader, ID: id})
	nonVoter := func(other cluster.Member) bool { return other.ID == id && !other.Voter }
	if errors.Is(err, cluster.ErrNoTarget) && slices.ContainsFunc(mc.node.Members(), nonVoter) {
		return reject(conclavev1.Reason_REASON_UNSAFE, "no voter is able to take over leadership: member "+id+" is not a voter",
			"name a voter of 'conclave operator members'; to make a standby the leader, run 'conclave operator site switch'")
	}
	return explainMembershipError(err)
}

func (mc *membershipChanger) switchSite(ctx context.Context, site string) error {
	if sites := mc.members.sites(); !slices.Contains(sites, site) {
		return reject(conclavev1.Reason_REASON_NOT_FOUND, "no member is in that site; the cluster has "+strings.Join(sites, " and "),
			"see 'conclave operator site list'; a node joins a site with 'conclave server --site NAME'")
	}
	// A caller that disconnects must not leave voters in both sites.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), switchTimeout)
	defer cancel()
	moves := slices.ContainsFunc(mc.node.Sites(), func(s cluster.Site) bool { return s.Name != site && s.Voters > 0 })
	if err := mc.node.Change(ctx, cluster.Change{Kind: cluster.ChangeSite, ID: site}); err != nil {
		return explainSiteSwitchError(err, site, mc.node.Sites())
	}
	if !moves {
		return nil
	}
	mc.logger.Info("the active site was switched", "site", site)
	// Write a second audit record, which shows that the active site has changed. The request's own record cannot show that, because it is
	// also written if the site was already active.
	if err := mc.pipeline.Step(ctx, "switch site", "sys/sites/switch/"+site, func(*upkeep.Tx) error { return nil }); err != nil {
		mc.logger.Warn("the audit record that names the new site may be missing; run 'conclave operator diagnose'", "site", site, "error", err)
	}
	return nil
}

// explainSiteSwitchError turns the error of a site switch into a message for operators. Once the new site has a voter, the outcome is reported
// as unknown and not as a failure, because that site may still take over.
func explainSiteSwitchError(err error, site string, sites []cluster.Site) error {
	if !slices.ContainsFunc(sites, func(s cluster.Site) bool { return s.Name == site && s.Voters > 0 }) {
		return explainMembershipError(err)
	}
	return &core.Error{Reason: conclavev1.Reason_REASON_UNKNOWN_OUTCOME, Outcome: conclavev1.Outcome_OUTCOME_UNKNOWN,
		Message: fmt.Sprintf("site %s has voters, but the switch is not confirmed (%v); 'conclave operator site list' shows the active site", site, err)}
}

// stepDown transfers leadership if this node is the leader and is not alone. It reports whether it did.
func stepDown(ctx context.Context, node *cluster.Node) (bool, error) {
	if !node.IsLeader() || len(node.Members()) <= 1 {
		return false, nil
	}
	err := node.StepDown(ctx)
	return err == nil, err
}
