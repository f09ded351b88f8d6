package migrate

import (
	"context"
	"slices"
	"strings"
)

// Terraform's state from the source gives an empty plan for what has moved. For the rest, an apply could create new keys or rotate
// passwords, so the report names those resources.

const keepResource = "Before you apply, keep the resource at the source with a provider alias, or remove it from the configuration and with 'terraform state rm'."

// A resource is a type of Terraform's provider for Vault.
type resource struct {
	kind, dir string // the kind of mount, and the path at or below which its items are
	name      string
	plan      string // what Terraform does with it
	next      string
}

const (
	createsKey     = "an apply tries to create a new key under the old name"
	rotatesAccount = "an apply rotates the credential that the source manages"
	applyFails     = "an apply fails"
)

var resources = []resource{
	{"transit", "keys", "vault_transit_secret_backend_key", "an apply tries to create a key that has stayed, or turns on the rotation of one that has moved",
		keepResource + " Apply auto_rotate_period when no application encrypts at the source any more."},
	{"ssh", "config/ca", "vault_ssh_secret_backend_ca", createsKey, keepResource + " If it has private_key, apply it: that imports the key."},
	{"pki", "keys", "vault_pki_secret_backend_key", "a plan fails", keepResource + " Import it again once the key is here."},
	{"pki", "issuer", "vault_pki_secret_backend_root_cert, _intermediate_set_signed or _config_ca", "a plan shows no change, although a CA without its key cannot sign",
		"Do not replace the resource, which would create another CA under the old name. Import the key, or add a CA with another name."},
	{"aws", "config/root", "vault_aws_secret_backend", "an apply writes the source's access key", "Give the cluster its own key in the configuration, and apply it."},
	{"auth/aws", "config/client", "vault_aws_auth_backend_client", applyFails, "Remove access_key and secret_key: the nodes need none."},
	{"aws", "static-roles", "vault_aws_secret_backend_static_role", rotatesAccount, keepResource},
	{"database", "static-roles", "vault_database_secret_backend_static_role", rotatesAccount, keepResource},
	{"ldap", "static-role", "vault_ldap_secret_backend_static_role", rotatesAccount, keepResource},
	{"ldap", "role", "vault_ldap_secret_backend_dynamic_role", applyFails, keepResource},
	{"ldap", "library", "vault_ldap_secret_backend_library_set", applyFails, keepResource},
	{"auth/approle", "role", "vault_approle_auth_backend_role_secret_id", "an apply replaces the secret id", "Start a cut-over first, or deliver the new secret ids."},
	{"auth/token", "create", "vault_token", "an apply replaces the token", "Apply it, and deliver the new tokens."},
	{"identity", "oidc/provider", "vault_identity_oidc_provider", applyFails, keepResource},
	{"identity", "oidc/client", "vault_identity_oidc_client", applyFails, keepResource},
	{"identity", "oidc/scope", "vault_identity_oidc_scope", applyFails, keepResource},
	{"identity", "oidc/assignment", "vault_identity_oidc_assignment", applyFails, keepResource},
}

// terraform names the resources of the items that have stayed at the source, in whole or in part.
func (p *pass) terraform(ctx context.Context, findings []Finding) error {
	mounts, _, err := mountsOf(ctx, p.Source)
	for _, f := range findings {
		m, _ := mountAt(mounts, f.Path)
		i := slices.IndexFunc(resources, func(r resource) bool { return r.kind == m.kind() && within(strings.TrimPrefix(f.Path, m.path), r.dir) })
		if i >= 0 && f.State == Left && f.Why != whyUnseen {
			p.leave(f.Path, "if Terraform manages it as "+resources[i].name+", "+resources[i].plan, resources[i].next)
		}
	}
	return err
}
