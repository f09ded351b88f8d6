package server

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/gossip"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/audit/sharelog"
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
	if _, m := n.current(); m != nil {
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

// sealConfig reads the seal configuration from this node's applied state.
func (m *member) sealConfig() (cfg seal.Config, ok bool, err error) {
	return custody.AppliedSealConfig(m.machine.View)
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
	id, m := n.current()
	s := &conclavev1.GetStatusResponse{NodeId: id.NodeID, NodeName: n.cfg.NodeName, HttpUrl: n.listeners.httpURL, PkiUrl: n.listeners.pkiURL,
		Version: Version, Sealed: true, Role: "uninitialized",
		LocalTime: timestamppb.New(localTime())}
	if m == nil {
		return s, nil
	}
	cfg, ok, err := m.sealConfig()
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
	if !s.Sealed || m.node.Dismissed() || m.node.Fenced() {
		s.Hindrance = m.notReadyReason()
	}
	s.DiskNearlyFull = m.readOnly()
	for _, p := range m.opener.providers() {
		if s.Sealed && p.Err != nil { // the error may name internal hosts, and callers need no token
			s.FailingUnsealProviders = append(s.FailingUnsealProviders, p.Name)
		}
	}
	if err := readApplied(m.machine, func(v *fsm.View) error {
		if err := addLedgerStatus(s, v); err != nil {
			return err
		}
		return m.addSiteStatus(s, v)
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
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	if m.node.Dismissed() {
		return nil, reject(conclavev1.Reason_REASON_UNSAFE, "this node was removed from the cluster, and cannot be unsealed",
			"to add the machine again, move its data directory aside and join with a new token: conclave operator join-token")
	}
	cfg, ok, err := m.sealConfig()
	if err = cmp.Or(err, m.checkNotFenced()); err != nil {
		return nil, err
	}
	if !ok {
		return nil, errNoState()
	}
	wasSealed := m.gate.Sealed()
	resp := &conclavev1.UnsealResponse{Threshold: uint32(cfg.Threshold()), NodeId: m.id.NodeID}
	if err := m.stepCeremony(ctx, cfg, c.Address, r, resp); err != nil {
		return nil, err
	}
	if resp.ShareIndex != 0 {
		resp.Others = m.othersInSite()
	}
	resp.Sealed = m.gate.Sealed()
	for _, i := range m.gate.Progress(cfg).Indexes {
		resp.ShareIndexes = append(resp.ShareIndexes, uint32(i))
	}
	if wasSealed && !resp.Sealed {
		n.announceUnsealed(ctx, m)
	}
	return resp, nil
}

// unsealedWithoutShares records and announces that the node has got its keys in another way.
func (n *Node) unsealedWithoutShares(ctx context.Context, m *member, how string) {
	m.recordShares(ctx, sharelog.Entry{Action: auditevent.SealOpen, Detail: how})
	n.announceUnsealed(ctx, m)
}

// announceUnsealed tells the other nodes that this one is unsealed, and starts the work that needs its keys.
func (n *Node) announceUnsealed(ctx context.Context, m *member) {
	m.byPeers.Wake()
	n.announceSealed(ctx, m, false)
	n.triggerRenewal()
}

// stepCeremony resets the unseal attempt, submits a share, or both. Unlike failed logins, wrong shares are not rate limited: they
// cannot be guessed, and a limit would block key holders behind the same load balancer.
func (m *member) stepCeremony(ctx context.Context, cfg seal.Config, from netip.Addr,
	r *conclavev1.UnsealRequest, out *conclavev1.UnsealResponse) error {
	if r.CheckShare != "" {
		return m.submitShare(ctx, cfg, r.CheckShare, from, true, out)
	}
	if r.Reset_ && r.Share != "" {
		if _, err := m.verifyShare(ctx, cfg, r.Share, from); err != nil {
			return err
		}
	}
	if r.Reset_ {
		forgotten, err := m.gate.Reset(cfg, r.Share, from)
		if err != nil {
			return err
		}
		if forgotten > 0 { // the other key holders must be able to find out who reset it
			m.logger.Warn("the unseal progress was reset: the key shares must be submitted again", "shares", forgotten, "from", from)
			m.recordShares(ctx, sharelog.Entry{Action: auditevent.SealReset, From: from})
		}
	}
	if r.Share == "" {
		return nil
	}
	return m.submitShare(ctx, cfg, r.Share, from, false, out)
}

// triggerRenewal triggers a certificate renewal check, now that the keys are available.
func (n *Node) triggerRenewal() {
	n.mu.Lock()
	r := n.renew
	n.mu.Unlock()
	if r != nil {
		r.LookNow()
	}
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
	commitUses(ctx, m, finalAnchorTimeout, usage.Leaving)
	m.anchorer.anchor(ctx, finalAnchorTimeout) // anchoring needs the keys, which are about to be wiped
	err = m.sealManually(ctx)
	if m.gate.Sealed() {
		n.announceSealed(ctx, m, true)
	}
	return err
}

// forgetKeys seals the node in memory.
func (m *member) forgetKeys() error {
	err := m.gate.Close()
	// Return free memory, which holds remains of requests, to the OS, which zeroes it before reuse. Pages that are still in use keep
	// their contents.
	debug.FreeOSMemory()
	return err
}

// announceSealed reports the seal status to health checks and the other nodes.
func (n *Node) announceSealed(ctx context.Context, m *member, sealed bool) {
	n.api.SetServing(!sealed)
	n.logger.Info("seal changed", "node", m.id.NodeID, "sealed", sealed)
	if barrier, err := m.gate.Barrier(); err == nil && barrier.MemoryWarning() != "" {
		n.logger.Warn("this node's keys are not fully protected in memory; let it lock memory (systemd's LimitMEMLOCK, or 'ulimit -l'), and restart it",
			"why", barrier.MemoryWarning())
	}
	if err := m.gossip.UpdateMeta(ctx, func(meta *gossip.Meta) { meta.Unsealed = !sealed }); err != nil {
		n.logger.Warn("the other nodes were not notified of the new seal status; if this recurs, check the network between the gossip addresses", "error", err)
	}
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
	unwanted := cmp.Or(m.members.checkReader(ctx, r), m.members.checkSite(r))
	answer, err := m.services.Admission.Admit(ctx, r, func() error {
		return cmp.Or(unwanted, m.members.checkRelease(r), checkNewcomer(r, m.node.Members()))
	})
	if err != nil {
		return nil, err
	}
	if err := m.change(ctx, cluster.Change{Kind: cluster.ChangeAdd, ID: r.NodeId, Address: r.PeerAddress}); err != nil {
		return nil, err
	}
	if certificate, err := m.withJoinIndex(ctx, answer.CertificatePem); err == nil {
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

// change applies a cluster change through the leader. Its errors are worded for operators.
func (m *member) change(ctx context.Context, c cluster.Change) error {
	ctx, cancel := context.WithTimeout(ctx, admissionTimeout)
	defer cancel()
	return explainChange(m.node.Change(ctx, c))
}

// explainChange words the error of a membership change for operators.
func explainChange(err error) error {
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
	return m.performRemoval(ctx, c, act, id, func() error { return m.remove(ctx, id) })
}

// remove removes the member with an id or name.
func (m *member) remove(ctx context.Context, id string) (err error) {
	if id == "" {
		return reject(conclavev1.Reason_REASON_INVALID, "the id of a member is missing", "see conclave operator members")
	}
	if id, err = m.members.find(ctx, id); err != nil {
		return err
	}
	if members := m.node.Members(); len(members) == 1 && members[0].ID == id {
		return reject(conclavev1.Reason_REASON_UNSAFE, "the only node of a cluster cannot be removed",
			"to replace it, join another node first; to shut the cluster down, stop the node")
	}
	if err := m.change(ctx, cluster.Change{Kind: cluster.ChangeRemove, ID: id}); err != nil {
		return err
	}
	m.logger.Info("member removed", "node", id)
	return nil
}

// TransferLeadership implements grpc.Node.
func (n *Node) TransferLeadership(ctx context.Context, c core.Caller, id string) (string, error) {
	m, err := n.membership()
	if err != nil {
		return "", err
	}
	act := core.Act{Path: "sys/members/transfer", Unmetered: true, Capability: policy.CapabilityUpdate, Sudo: true}
	if _, err := m.services.Pipeline.Perform(ctx, c, act, id, func() error { return m.transferLeadership(ctx, id) }); err != nil {
		return "", err
	}
	return m.newLeader(ctx)
}

// newLeader returns the leader after a transfer. This node may hear from it only after the old one has reported success.
func (m *member) newLeader(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, admissionTimeout)
	defer cancel()
	for {
		if _, err := m.node.ReadIndex(ctx); err != nil {
			return "", &core.Error{Reason: conclavev1.Reason_REASON_UNKNOWN_OUTCOME, Outcome: conclavev1.Outcome_OUTCOME_UNKNOWN,
				Message: "the leader has stepped down, but no new one responds to this node: " + err.Error(), Hint: "see conclave status"}
		}
		if id := m.node.Stats().Leader.ID; id != "" {
			return id, nil
		}
	}
}

// transferLeadership makes the member with an id or name the leader, or the best voter if id is empty.
func (m *member) transferLeadership(ctx context.Context, id string) (err error) {
	if id != "" {
		if id, err = m.members.find(ctx, id); err != nil {
			return err
		}
	}
	if id == "" && len(m.node.Members()) == 1 {
		e := reject(conclavev1.Reason_REASON_UNSAFE, "no voter is able to take over leadership: "+fault.ErrOnlyNode.Error(), "join another node first")
		e.Cause = fault.ErrOnlyNode
		return e
	}
	ctx, cancel := context.WithTimeout(ctx, admissionTimeout)
	defer cancel()
	err = m.node.Change(ctx, cluster.Change{Kind: cluster.ChangeLeader, ID: id})
	nonVoter := func(other cluster.Member) bool { return other.ID == id && !other.Voter }
	if errors.Is(err, cluster.ErrNoTarget) && slices.ContainsFunc(m.node.Members(), nonVoter) {
		return reject(conclavev1.Reason_REASON_UNSAFE, "no voter is able to take over leadership: member "+id+" is not a voter",
			"name a voter of 'conclave operator members'; to make a standby the leader, run 'conclave operator site switch'")
	}
	return explainChange(err)
}
