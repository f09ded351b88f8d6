package policy_test

import (
	"maps"
	"testing"

	"github.com/conclave-secrets/conclave/policy"
)

// A denied policy name is denied in every spelling that handlers accept. The values of other parameters stay case-sensitive.
func TestDeniedPolicyNames(t *testing.T) {
	p, err := policy.Parse("p", `path "x" {
		capabilities = ["update"]
		denied_parameters = { policies = ["roles/admin"], token_policies = ["Ops-*"], colour = ["red"] }
	}`)
	if err != nil {
		t.Fatal(err)
	}
	acl := policy.Compile(p)
	for _, c := range []struct {
		name    string
		value   any
		allowed bool
	}{
		{"policies", "ROLES/Admin", false},
		{"policies", "a, ROLES/ADMIN", false},
		{"policies", []any{"a", " Roles/Admin"}, false},
		{"policies", ` ["a", "Roles\/admin"]`, false},
		{"token_policies", "ops-eu", false},
		{"policies", `["Roles/Auditor"]`, true},
		{"colour", "RED", true},
	} {
		d := acl.Decide(policy.Request{Path: "x", Capability: policy.CapabilityUpdate, Parameters: maps.All(map[string]any{c.name: c.value})})
		if d.Allowed != c.allowed {
			t.Errorf("%s=%v: got %v, want allowed=%t", c.name, c.value, d.Why, c.allowed)
		}
	}
}
