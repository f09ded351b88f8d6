package server

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/gossip"
	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/server/certs"
)

// A memberList reports the members and their health, from the Raft membership, gossip and status calls. It changes nothing.
type memberList struct {
	self    string // the id of this node
	node    *cluster.Node
	gossip  *gossip.Gossip
	machine *fsm.Machine
	nameOf  func(id string) string // works for a member that is down, too
}

// role returns the node's role in the cluster, in lower case.
func (r *memberList) role(s cluster.Stats) string {
	for _, other := range r.node.Members() {
		if other.ID == r.self && !other.Voter {
			return "non-voter"
		}
	}
	return strings.ToLower(s.State)
}

// heard returns the gossip metadata of the live nodes, by id.
func (r *memberList) heard() map[string]gossip.Meta {
	all := map[string]gossip.Meta{}
	for _, meta := range r.gossip.Members() {
		all[meta.ID] = meta
	}
	return all
}

// neighbours returns the nodes that are alive in gossip, including this one.
func (r *memberList) neighbours() (all []*conclavev1.Member) {
	for _, meta := range r.gossip.Members() {
		all = append(all, &conclavev1.Member{Id: meta.ID, PeerAddress: meta.PeerAddress, ApiAddress: meta.APIAddress, GossipAddress: meta.GossipAddress})
	}
	return all
}

// statusTimeout bounds a status call to a member.
const statusTimeout = time.Second

// pollMembers queries the status of all members concurrently.
func (r *memberList) pollMembers(ctx context.Context) (all []*conclavev1.Member, err error) {
	trust, err := readTrust(r.machine)
	if err != nil {
		return nil, err
	}
	heard := r.heard()
	members := r.node.Members()
	answers := r.statuses(ctx, members)
	for i, other := range members {
		meta := heard[other.ID]
		out := &conclavev1.Member{Id: other.ID, PeerAddress: other.Address, ApiAddress: meta.APIAddress, HttpUrl: meta.HTTPURL,
			GossipAddress: meta.GossipAddress, Voter: other.Voter, Leader: other.Leader, Sealed: true, Version: meta.Version,
			Name: r.nameOf(other.ID), AuthorityBehind: trust.Awaits(0),
			Reader: cluster.IsReader(other.ID), Site: cluster.SiteOf(other.ID), Standby: r.isStandby(other.ID)}
		all = append(all, out)
		if status := answers[i]; status != nil {
			out.Alive, out.Sealed, out.AppliedIndex, out.Version = true, !status.Unsealed, status.Applied, status.Version
			out.Name, out.Zone, out.FeatureLevel = status.Name, status.Zone, status.Knows()
			out.SnapshotArrived, out.SnapshotSize = status.Arrived, status.Snapshot
			out.AuthorityBehind = trust.Awaits(status.Trust)
			out.Obstacle = status.Obstacle()
			out.SyncTimeUs = uint64(status.SyncTime.Microseconds())
		}
	}
	for i, offset := range cluster.ClockOffsets(answers) {
		all[i].ClockOffsetMs = offset.Milliseconds()
	}
	markCuts(all, r.node.CutsOf(answers))
	slices.SortFunc(all, func(a, b *conclavev1.Member) int { return strings.Compare(a.Id, b.Id) })
	return all, nil
}

// statuses queries the members concurrently. An entry is nil if the member did not respond, so that it appears dead to this node.
func (r *memberList) statuses(ctx context.Context, members []cluster.Member) []*cluster.Status {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	answers := make([]*cluster.Status, len(members))
	var group sync.WaitGroup
	for i, other := range members {
		group.Go(func() {
			if status, err := r.node.StatusOf(ctx, other); err == nil {
				answers[i] = &status
			}
		})
	}
	group.Wait()
	return answers
}

// markCuts adds the cut links to a member list. Of two voters that cannot call each other, the leader counts as connected. A voter
// that cannot commit anyway is left out, so that it displaces no other.
func markCuts(members []*conclavev1.Member, cuts cluster.Cuts) {
	var voters []string
	for _, m := range members {
		switch {
		case !m.Voter || !m.Alive || m.Obstacle != "":
		case m.Leader:
			voters = slices.Insert(voters, 0, m.Id)
		default:
			voters = append(voters, m.Id)
		}
	}
	connected := cuts.Connected(voters)
	for _, m := range members {
		m.CannotReach = cuts[m.Id]
		m.CutOff = slices.Contains(voters, m.Id) && !slices.Contains(connected, m.Id)
	}
}

// find returns the id of the member with the given id or node_name.
func (r *memberList) find(ctx context.Context, called string) (string, error) {
	members, err := r.pollMembers(ctx)
	if err != nil {
		return "", err
	}
	var found []string
	for _, other := range members {
		if other.Id == called {
			return called, nil
		}
		if other.Name == called && called != "" {
			found = append(found, other.Id)
		}
	}
	switch len(found) {
	case 0:
		return called, nil // the leader may know it, and otherwise reports that there is none
	case 1:
		return found[0], nil
	}
	return "", reject(conclavev1.Reason_REASON_CONFLICT, fmt.Sprintf("%d members are called %s", len(found), called),
		"name it by its id: "+strings.Join(found, " or "))
}

