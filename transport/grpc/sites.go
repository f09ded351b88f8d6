package grpc

import (
	"context"

	"github.com/conclave-secrets/conclave/core"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A siteNode is a Node whose cluster can have a standby site.
type siteNode interface {
	SwitchSite(context.Context, core.Caller, *conclavev1.SwitchSiteRequest) (*conclavev1.SwitchSiteResponse, error)
	PromoteSite(context.Context, core.Caller, *conclavev1.PromoteSiteRequest) (*conclavev1.PromoteSiteResponse, error)
	DrillSite(context.Context, core.Caller, *conclavev1.DrillSiteRequest) (*conclavev1.DrillSiteResponse, error)
}

type sites struct {
	conclavev1.UnimplementedSitesServer
	node siteNode
}

func (s sites) Switch(ctx context.Context, r *conclavev1.SwitchSiteRequest) (*conclavev1.SwitchSiteResponse, error) {
	return s.node.SwitchSite(ctx, caller(ctx), r)
}

func (s sites) Promote(ctx context.Context, r *conclavev1.PromoteSiteRequest) (*conclavev1.PromoteSiteResponse, error) {
	return s.node.PromoteSite(ctx, caller(ctx), r)
}

func (s sites) Drill(ctx context.Context, r *conclavev1.DrillSiteRequest) (*conclavev1.DrillSiteResponse, error) {
	return s.node.DrillSite(ctx, caller(ctx), r)
}
