package migrate

import (
	"context"
	"slices"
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
		"Check the issuer with 'conclave token identity config read', and make verifiers fetch the cluster's keys.")},
}

// identityTokens copies the issuer, the keys' settings and the roles. It skips a source that has only Vault's built-in key.
func (p *pass) identityTokens(ctx context.Context) {
	const roles, keys = "identity/oidc/role/", "identity/oidc/key/"
	if !p.enters("identity/oidc/") {
		return
	}
	l, err := p.Source.list(ctx, roles)
	p.unseen(ctx, roles, err)
	own, err := p.Source.list(ctx, keys)
	p.unseen(ctx, keys, err)
	if len(l.Keys) > 0 || slices.ContainsFunc(own.Keys, func(name string) bool { return name != "default" }) {
		p.records(ctx, mount{path: "identity/", Type: "identity"}, identityTokenRows)
	}
}