// checkRelease rejects a joining node that cannot read what the members write.
func (r *memberList) checkRelease(q *conclavev1.JoinRequest) error {
	if later, ok := errors.AsType[*fsm.LevelError](r.machine.CheckLevel(max(q.FeatureLevel, levels.First))); ok {
		return reject(conclavev1.Reason_REASON_CONFLICT, later.Error(), "install that version on the new node, and start it again with the same token")
	}
	return nil
}

// checkReader rejects a read replica while some member's release would make it a voter. It queries the members, because a new
// cluster's feature level takes a moment to rise.
func (r *memberList) checkReader(ctx context.Context, q *conclavev1.JoinRequest) error {
	if !cluster.IsReader(q.NodeId) || r.machine.FeatureLevel() >= levels.Readers {
		return nil
	}
	for _, s := range r.statuses(ctx, r.node.Members()) {
		if s != nil && s.Knows() < levels.Readers {
			return reject(conclavev1.Reason_REASON_CONFLICT,
				fmt.Sprintf("member %s runs an earlier release, which would promote a read replica to voter", s.ID),
				"upgrade all nodes first")
		}
	}
	return nil
}

func (r *memberList) metrics() metrics.Samples {
	stats, heard := r.node.Stats(), r.heard()
	role := r.role(stats)
	voters, others := 0, 0
	for _, other := range r.node.Members() {
		if other.Voter {
			voters++
		} else {
			others++
		}
	}
	tolerance := r.node.FailureTolerance(func(other cluster.Member) bool {
		_, gossips := heard[other.ID]
		return gossips
	})
	var all metrics.Samples
	if offset, _, ok := r.node.LogTimeOffset(); ok {
		all = append(all, metrics.ClusterTimeOffset.Is(offset.Round(time.Millisecond).Seconds()))
	}
	return append(all,
		metrics.WallTime.At(r.node.WallTime()),
		metrics.Leads.Whether(role == "leader"),
		metrics.Term.Is(float64(stats.Term)),
		metrics.CommitIndex.Is(float64(stats.Commit)),
		metrics.AppliedIndex.Is(float64(stats.Applied)),
		metrics.LastIndex.Is(float64(stats.Last)),
		metrics.LeaderKnown.Whether(stats.Leader.ID != ""),
		metrics.FeatureLevel.Is(float64(r.machine.FeatureLevel())),
		metrics.ClockOffset.Is(r.node.ClockOffset().Seconds()),
		metrics.Role.Is(1, role),
		metrics.Members.Is(float64(voters), "voter"),
		metrics.Members.Is(float64(others), "non-voter"),
		metrics.FailureTolerance.Is(float64(tolerance)),
	)
}

// isMember reports whether id is a member, as far as node knows.
func isMember(node *cluster.Node, id string) bool {
	return slices.ContainsFunc(node.Members(), func(other cluster.Member) bool { return other.ID == id })
}

// clientAddresses returns where clients reach the members, those in this node's site first. It leaves out read replicas, which come and go.
func (r *memberList) clientAddresses() []*conclavev1.MemberAddress {
	heard := r.heard()
	var near, far []*conclavev1.MemberAddress
	for _, m := range r.node.Members() {
		address := &conclavev1.MemberAddress{Id: m.ID, ApiAddress: heard[m.ID].APIAddress, HttpUrl: heard[m.ID].HTTPURL}
		switch {
		case cluster.IsReader(m.ID):
		case cluster.SiteOf(m.ID) == cluster.SiteOf(r.self):
			near = append(near, address)
		default:
			far = append(far, address)
		}
	}
	return append(near, far...)
}

// othersInSite returns the nodes that a key holder unseals together with this one. A standby site may be sealed on purpose.
func (r *memberList) othersInSite() (all []*conclavev1.Member) {
	heard := r.heard()
	for _, other := range r.node.Members() {
		if other.ID != r.self && cluster.SiteOf(other.ID) == cluster.SiteOf(r.self) {
			meta, alive := heard[other.ID]
			all = append(all, &conclavev1.Member{Id: other.ID, Name: r.nameOf(other.ID), ApiAddress: meta.APIAddress, Alive: alive, Sealed: !meta.Unsealed})
		}
	}
	return all
}

// certified returns the member that a certificate belongs to.
func (r *memberList) certified(by *certs.Credentials, c *x509.Certificate) (id string, err error) {
	id, ok := custody.CertifiedNode(c)
	if !ok || !by.Signed(c) || !isMember(r.node, id) {
		return "", reject(conclavev1.Reason_REASON_DENIED, "the node of this certificate is not a member of the cluster",
			"join with a token: conclave operator join-token")
	}
	return id, nil
}
