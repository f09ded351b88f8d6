package server

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/network/loopback"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
	"github.com/conclave-secrets/conclave/transport/grpc"
)

// This file implements grpc.Node, the API's interface to the node.

func reject(reason conclavev1.Reason, message, hint string) *core.Error {
	return &core.Error{Reason: reason, Outcome: conclavev1.Outcome_OUTCOME_NOT_DONE, Message: message, Hint: hint}
}

func errNotInitialized() *core.Error {
	return reject(conclavev1.Reason_REASON_NOT_INITIALIZED, "this node belongs to no cluster yet",
		"create one with conclave operator init, or start the node with --join")
}

func errNoState() *core.Error {
	return reject(conclavev1.Reason_REASON_NO_LEADER, "this node has not received the cluster's state yet",
		"try again when it has caught up: conclave status")
}

// membership returns the node's member, or an error if it has no cluster.
func (n *Node) membership() (*member, error) {
	if _, m := n.identityAndMember(); m != nil {
		return m, nil
	}
	return nil, errNotInitialized()
}

// Rooms implements grpc.Node.
func (n *Node) Rooms() (*grpc.Rooms, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	if m.gate.Sealed() && m.node.Dismissed() { // unsealing it would not help
		return nil, errNoMember(conclavev1.Reason_REASON_SEALED)
	}
	return m.services, nil
}

// appliedSealConfig reads the seal configuration from this node's applied state.
func appliedSealConfig(machine *fsm.Machine) (cfg seal.Config, ok bool, err error) {
	return custody.AppliedSealConfig(machine.View)
}

// readApplied calls see with a view of this node's applied state.
func readApplied(machine *fsm.Machine, see func(*fsm.View) error) error {
	v, err := machine.View()
	if err != nil {
		return err
	}
	return errors.Join(see(v), v.Close())
}

// Status implements grpc.Node. It is unauthenticated, and reveals no names.
func (n *Node) Status(ctx context.Context) (*conclavev1.GetStatusResponse, error) {
	id, m := n.identityAndMember()
	s := &conclavev1.GetStatusResponse{NodeId: id.NodeID, NodeName: n.cfg.NodeName, HttpUrl: n.listeners.httpURL, PkiUrl: n.listeners.pkiURL,
		Version: Version, Sealed: true, Role: "uninitialized",
		LocalTime: timestamppb.New(localTime()), MaxValueBytes: uint64(n.cfg.Limits.MaxValueBytes), MaxPathBytes: uint64(n.cfg.Limits.MaxPathBytes)}
	if m == nil {
		s.FailingUnsealProviders = failingProviders(n.providerProbe)
		if waiting := n.waitingRestore.Load(); waiting != nil {
			waiting.addStatus(s)
		}
		return s, nil
	}
	cfg, ok, err := appliedSealConfig(m.machine)
	if err != nil {
		return nil, err
	}
	s.Initialized, s.ClusterId, s.Sealed = true, id.Cluster, m.gate.Sealed()
	if ok {
		s.Shares, s.Threshold, s.ShareGeneration = uint32(cfg.Shares), uint32(cfg.Threshold()), cfg.Generation
		for _, i := range m.gate.Progress(cfg).Indexes {
			s.ShareIndexes = append(s.ShareIndexes, uint32(i))
		}
	}
	stats := m.node.Stats()
	s.Role, s.Term, s.CommitIndex = m.members.role(stats), stats.Term, stats.Commit
	s.LeaderId, s.LeaderPeerAddress = stats.Leader.ID, stats.Leader.Address
	if meta, ok := m.members.heard()[stats.Leader.ID]; ok {
		s.LeaderApiAddress, s.LeaderHttpUrl = meta.APIAddress, meta.HTTPURL
	}
	s.Members = m.members.clientAddresses()
	s.PublicUrl, err = publicURL(m.services.Admission, n.cfg.PublicURL)
	if err != nil { // the status is needed most when the node cannot read its data
		n.logger.Debug("the status lacks the public URL", "error", err)
	}
	if !s.Sealed || m.node.Dismissed() || m.node.Fenced() {
		s.Hindrance = m.readiness.notReadyReason()
	}
	s.DiskNearlyFull = m.auditLog.readOnly()
	if s.Sealed {
		s.FailingUnsealProviders = failingProviders(m.keys.byProviders)
	}
	if err := readApplied(m.machine, func(v *fsm.View) error {
		if err := addLedgerStatus(s, v); err != nil {
			return err
		}
		return m.sites.addSiteStatus(s, v)
	}); err != nil {
		return nil, err
	}
	if !s.Sealed {
		number, since, err := m.services.Pipeline.DataKey(ctx)
		if err != nil && !errors.Is(err, seal.ErrSealed) { // it may have been sealed a moment ago
			return nil, err
		}
		if err == nil {
			s.DataKey, s.DataKeySince = number, timestamppb.New(since)
		}
	}
	index, hash := m.machine.StateHash()
	s.AppliedIndex, s.StateHash = index, hex.EncodeToString(hash[:])
	s.FeatureLevel = m.machine.FeatureLevel()
	return s, nil
}

