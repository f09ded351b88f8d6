// Package sys has the routes that administer a cluster: mounts, policies, capabilities, leases, wrapping and so on. Each file is
// a small table of routes. Their handlers take a core.Call, through which they reach core's subpackages.
//
// Node-level operations (health, unsealing, leadership) have no route here: transports call the node directly. Start at Backend.
package sys

import (
	"github.com/conclave-secrets/conclave/core/alertroutes"
	"github.com/conclave-secrets/conclave/core/approvals/approvalroutes"
	"github.com/conclave-secrets/conclave/core/incidents"
	"github.com/conclave-secrets/conclave/core/internal/reviews"
	"github.com/conclave-secrets/conclave/core/internal/secretsync"
	"github.com/conclave-secrets/conclave/core/internal/workspace"
	"github.com/conclave-secrets/conclave/core/oversight"
	"github.com/conclave-secrets/conclave/core/partners/partnerroutes"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/connection/readonly"
	"github.com/conclave-secrets/conclave/internal/tools"
)

// Backend is the type "system".
type Backend struct{}

func (Backend) Type() string { return "system" }

func (Backend) Summary() string { return "the system backend, which administers the cluster" }

func (Backend) Routes(map[string]string) ([]engine.Route, error) {
	var all []engine.Route
	for _, table := range [][]engine.Route{
		policyRoutes(), passwordRoutes(), mountRoutes(), capabilityRoutes(), wrappingRoutes(), leaseRoutes(),
		policyExplainRoutes(), rotateRoutes(), ceremonyRoutes(), peerUnsealRoutes(), counterRoutes(), openapiRoutes(),
		auditRoutes(), lockedUserRoutes(), quotaRoutes(), pluginRoutes(), tools.Routes("tools/"), versionRoutes(), scheduleRoutes(), memberRoutes(),
		nameRoutes(), uiRoutes(), headerRoutes(), unsupportedRoutes(), identityRoutes(), factorRoutes(), matchRoutes(),
		oversight.Routes(), incidents.Routes(), reviews.Routes(),
		approvalroutes.Routes(), partnerroutes.Routes(),
		alertroutes.Routes(), readonly.Routes(),
		controlRoutes(), projectRoutes(), invitationRoutes(), deviceLoginRoutes(),
		connection.Routes(usersOfConnection), secretsync.Routes(), workspace.Routes(),
	} {
		all = append(all, table...)
	}
	return all, nil
}

// atTop makes a route repeat its data at the top level of the response, as older clients expect.
func atTop(r *engine.Route) { r.Form = engine.AtTop }

// none is an empty response.
type none struct{}
