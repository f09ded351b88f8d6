// Package oversight exports the leader's inventory scan, which is in core/internal/feature/insight/reports, to the server.
package oversight

import (
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/feature/insight/reports"
	"github.com/conclave-secrets/conclave/core/internal/feature/rules"
	"github.com/conclave-secrets/conclave/engine"
)

type (
	// A Keeper runs the inventory scan on the leader.
	Keeper = reports.Keeper
	// A Survey is the result of an inventory scan.
	Survey = reports.Survey
)

// Routes returns the routes below sys/insight and sys/rules.
//
// Deprecated: The system backend of package sys has these routes.
func Routes() []engine.Route { return slices.Concat(reports.Routes(), rules.Routes()) }

// MoveOwners rewrites the owners of secrets after a mount has moved.
//
// Deprecated: The system backend of package sys does this.
func MoveOwners(c *core.Call, from, to string) error { return reports.MoveOwners(c, from, to) }
