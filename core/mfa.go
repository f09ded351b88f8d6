package core

import (
	"strings"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
)

// ProvePath is the route of the system mount at which a token verifies a second factor.
const ProvePath = "mfa/prove"

// neededForMFA reports whether a request is part of verifying a factor, which a rule for sys/* must not itself subject to MFA.
func neededForMFA(p *plan) bool { return strings.HasPrefix(p.access.Path, mounts.SystemPath+"mfa/") }

// AuthOf converts a new token to the form that its caller receives.
func AuthOf(made *tokens.NewToken) *Auth {
	return &Auth{Token: &made.Token, Text: made.Text.Expose(), TTL: made.TTL, Renewable: made.Renewable}
}

// DemandFactor implements auth.Factors.
func (t *mounted) DemandFactor(l *engine.Login) error { return t.tx.Factors.DemandOf(t.id, l) }
