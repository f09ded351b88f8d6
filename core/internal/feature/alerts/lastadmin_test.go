package alerts_test

import (
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
)

// Automatic suspension takes an administrator only while another user could lift it.
func TestFreezingSparesTheLastAdministrator(t *testing.T) {
	t.Parallel()
	g := coretest.NewAlerts(t)
	g.PutPolicy("boss", `path "*" { capabilities = ["read", "update", "delete", "sudo"] }`)
	g.Must(g.Root, engine.VerbWrite, "sys/alerts/freeze", `{"on": "honey", "limit": 10}`)
	g.Must(g.Root, engine.VerbWrite, "sys/auth/approle", `{"type": "approle"}`)
	g.Must(g.Root, engine.VerbWrite, "auth/approle/role/terraform", `{"token_policies": "boss"}`)
	const boss = `, "token_policies": "boss"`
	first, last, deleted, user := g.NewUser("first", boss), g.NewUser("last", boss), g.NewUser("deleted", boss), g.NewUser("user", "")
	g.Must(deleted, read, "secret/data/prod/db", "")
	g.Must(g.Root, engine.VerbDelete, "auth/userpass/users/deleted", "")

	g.Must(first, read, "secret/data/prod/aws", "")
	g.RunJobs()
	g.Must(last, read, "secret/data/prod/aws", "")
	g.Must(user, read, "secret/data/prod/aws", "")
	g.RunJobs()
	if action := g.AlertFor("userpass/last", alerts.KindHoney).Action; g.TokenValid(first) || g.TokenValid(user) || !g.TokenValid(last) ||
		!strings.Contains(action, "last administrator") {
		t.Errorf("valid: first %v, user %v, last %v (%s)", g.TokenValid(first), g.TokenValid(user), g.TokenValid(last), action)
	}
}
