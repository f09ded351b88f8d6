package server

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	"github.com/conclave-secrets/conclave/internal/sites/sealedsite"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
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

// checkSite rejects a join request in two cases. A standby cannot join while a member runs a release without sites, which would make
// it a voter. And a node must name its site if all members have named theirs.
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

// A siteReporter reports the state of the cluster's sites. It changes nothing.
type siteReporter struct {
	nodeID  string
	node    *cluster.Node
	machine *fsm.Machine
	members *memberList

	several atomic.Bool // the members were in several sites at the last refresh
}

func (r *siteReporter) recountSites() { r.several.Store(len(r.members.sites()) > 1) }

// addSiteStatus adds the sites and the epoch to a node's status. The caller must have set the generation of the key shares in it.
func (r *siteReporter) addSiteStatus(s *conclavev1.GetStatusResponse, v *fsm.View) error {
	p := r.node.LastPromotion()
	s.Site, s.Epoch = cluster.SiteOf(r.nodeID), max(epoch.Of(v.Index()), p.Epoch())
	for _, site := range r.node.Sites() {
		drill, err := v.Record(txn.DrillKey(site.Name, s.ShareGeneration))
		if err != nil {
			return err
		}
		out := &conclavev1.Site{Name: site.Name, Active: site.Active, Members: uint32(site.Members), Voters: uint32(site.Voters),
			Responding: uint32(site.Responding), Unsealed: uint32(site.Unsealed), ReplicatedAt: timestampOf(site.Replicated), Lag: durationpb.New(site.Lag)}
		s.Sites = append(s.Sites, out)
		if drill != nil {
			out.DrilledAt = timestampOf(drill.Written)
		}
	}
	if p.Term == 0 {
		return nil
	}
	s.Promotion = promotionToProto(p)
	unadopted, err := leases.Promoted(v)
	if unadopted {
		s.CopiedAt = s.Promotion.PromotedAt
	}
	return err
}

// Epoch returns the epoch of this node's state, and whether its cluster has, or had, a standby site.
func (n *Node) Epoch() (current uint64, sites bool) {
	_, m := n.identityAndMember()
	if m == nil {
		return 0, false
	}
	applied, _ := m.machine.Applied()
	return epoch.Of(applied), epoch.Of(applied) > 0 || m.sites.several.Load()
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
	if _, err := m.services.Pipeline.Perform(ctx, c, act, r.Site, func() error { return m.changes.switchSite(ctx, r.Site) }); err != nil {
		return nil, err
	}
	leader, err := m.changes.awaitNewLeader(ctx)
	if err != nil {
		return nil, err
	}
	return &conclavev1.SwitchSiteResponse{LeaderId: leader}, nil
}

// SiteSilent reports whether there is another site of which no member responds. That site may have been promoted without this node's
// knowledge.
func (n *Node) SiteSilent() bool {
	_, m := n.identityAndMember()
	return m != nil && slices.ContainsFunc(m.node.Sites(), func(s cluster.Site) bool { return s.Responding == 0 })
}

// whyJobsAreStopped returns a warning if the active site is sealed, because the leader then runs no background jobs. Otherwise it
// returns "".
func (r *siteReporter) whyJobsAreStopped() string {
	if !r.several.Load() {
		return ""
	}
	for _, s := range r.node.Sites() {
		if s.Active && sealedsite.Sealed(s.Responding, s.Unsealed) {
			return sealedsite.Warning(sealedsite.Problem(s.Name))
		}
	}
	return ""
}

// siteMetrics returns the metrics of the sites. They are available on a sealed node too.
func (r *siteReporter) siteMetrics(context.Context) (metrics.Samples, error) {
	cfg, _, err := appliedSealConfig(r.machine)
	if err != nil {
		return nil, err
	}
	s := &conclavev1.GetStatusResponse{ShareGeneration: cfg.Generation}
	if err := readApplied(r.machine, func(v *fsm.View) error { return r.addSiteStatus(s, v) }); err != nil {
		return nil, err
	}
	standby := !cluster.IsReader(r.nodeID) && r.members.isStandby(r.nodeID)
	all := metrics.Samples{metrics.Standby.Whether(standby), metrics.Epoch.Is(float64(s.Epoch)), metrics.Fenced.Whether(r.node.Fenced())}
	for _, site := range s.Sites {
		if !site.Active {
			all = append(all, metrics.StandbyLag.Is(site.Lag.AsDuration().Seconds(), site.Name), metrics.StandbyMembers.Is(float64(site.Members), site.Name),
				metrics.StandbyResponding.Is(float64(site.Responding), site.Name), metrics.StandbyDrilled.Is(float64(site.DrilledAt.GetSeconds()), site.Name))
		}
	}
	return all, nil
}
