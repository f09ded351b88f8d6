package sys

import (
	"cmp"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/internal/revoke"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
)

type revokeAccessorRequest struct {
	namedToken
	Issued engine.Bool `json:"issued" doc:"also revoke the orphans, share links and invitations that the token has issued, and report what stays"`
	issuedFields
}

// revokeWithIssued is for a leaked token. It also works after the token has expired, because the accessor contains its key.
func revokeWithIssued(c *core.Call, r *revokeAccessorRequest) (*issued.Report, error) {
	if !r.Issued && !r.Services {
		_, err := revokeAccessor(c, &r.namedToken)
		return nil, err
	}
	progress := engine.Memory[revoke.Progress](c.Call)
	if !c.Continued {
		return nil, r.cut(c, progress)
	}
	result, err := progress.Step(&c.Leases)
	if err != nil || result == nil {
		c.Again()
		return nil, err
	}
	record(c, result)
	denied, err := deny.For(&c.Tokens)
	result.Left = denied.Disclosures(result.Left)
	return &result.Report, err
}

// cut revokes the token in the batch that records the cutoff, so that it cannot issue anything later.
func (r *revokeAccessorRequest) cut(c *core.Call, progress *revoke.Progress) error {
	key, ok, err := tokens.KeyPrefix(c.Tokens.Barrier, r.Accessor)
	if err != nil || !ok {
		return cmp.Or[error](err, errBadAccessor)
	}
	token, err := c.Tokens.TokenByAccessor(r.Accessor)
	if err != nil {
		return err
	}
	if token == nil {
		c.Warn("No token found with this accessor")
	} else if own, _, err := c.Leases.Apart([]*tokens.Token{token}); err != nil || len(own) > 0 {
		return cmp.Or[error](err, &engine.InvalidError{Why: "your own token would be revoked before the request is complete: use another token"})
	}
	if err := r.begin(c, progress, []string{issuer.TokenKey(key)}); err != nil {
		return err
	}
	if err := revoke.StageCutoffs(&c.Leases, progress.Target); err != nil {
		return err
	}
	return revokeToken(c, token, nil)
}