// addLedgerStatus adds the status fields that even a sealed node can read from its ledger.
func addLedgerStatus(s *conclavev1.GetStatusResponse, v *fsm.View) error {
	since, err := leases.CopiedAt(v)
	if !since.IsZero() {
		s.CopiedAt = timestamppb.New(since)
	}
	scheduled, proven, berr := upkeep.ScheduledBackups(v)
	if scheduled {
		s.Backups = &conclavev1.ScheduledBackups{}
	}
	if !proven.IsZero() {
		s.Backups.VerifiedAt = timestamppb.New(proven)
	}
	trust, terr := custody.ReadTrust(v)
	if terr == nil {
		s.AuthorityChange = trust.Change()
	}
	return errors.Join(err, berr, terr)
}

// Unseal implements grpc.Node: it performs one step of unsealing this node.
func (n *Node) Unseal(ctx context.Context, c core.Caller, r *conclavev1.UnsealRequest) (*conclavev1.UnsealResponse, error) {
	if waiting := n.waitingRestore.Load(); waiting != nil {
		return waiting.unseal(ctx, c.Address, r)
	}
	_, m := n.identityAndMember()
	if m == nil {
		e := errNotInitialized()
		e.Hint += "; for a restore, send the share again once 'conclave backup restore --wait-for-shares' is waiting"
		return nil, e
	}
	if m.node.Dismissed() {
		return nil, reject(conclavev1.Reason_REASON_UNSAFE, "this node was removed from the cluster, and cannot be unsealed",
			"to add the machine again, move its data directory aside and join with a new token: conclave operator join-token")
	}
	cfg, ok, err := appliedSealConfig(m.machine)
	if err != nil {
		return nil, err
	}
	if err := m.fencing.checkNotFenced(); err != nil {
		return nil, err
	}
	if !ok {
		return nil, errNoState()
	}
	wasSealed := m.gate.Sealed()
	resp := &conclavev1.UnsealResponse{Threshold: uint32(cfg.Threshold()), NodeId: m.id.NodeID}
	if err := m.shares.handleUnsealRequest(ctx, cfg, c.Address, r, resp); err != nil {
		return nil, err
	}
	if resp.ShareIndex != 0 {
		resp.Others = m.members.othersInSite()
	}
	resp.Sealed = m.gate.Sealed()
	for _, i := range m.gate.Progress(cfg).Indexes {
		resp.ShareIndexes = append(resp.ShareIndexes, uint32(i))
	}
	if wasSealed && !resp.Sealed {
		m.unsealing.announceUnsealed(ctx)
	}
	return resp, nil
}

// Seal implements grpc.Node. It works without a quorum.
func (n *Node) Seal(ctx context.Context, c core.Caller) error {
	m, err := n.membership()
	if err != nil {
		return err
	}
	if _, err := m.services.Pipeline.Permit(ctx, c, core.Act{Path: "sys/seal", Unmetered: true, Capability: policy.CapabilityUpdate, Sudo: true}); err != nil {
		return err
	}
	m.usage.flush(ctx)
	m.anchorer.anchor(ctx, finalAnchorTimeout) // anchoring needs the keys, which are about to be wiped
	err = m.keys.sealManually(ctx)
	if m.gate.Sealed() {
		m.unsealing.announceSealed(ctx, true)
	}
	return err
}

// admissionTimeout bounds a membership change.
const admissionTimeout = 15 * time.Second

// Join implements grpc.Node: it admits a new node. The token is consumed first, so a node whose admission then fails needs a new
// one.
func (n *Node) Join(ctx context.Context, r *conclavev1.JoinRequest) (*conclavev1.JoinResponse, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	unwanted := m.members.checkReader(ctx, r) // reported only to a caller with a valid token
	answer, err := m.services.Admission.Admit(ctx, r, func() error {
		if unwanted != nil {
			return unwanted
		}
		if err := m.members.checkSite(r); err != nil {
			return err
		}
		if err := m.members.checkRelease(r); err != nil {
			return err
		}
		return checkNewcomer(r, m.node.Members())
	})
	if err != nil {
		return nil, err
	}
	if err := m.changes.applyChange(ctx, cluster.Change{Kind: cluster.ChangeAdd, ID: r.NodeId, Address: r.PeerAddress}); err != nil {
		return nil, err
	}
	if certificate, err := withJoinIndex(ctx, m.node, m.services.Admission, answer.CertificatePem); err == nil {
		answer.CertificatePem = certificate
	} else { // the token is used up, and the node is a member
		n.logger.Warn("the certificate of a new node has no join index, so members that are down now will reject it until they have caught up; "+
			"start them before you stop another voter", "node", r.NodeId, "error", err)
	}
	answer.Members = m.members.neighbours()
	n.logger.Info("node admitted", "node", r.NodeId, "peer", r.PeerAddress)
	return answer, nil
}

