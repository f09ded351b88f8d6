package client

import (
	"context"
	"time"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A Site summarizes the members of one site, without read replicas, as one node last heard from them.
type Site struct {
	Name   string
	Active bool // otherwise it is a standby site

	Members, Voters, Responding, Unsealed int
	// ReplicatedAt is the time up to which the site has all writes; zero: unknown.
	ReplicatedAt time.Time
	Lag          time.Duration
	DrilledAt    time.Time // zero: it has passed no drill
}

func sitesFromProto(all []*conclavev1.Site) (out []Site) {
	for _, s := range all {
		out = append(out, Site{s.GetName(), s.GetActive(), int(s.GetMembers()), int(s.GetVoters()), int(s.GetResponding()), int(s.GetUnsealed()),
			timeFromProto(s.GetReplicatedAt()), s.GetLag().AsDuration(), timeFromProto(s.GetDrilledAt())})
	}
	return out
}

// A Promotion is the forced promotion that began an epoch.
type Promotion struct {
	Epoch        uint64
	Site, NodeID string
	PromotedAt   time.Time // zero in a dry run
	ReplicatedAt time.Time // writes after this time may be lost
}

func promotionFromProto(p *conclavev1.Promotion) *Promotion {
	if p == nil {
		return nil
	}
	return &Promotion{p.GetEpoch(), p.GetSite(), p.GetNodeId(), timeFromProto(p.GetPromotedAt()), timeFromProto(p.GetReplicatedAt())}
}

// SwitchSite makes a standby site the active one without losing a write, and returns the id of the new leader.
func (o Operator) SwitchSite(ctx context.Context, site string) (string, error) {
	got, err := invoke(ctx, o.c, call{activity: activity("switching to site", site), effect: bareWrite, outside: true}, &conclavev1.SwitchSiteRequest{Site: site},
		unary(conclavev1.NewSitesClient, conclavev1.SitesClient.Switch))
	return got.GetLeaderId(), err
}

// PromoteSite makes the site of the client's node the active one, after the active site was lost, and unseals that node. It needs a
// threshold of key shares. It fails with ReasonUnsafe while the active site responds, and with ReasonConflict if another member of
// the site has newer data. Give the client a single address.
func (o Operator) PromoteSite(ctx context.Context, shares []Share) (*Promotion, error) {
	return o.promote(ctx, call{activity: "promoting the standby site", effect: bareWrite, open: true, outside: true},
		&conclavev1.PromoteSiteRequest{Shares: reveal(shares)})
}

// CheckPromotion returns what PromoteSite would, and changes nothing.
func (o Operator) CheckPromotion(ctx context.Context) (*Promotion, error) {
	return o.promote(ctx, call{activity: "checking the standby site", effect: reads, open: true, outside: true}, &conclavev1.PromoteSiteRequest{DryRun: true})
}

func (o Operator) promote(ctx context.Context, k call, request *conclavev1.PromoteSiteRequest) (*Promotion, error) {
	got, err := invoke(ctx, o.c, k, request,
		unary(conclavev1.NewSitesClient, conclavev1.SitesClient.Promote))
	return promotionFromProto(got.GetPromotion()), err
}

// A Drill is the result of a drill that a standby has passed.
type Drill struct {
	Site, NodeID string
	Values       uint64    // how many stored values were decrypted
	ReplicatedAt time.Time // the node had all writes up to this time
}

// DrillSite proves that a threshold of key shares unseals the client's node, a standby, and that it has the data. A sealed node
// stays sealed. Give the client a single address.
func (o Operator) DrillSite(ctx context.Context, shares []Share) (Drill, error) {
	got, err := invoke(ctx, o.c, call{activity: "running a drill", effect: bareWrite, open: true, outside: true}, &conclavev1.DrillSiteRequest{Shares: reveal(shares)},
		unary(conclavev1.NewSitesClient, conclavev1.SitesClient.Drill))
	return Drill{got.GetSite(), got.GetNodeId(), got.GetValues(), timeFromProto(got.GetReplicatedAt())}, err
}

func reveal(shares []Share) (texts []string) {
	for _, s := range shares {
		texts = append(texts, s.Reveal())
	}
	return texts
}
