package core_test

import (
	"encoding/base64"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
)

// A scan learns that a password is revoked only once the database rejects it, and only if no other secret still has it.
func TestAScanLearnsThatAStaticRoleHasRevokedAPassword(t *testing.T) {
	t.Parallel()
	const readsRoles = `path "db/*" { capabilities = ["read"] }`
	o, database := coretest.NewWebhookStaticRole(t, "")
	o.RaiseLevel()
	leaked := o.StaticCredential(o.Root)
	wantRevoked := func(rules string, want bool) {
		t.Helper()
		scanner := o.NewScanner(rules)
		scanner.Find(leaked.Password)
		coretest.WantText(t, scanner.Traffic.String(), map[bool]string{true: `"revoked":true`, false: `!"revoked"`}[want])
	}
	wantRevoked(readsRoles, false)
	o.Must(o.Root, engine.VerbWrite, "db/rotate-role/two", "")
	wantRevoked(readsRoles, false)

	o.Must(o.Root, engine.VerbWrite, "db/rotate-role/two", `{"end_grace": true}`)
	if database.Password(leaked.Username) == leaked.Password {
		t.Fatal("the database still accepts the password")
	}
	wantRevoked(readsRoles, true)

	o.Must(o.Root, engine.VerbWrite, "secret/data/hidden", `{"data": {"password": "`+leaked.Password+`"}}`)
	wantRevoked(readsRoles, false)
}

// "Stored, but you may not see where" would make a scanner treat the password as valid.
func TestAHiddenRolesRevokedPasswordIsNotReportedAsStored(t *testing.T) {
	t.Parallel()
	o, _ := coretest.NewWebhookStaticRole(t, "")
	o.RaiseLevel()
	leaked := o.StaticCredential(o.Root)
	o.Must(o.Root, engine.VerbWrite, "db/rotate-role/two", `{"now": true}`)
	scanner := o.NewScanner("")
	outputs, err := scanner.Evaluate(leaked.Password)
	if err != nil {
		t.Fatal(err)
	}
	told := o.Must(scanner.Caller, engine.VerbWrite, "sys/match/tell", `{"outputs": "`+base64.StdEncoding.EncodeToString(outputs[0])+`"}`)
	coretest.WantText(t, coretest.DataJSON(t, told), `"kept":false`)
}
