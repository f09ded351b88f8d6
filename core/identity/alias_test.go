package identity_test

import (
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
)

// An alias at a mount that ignores case is returned as it was written, also after an update, and matches the user's logins.
func TestAliasIsShownAsWritten(t *testing.T) {
	t.Parallel()
	f := coretest.NewOrg(t)
	f.Must(f.Root, engine.VerbWrite, "auth/userpass/users/bea", `{"password": "correct horse"}`)
	entity := f.AdminWrite("identity/entity", `{"name": "beatrice"}`)
	alias := "identity/entity-alias/id/" + f.AdminWrite("identity/entity-alias", `{"name": "Bea", "mount_accessor": "userpass", "canonical_id": %q}`, entity)
	for _, step := range [][2]string{{`{"custom_metadata": {"desk": "7"}}`, "Bea"}, {`{"name": "bea"}`, "bea"}} {
		f.Must(f.Root, engine.VerbWrite, alias, step[0])
		login := f.Must(f.Root, engine.VerbWrite, "auth/userpass/login/bea", `{"password": "correct horse"}`)
		if got := f.Field(alias, "name"); got != step[1] || login.Auth.Token.EntityID != entity {
			t.Errorf("after %s, the alias is %s, and the login has the entity %s", step[0], got, login.Auth.Token.EntityID)
		}
	}
}
