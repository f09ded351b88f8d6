package core_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
)

// Who draws secret ids writes metadata for people. Templates of policies know the bearer by what
// the owner of the role has fixed, and by nothing else.
func TestTemplatesTrustTheOwnerOfARole(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	o.raise()
	o.must(o.root, write, "sys/auth/approle", `{"type": "approle"}`)
	o.policy("own", strings.ReplaceAll(`path "secret/data/{{identity.entity.aliases.ACC.metadata.team}}" { capabilities = ["read"] }
path "secret/data/{{identity.entity.aliases.ACC.metadata.role_name}}" { capabilities = ["read"] }
path "auth/token/create" { capabilities = ["update"] }`,
		"ACC", data(t, o.must(o.root, read, "sys/auth/approle", ""))["accessor"].(string)))
	for _, team := range []string{"red", "blue", "ci"} {
		o.must(o.root, write, "secret/data/"+team, `{"data": {"k": "v"}}`)
	}
	o.must(o.root, write, "auth/approle/role/ci", `{"token_policies": "own", "role_id": "ci", "token_period": "1h"}`)
	login := func() *core.Auth {
		id := data(t, o.must(o.root, write, "auth/approle/role/ci/secret-id", `{"metadata": {"team": "red", "host": "h1"}}`))["secret_id"]
		return o.must(core.Caller{}, write, "auth/approle/login", fmt.Sprintf(`{"role_id": "ci", "secret_id": %q}`, id)).Auth
	}
	reads := func(who string, a *core.Auth, want string) {
		t.Helper()
		var got []string
		for _, team := range []string{"red", "blue", "ci"} {
			if _, err := o.do(callerOf(a), read, "secret/data/"+team, ""); err == nil {
				got = append(got, team)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s reads %q, want %q", who, got, want)
		}
	}
	first := login()
	if first.Token.Metadata["host"] != "h1" || first.Token.Metadata["team"] != "red" {
		t.Errorf("people read %v", first.Token.Metadata)
	}
	reads("who chose a team with a secret id", first, "ci")
	reads("the child of that token", o.must(callerOf(first), write, "auth/token/create", `{}`).Auth, "ci")
	o.must(o.root, write, "auth/approle/role/ci", `{"alias_metadata": {"team": "blue"}}`)
	if got := fmt.Sprintf("%s", o.must(o.root, read, "auth/approle/role/ci", "").Data); !strings.Contains(got, `"alias_metadata":{"team":"blue"}`) {
		t.Errorf("the role reads %s", got)
	}
	second := login()
	reads("a member of the team that the owner fixed", second, "blue ci")
	o.must(callerOf(first), write, "auth/token/renew-self", "")
	reads("whose token is renewed", first, "blue ci")
	o.must(o.root, write, "auth/approle/role/ci", `{"alias_metadata": {}}`)
	o.must(callerOf(second), write, "auth/token/renew-self", "")
	reads("whose token is renewed after the team was taken away", second, "ci")
	o.must(o.root, engine.VerbDelete, "auth/approle/role/ci", "")
}
