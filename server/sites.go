package server

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	"github.com/conclave-secrets/conclave/internal/sites/sealedsite"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A site's name becomes part of its members' ids (cluster/sites.go), and so of a DNS name in their certificates.
var siteNames = regexp.MustCompile(`^[a-z0-9]+(-[a-z0-9]+)*$`)

const (
	maxSite = 32
	// switchTimeout bounds a planned switch, which is several membership changes and an election.
	switchTimeout = 30 * time.Second
)

// inSite returns the identity of a node without a cluster, for a site.
func (i *identity) inSite(site string) *identity {
	placed := *i
	placed.NodeID = cluster.InSite(i.NodeID, site)
	return &placed
}

// checkSite rejects a member's data directory if the configuration names another site.
func (c *Config) checkSite(id *identity) error {
	if own := cluster.SiteOf(id.NodeID); c.Site != "" && c.Site != own {
		return &DataDirError{c.DataDir, fmt.Sprintf("belongs to a member of site %s, and the setting site is %s", own, c.Site),
			"a member cannot change its site: remove the setting, or join a new node with an empty data directory"}
	}
	return nil
}

// checkSite rejects a node that a member would mistake for a spare, and one that has probably omitted its site by mistake.
func (r *memberList) checkSite(q *conclavev1.JoinRequest) error {
	site := cluster.SiteOf(q.NodeId)
	switch {
	case site != cluster.DefaultSite && r.machine.FeatureLevel() < levels.Sites:
		return reject(conclavev1.Reason_REASON_CONFLICT, "a member runs an earlier release, which would promote a standby to voter",
			"upgrade all nodes first; 'conclave operator members' shows their feature levels")
	case site == cluster.DefaultSite && !slices.Contains(r.sites(), site) && r.node.LastPromotion().Term == 0:
		return reject(conclavev1.Reason_REASON_INVALID, "the new node names no site, and the members are in "+strings.Join(r.sites(), " and "),
			"start it with --site and one of those, or another name for a new standby site")
	}
	return nil
}

// sites returns the names of the members' sites.
func (r *memberList) sites() (names []string) {
	for _, other := range r.node.Members() {
		names = append(names, cluster.SiteOf(other.ID))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// isStandby reports whether the member id is outside the active site.
func (r *memberList) isStandby(id string) bool {
	return slices.ContainsFunc(r.node.Sites(), func(s cluster.Site) bool { return s.Active && s.Name != cluster.SiteOf(id) })
}

// addSiteStatus adds the sites and the epoch to a node's status, which has the generation of the key shares already.
func (m *member) addSiteStatus(s *conclavev1.GetStatusResponse, v *fsm.View) error {
	p := m.node.LastPromotion()
	s.Site, s.Epoch = cluster.SiteOf(m.id.NodeID), max(epoch.Of(v.Index()), p.Epoch())
	for _, site := range m.node.Sites() {
		drill, err := v.Record(txn.DrillKey(site.Name, s.ShareGeneration))
		if err != nil {
			return err
		}
		out := &conclavev1.Site{Name: site.Name, Active: site.Active, Members: uint32(site.Members), Voters: uint32(site.Voters),
			Responding: uint32(site.Responding), Unsealed: uint32(site.Unsealed), ReplicatedAt: timestampOf(site.Replicated), Lag: durationpb.New(site.Lag)}
		if s.Sites = append(s.Sites, out); drill != nil {
			out.DrilledAt = timestampOf(drill.Written)
		}
	}
	if p.Term == 0 {
		return nil
	}
	s.Promotion = promotionOf(p)
	unadopted, err := leases.Promoted(v)
	if unadopted {
		s.CopiedAt = s.Promotion.PromotedAt
	}
	return err
}

// Epoch returns the epoch of this node's state, and whether its cluster has, or had, a standby site.
func (n *Node) Epoch() (current uint64, sites bool) {
	_, m := n.current()
	if m == nil {
		return 0, false
	}
	applied, _ := m.machine.Applied()
	return epoch.Of(applied), epoch.Of(applied) > 0 || m.hasSites.Load()
}

// timestampOf returns nil for 0.
func timestampOf(t fsm.LogTime) *timestamppb.Timestamp {
	if t == 0 {
		return nil
	}
	return timestamppb.New(t.Time())
}

// SwitchSite makes another site the active one, without losing a write.
func (n *Node) SwitchSite(ctx context.Context, c core.Caller, r *conclavev1.SwitchSiteRequest) (*conclavev1.SwitchSiteResponse, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	act := core.Act{Path: "sys/sites/switch", Like: "sys/members/transfer", Unmetered: true, Capability: policy.CapabilityUpdate, Sudo: true}
	if _, err := m.services.Pipeline.Perform(ctx, c, act, r.Site, func() error { return m.switchSite(ctx, r.Site) }); err != nil {
		return nil, err
	}
	leader, err := m.newLeader(ctx)
	if err != nil {
		return nil, err
	}
	return &conclavev1.SwitchSiteResponse{LeaderId: leader}, nil
}

func (m *member) switchSite(ctx context.Context, site string) error {
	if sites := m.members.sites(); !slices.Contains(sites, site) {
		return reject(conclavev1.Reason_REASON_NOT_FOUND, "no member is in that site; the cluster has "+strings.Join(sites, " and "),
			"see 'conclave operator site list'; a node joins a site with 'conclave server --site NAME'")
	}
	// A caller that disconnects must not leave voters in both sites.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), switchTimeout)
	defer cancel()
	moves := slices.ContainsFunc(m.node.Sites(), func(s cluster.Site) bool { return s.Name != site && s.Voters > 0 })
	if err := m.node.Change(ctx, cluster.Change{Kind: cluster.ChangeSite, ID: site}); err != nil {
		return explainSwitch(err, site, m.node.Sites())
	}
	if !moves {
		return nil
	}
	m.logger.Info("the active site was switched", "site", site)
	// The request's own record is also written for a site that was active already. This one shows that the votes have moved.
	if err := m.services.Pipeline.Step(ctx, "switch site", "sys/sites/switch/"+site, func(*upkeep.Tx) error { return nil }); err != nil {
		m.logger.Warn("the audit record that names the new site may be missing; run 'conclave operator diagnose'", "site", site, "error", err)
	}
	return nil
}

// explainSwitch words the error of a switch. It is no refusal once the new site has a voter, because that site may lead already, or soon.
func explainSwitch(err error, site string, sites []cluster.Site) error {
	if !slices.ContainsFunc(sites, func(s cluster.Site) bool { return s.Name == site && s.Voters > 0 }) {
		return explainChange(err)
	}
	return &core.Error{Reason: conclavev1.Reason_REASON_UNKNOWN_OUTCOME, Outcome: conclavev1.Outcome_OUTCOME_UNKNOWN,
		Message: fmt.Sprintf("site %s has voters, but the switch is not confirmed (%v); 'conclave operator site list' shows the active site", site, err)}
}

// SiteSilent reports whether no member of another site responds, so that it may have been promoted.
func (n *Node) SiteSilent() bool {
	_, m := n.current()
	return m != nil && slices.ContainsFunc(m.node.Sites(), func(s cluster.Site) bool { return s.Responding == 0 })
}

// jobsStopped implements core.Options.JobsStopped.
func (m *member) jobsStopped() string {
	if !m.hasSites.Load() {
		return ""
	}
	for _, s := range m.node.Sites() {
		if s.Active && sealedsite.Sealed(s.Responding, s.Unsealed) {
			return sealedsite.Warning(sealedsite.Problem(s.Name))
		}
	}
	return ""
}
