package conformance_test

import (
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
)

// A deny on an issuing path holds at its aliases, and a policy from Vault that grants only an alias keeps working.
func TestAliasesOfIssuingPaths(t *testing.T) {
	t.Parallel()
	g := newTarget(t)
	const update, deny = `"update", "sudo"`, `"deny"`
	all := rule("*", everything, "")
	want := func(denied bool, path, policy string) {
		t.Helper()
		for _, forVault := range []bool{false, true} {
			g.grant(policy, forVault)
			// The handler runs after the policy check, so it does not matter whether it accepts the request.
			if _, err := g.send(g.caller, request{write, path, `{}`}); coretest.IsDenied(err) != denied {
				t.Errorf("%s: got %v, with written_for_vault=%v and\n%s", path, err, forVault, policy)
			}
		}
	}
	for path, aliases := range map[string]string{
		"ssh/sign/web":                     "issue/web",
		"pki/sign/web":                     "issue/web issuer/default/sign/web issuer/default/issue/web",
		"pki/issue/web":                    "issuer/default/issue/web",
		"pki/sign-verbatim":                "sign-verbatim/web issuer/default/sign-verbatim issuer/default/sign-verbatim/web",
		"pki/sign-verbatim/web":            "issuer/default/sign-verbatim/web",
		"pki/issuer/default/sign-verbatim": "issuer/default/sign-verbatim/web",
		"pki/root/sign-intermediate":       "issuer/default/sign-intermediate",
		"pki/root/sign-self-issued":        "issuer/default/sign-self-issued",
		"pki/acme/new-eab":                 "roles/web/acme/new-eab issuer/default/acme/new-eab issuer/default/roles/web/acme/new-eab",
		"pki/roles/web/acme/new-eab":       "issuer/default/roles/web/acme/new-eab",
		"pki/issuer/default/acme/new-eab":  "issuer/default/roles/web/acme/new-eab",
	} {
		mount, reason := path[:4], rule(path, update, "required_reason = true")
		for alias := range strings.FieldsSeq(aliases) {
			alias = mount + alias
			exact := rule(alias, update, "")
			want(true, alias, all+rule(path, deny, ""))
			want(false, alias, exact+rule(path, deny, ""))
			want(true, alias, all+rule(path, `"read"`, ""))
			want(true, alias, all+reason)
			want(false, alias, exact)
			want(false, alias, exact+reason)
			want(false, alias, exact+rule(mount+"*", deny, ""))
			want(false, path, all+rule(alias, deny, ""))
		}
	}
	want(false, "pki/issuer/default/issue/web", rule("pki/issuer/*", update, ""))
	want(false, "pki/issuer/default/issue/web", rule("pki/+/+/+/web", update, ""))
	want(false, "pki/issue/web", rule("pki/*", update, `allowed_parameters = { "common_name" = [] }`))
	want(false, "pki/issuer/default/issue/web", all+rule("pki/sign/other", deny, ""))
}
