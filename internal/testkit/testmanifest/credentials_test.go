package testmanifest

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

func TestOmissionsOfCredentials(t *testing.T) {
	with := func(change func(*manifest.Credential)) manifest.Manifest {
		c := manifest.LoginToken()
		change(&c)
		return manifest.Manifest{Credentials: []manifest.Credential{c}}
	}
	for want, m := range map[string]manifest.Manifest{
		"<nil>": {Credentials: []manifest.Credential{manifest.Leased("user", "creds")}, Routes: manifest.Routes{manifest.Issues: {"creds"}},
			Hooks: manifest.Hooks{Effects: struct{ engine.Effects }{}}},
		`names the routes "export"`: {Routes: manifest.Routes{manifest.ReadsSecret: {"export"}}},
		`names the routes "sign"`:   {Routes: manifest.Routes{manifest.Issues | manifest.Calls: {"sign"}}},
		`"status", which is no`:     {Credentials: []manifest.Credential{manifest.LoginToken("status")}, Routes: manifest.Routes{manifest.Other: {"status"}}},
		"needs Name, Cause":         with(func(c *manifest.Credential) { c.Storage = "" }),
		"Advice is missing":         with(func(c *manifest.Credential) { c.Revocation = manifest.Impossible }),
		"needs engine.Effects":      with(func(c *manifest.Credential) { c.Revocation = manifest.ByLease }),
		"needs issued.Lister":       with(func(c *manifest.Credential) { c.Revocation = manifest.ByMount }),
		"issued.Signer to find it": with(func(c *manifest.Credential) {
			c.Cause, c.Revocation, c.Advice = manifest.Service, manifest.ByHand, "reset it"
		}),
		"need engine.Inventory":     with(func(c *manifest.Credential) { c.Cause = manifest.Reader }),
		"needs engine.Issuer":       with(func(c *manifest.Credential) { c.Expiry = manifest.Inventoried }),
		"scans need Values":         with(func(c *manifest.Credential) { c.Storage = manifest.Matched }),
		"needs the Storage Matched": with(func(c *manifest.Credential) { c.Values = manifest.Fields(nil, "config") }),
	} {
		var f faults
		checkCredentials(&f, &m)
		if len(f) > 1 || !strings.Contains(fmt.Sprint(errors.Join(f...)), want) {
			t.Errorf("got %v, want %s", f, want)
		}
	}
}
