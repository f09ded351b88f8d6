package migrate

import (
	"context"
)

// identityTokenRows are below identity/. Vault does not export signing keys, so the cluster generates its own.
var identityTokenRows = []row{
	{path: "oidc/config", kind: Settings, keeps: tokenIssuer},
	{path: "oidc/key/", kind: Settings, shape: func(_ context.Context, _ side, _ string, f fields) error {
		delete(f, "key_id")
		delete(f, "next_rotation")
		return nil
	}},
	{path: "oidc/role/", kind: Settings, lacks: always("the source does not export the keys that sign identity tokens, so the cluster has new ones",
		"Check the issuer with 'conclave identity oidc config read', and make verifiers fetch the cluster's keys.")},
}

// identityTokens copies the issuer, the keys' settings and the roles. A source without roles has only Vault's built-in key, which is skipped.
func (p *pass) identityTokens(ctx context.Context) {
	const roles = "identity/oidc/role/"
	if !p.enters("identity/oidc/") {
		return
	}
	l, err := p.Source.list(ctx, roles)
	if p.unseen(ctx, roles, err); len(l.Keys) > 0 {
		p.records(ctx, mount{path: "identity/", Type: "identity"}, identityTokenRows)
	}
}