// checkNewcomer runs before the token is consumed. It rejects the identity of an existing member, and addresses at which the node
// would be unreachable: a member's address, which is a common mistake after a lost data directory, and a loopback address, as in
// the defaults.
func checkNewcomer(r *conclavev1.JoinRequest, members []cluster.Member) error {
	for _, other := range members {
		if other.ID == r.NodeId {
			return reject(conclavev1.Reason_REASON_CONFLICT, fmt.Sprintf("node %s is a member already, at %s", other.ID, other.Address),
				"a machine cloned from that node's disk must start with a new, empty data directory, and join as a separate node")
		}
		if other.Address == r.PeerAddress {
			return reject(conclavev1.Reason_REASON_CONFLICT, fmt.Sprintf("member %s has the peer address %s already", other.ID, r.PeerAddress),
				"if that node is permanently gone, remove it with conclave operator remove "+other.ID+", and start this one again; "+
					"or give this one another peer.address")
		}
		if onLoopback(other.Address) {
			continue
		}
		for _, own := range []string{r.PeerAddress, r.GossipAddress} {
			if onLoopback(own) {
				return reject(conclavev1.Reason_REASON_INVALID, fmt.Sprintf("member %s at %s cannot reach a node at %s", other.ID, other.Address, own),
					"start this one with --api-address, --peer-address and --gossip-address that the other machines can dial")
			}
		}
	}
	return nil
}

// onLoopback reports whether an address is reachable only from its own machine.
func onLoopback(address string) bool {
	host, ok := hostPort(address, true)
	return ok && loopback.Host(host)
}

// Members implements grpc.Node. It works without a leader, which is when it is needed most.
func (n *Node) Members(ctx context.Context, c core.Caller) (*conclavev1.MembersResponse, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	if m.node.Dismissed() {
		return nil, errNoMember(conclavev1.Reason_REASON_SEALED)
	}
	if _, err := m.services.Pipeline.Permit(ctx, c, core.Act{Path: "sys/members", Unmetered: true, Capability: policy.CapabilityRead, Sudo: true}); err != nil {
		return nil, err
	}
	members, err := m.members.pollMembers(ctx)
	if err != nil {
		return nil, err
	}
	// The others reject a removed node before it knows of its removal, so they would all seem dead.
	if !slices.ContainsFunc(members, func(other *conclavev1.Member) bool { return other.Alive || other.Id == m.id.NodeID }) {
		return nil, errNoMember(conclavev1.Reason_REASON_NO_LEADER)
	}
	resp := &conclavev1.MembersResponse{Members: members, FeatureLevel: m.machine.FeatureLevel()}
	resp.Index, _ = m.machine.Applied()
	var ahead uint64
	for _, other := range resp.Members {
		ahead = max(ahead, other.AppliedIndex)
	}
	for _, other := range resp.Members {
		if other.Alive && epoch.Of(other.AppliedIndex) == epoch.Of(ahead) {
			other.Lag = ahead - other.AppliedIndex
		}
	}
	return resp, nil
}

// RemoveMember implements grpc.Node.
func (n *Node) RemoveMember(ctx context.Context, c core.Caller, id string) error {
	m, err := n.membership()
	if err != nil {
		return err
	}
	act := core.Act{Path: "sys/members/remove", Unmetered: true, Capability: policy.CapabilityUpdate, Sudo: true}
	return m.departure.performRemoval(ctx, c, act, id, func() error { return m.changes.remove(ctx, id) })
}

// TransferLeadership implements grpc.Node.
func (n *Node) TransferLeadership(ctx context.Context, c core.Caller, id string) (string, error) {
	m, err := n.membership()
	if err != nil {
		return "", err
	}
	act := core.Act{Path: "sys/members/transfer", Unmetered: true, Capability: policy.CapabilityUpdate, Sudo: true}
	if _, err := m.services.Pipeline.Perform(ctx, c, act, id, func() error { return m.changes.transferLeadership(ctx, id) }); err != nil {
		return "", err
	}
	return m.changes.awaitNewLeader(ctx)
}
