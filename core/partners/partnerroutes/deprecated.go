// Package partnerroutes keeps the released names of the routes that are now in core/internal/feature/partners.
//
// Deprecated: The system backend of package sys has these routes.
package partnerroutes

import (
	"github.com/conclave-secrets/conclave/core/internal/feature/partners"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/partner"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// The responses of the routes.
type (
	Terms   = partner.Terms
	Partner = partner.Partner
	List    = partner.List
	Report  = partner.Report
	Read    = partner.Read
)

// The states in the responses.
const (
	Active  = partner.Active
	Overdue = partner.Overdue
	Ended   = partner.Ended
)

// Routes returns the routes.
func Routes() []engine.Route { return partners.Routes() }

// Shortcuts returns the further permission checks of the routes: giving a partner access to a path is checked like reading it.
func Shortcuts() []manifest.Shortcut { return partners.Shortcuts() }
