package jwt

import (
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/auth/authtest"
)

func TestAClaimThatCannotBeMappedGetsAWarning(t *testing.T) {
	m := authtest.NewMount(t, frozen(), nil)
	a := m.Must(t, authtest.Dice(1), authtest.Write("config", configuration()),
		authtest.Write("role/dev", `{"bound_audiences":"conclave","user_claim":"sub","claim_mappings":{"teams":"team","site":"site","absent":"other"}}`),
		login("dev", issuedByUs.Token(t, valid("teams", []string{"a", "b"}, "site", "north"))))
	if len(a.Warnings) != 1 || !strings.Contains(a.Warnings[0], `"teams" is a list`) || a.Login.Metadata["site"] != "north" {
		t.Errorf("got the warnings %q and the metadata %v", a.Warnings, a.Login.Metadata)
	}
}
