// Package approvalroutes keeps the released names of the routes that are now in core/internal/feature/approvals.
//
// Deprecated: The system backend of package sys has these routes.
package approvalroutes

import (
	"github.com/conclave-secrets/conclave/core/internal/feature/approvals"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/approval"
)

// The responses of the routes.
type (
	Request    = approval.Request
	Entity     = approval.Entity
	Vote       = approval.Vote
	Factor     = approval.Factor
	Requests   = approval.Requests
	Rule       = approval.Rule
	Offer      = approval.Offer
	OfferTerms = approval.OfferTerms
	Offers     = approval.Offers
)

// The states in the responses.
const (
	Waiting  = approval.Waiting
	Approved = approval.Approved
	Refused  = approval.Refused
	Given    = approval.Given
)

// Routes returns the routes.
func Routes() []engine.Route { return approvals.Routes() }
