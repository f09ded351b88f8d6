package profile

import (
	"testing"

	"github.com/conclave-secrets/conclave/policy"
)

func TestWhichPoliciesMakeAnAdministrator(t *testing.T) {
	for text, want := range map[string]bool{
		`path "sys/policies/acl/*" { capabilities = ["update"] }`:    true,
		`path "sys/policy/*" { capabilities = ["update"] }`:          true,
		`path "sys/security-profile" { capabilities = ["update"] }`:  true,
		`path "identity/group/name/*" { capabilities = ["update"] }`: true,
		`path "identity/entity/id/+" { capabilities = ["update"] }`:  true,
		`path "sys/*" { capabilities = ["read", "list"] }`:           false,
		`path "sys/*" { capabilities = ["deny"] }`:                   false,
		`path "secret/*" { capabilities = ["update"] }`:              false,
	} {
		p, err := policy.Parse("test", text)
		if err != nil {
			t.Fatal(err)
		}
		if got := Administers(policy.Compile(p)); got != want {
			t.Errorf("%s: got %v", text, got)
		}
	}
}
