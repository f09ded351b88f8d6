package manifest

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

func TestOmissionsOfCredentials(t *testing.T) {
	with := func(change func(*Credential)) Manifest {
		c := LoginToken()
		change(&c)
		return Manifest{Credentials: []Credential{c}}
	}
	for want, m := range map[string]Manifest{
		"<nil>": {Credentials: []Credential{Leased("user", "creds")}, Routes: Routes{Issues: {"creds"}},
			Hooks: Hooks{Effects: struct{ engine.Effects }{}}},
		`names the routes "export"`: {Routes: Routes{ReadsSecret: {"export"}}},
		`names the routes "sign"`:   {Routes: Routes{Issues | Calls: {"sign"}}},
		`"status", which is no`:     {Credentials: []Credential{LoginToken("status")}, Routes: Routes{Other: {"status"}}},
		"needs Name, Cause":         with(func(c *Credential) { c.Storage = "" }),
		"Advice is missing":         with(func(c *Credential) { c.Revocation = Impossible }),
		"needs engine.Effects":      with(func(c *Credential) { c.Revocation = ByLease }),
		"needs issued.Lister":       with(func(c *Credential) { c.Revocation = ByMount }),
		"issued.Signer to find it":  with(func(c *Credential) { c.Cause, c.Revocation, c.Advice = Service, ByHand, "reset it" }),
		"need engine.Inventory":     with(func(c *Credential) { c.Cause = Reader }),
		"needs engine.Issuer":       with(func(c *Credential) { c.Expiry = Inventoried }),
		"scans need Values":         with(func(c *Credential) { c.Storage = Matched }),
		"needs the Storage Matched": with(func(c *Credential) { c.Values = Fields(nil, "config") }),
	} {
		var f faults
		if m.checkCredentials(&f); len(f) > 1 || !strings.Contains(fmt.Sprint(errors.Join(f...)), want) {
			t.Errorf("got %v, want %s", f, want)
		}
	}
}
