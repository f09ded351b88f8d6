package jwt

import (
	"errors"
	"net/netip"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
)

type explainRequest struct {
	loginRequest
	Address engine.Text `json:"address" doc:"address that the login would come from; without it the address ranges of the role are ignored"`
}

type explanation struct {
	Accepted    bool           `json:"accepted"`
	Reason      string         `json:"reason,omitempty" doc:"why a login would be rejected"`
	DisplayName string         `json:"display_name,omitempty"`
	Metadata    auth.Metadata  `json:"metadata,omitempty"`
	Policies    engine.Strings `json:"token_policies,omitempty"`
}

// explain reports what a login would do, to callers whose policy allows this route. A login itself never reveals why it is
// rejected.
func (b *Backend) explain(c *engine.Call, q *explainRequest) (*explanation, error) {
	near := func(*role) bool { return true }
	if q.Address != "" {
		from, err := netip.ParseAddr(string(q.Address))
		if err != nil {
			return nil, &engine.InvalidError{Why: `the field "address" is not an IP address`}
		}
		near = func(r *role) bool { return auth.Admits(r.BoundCIDRs, from) }
	}
	l, err := b.evaluate(c, &q.loginRequest, near)
	if refused, ok := errors.AsType[*auth.CredentialError](err); ok {
		return &explanation{Reason: refused.Why}, nil
	}
	if err != nil {
		return nil, err
	}
	return &explanation{Accepted: true, DisplayName: l.DisplayName, Metadata: l.Metadata, Policies: l.Token.Policies}, nil
}
