//go:build unix

package flows

import "testing"

// The view shows roles and keys, issues a token on request, and rotates a key.
func TestIdentityTokens(t *testing.T) {
	w := newWorld(t)
	w.write("identity/oidc/config", object{"issuer": "https://conclave.example.com"})
	w.write("identity/oidc/key/signer", object{"algorithm": "ES256", "allowed_client_ids": "*"})
	w.write("identity/oidc/role/deploy", object{"key": "signer", "subject": "role", "client_id": "sts.amazonaws.com"})
	w.user("tom", `path "identity/oidc/*" { capabilities = ["list", "read", "update"] }`)
	tab := w.person("tom")
	tab.Go(w.origin + "/ui/identity-tokens")
	tab.Sees("https://conclave.example.com/v1/identity/oidc", "role:deploy", "sts.amazonaws.com", "ES256")
	tab.Lacks("Your token")
	tab.Click("Get a token of deploy")
	tab.Sees("Your token")
	tab.Check("identity-tokens")
	tab.Click("Rotate signer")
	tab.Sees("The key is rotated.")
}
