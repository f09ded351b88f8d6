package core_test

import (
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/pki"
)

// A login uses the role as it is now, however recently another login has cached it.
func TestCachedRolesDoNotOutliveAChange(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.NewApp("app", `path "secret/*" { capabilities = ["read"] }`)
	const role, body = "auth/approle/role/app", `{"role_id": "id-app"}`
	from := coretest.CallerAt("10.1.2.3")
	wantPolicy := func(name string) {
		t.Helper()
		for range 2 { // the second login finds the role in the cache
			if got := f.Must(from, engine.VerbWrite, "auth/approle/login", body).Auth.Token.Policies; !slices.Contains(got, name) || len(got) != 2 {
				t.Fatalf("the token has %v, want %s and default", got, name)
			}
		}
	}
	wantPolicy("app")
	before := f.Snapshot()
	f.Write(role, `{"token_policies": "zone"}`)
	wantPolicy("zone")
	f.Restore(before)
	wantPolicy("app")

	// The role is narrowed after the login has read it from the cache, and before the login commits.
	f.Interleave(engine.VerbWrite, role, `{"secret_id_bound_cidrs": "192.0.2.0/24"}`)
	f.MustFail(from, engine.VerbWrite, "auth/approle/login", body)
	f.Write(role, `{"secret_id_bound_cidrs": "10.0.0.0/8"}`)
	wantPolicy("app")
	f.Must(f.Root, engine.VerbDelete, role, "")
	f.MustFail(from, engine.VerbWrite, "auth/approle/login", body)
}

// The same holds for a database role and its config.
func TestCachedDatabaseRolesDoNotOutliveAChange(t *testing.T) {
	t.Parallel()
	o, db := coretest.NewFakeDB(t)
	o.NewDBUser()
	o.PointDBAt("b")
	if user := o.NewDBUser(); !slices.Equal(db.UsersOn("b"), []string{user.Name}) {
		t.Errorf("the new server has %v", db.UsersOn("b"))
	}
	o.Interleave(engine.VerbWrite, "db/config/main", `{"allowed_roles": "other"}`)
	o.MustFail(o.Root, engine.VerbRead, "db/creds/app", "")
	o.PointDBAt("b")
	o.NewDBUser()
	o.Must(o.Root, engine.VerbDelete, "db/roles/app", "")
	o.MustFail(o.Root, engine.VerbRead, "db/creds/app", "")
}

func TestCachedPKIRolesAndIssuersDoNotOutliveAChange(t *testing.T) {
	t.Parallel()
	f := coretest.NewWith(t, map[string]engine.Backend{"pki": pki.New()})
	f.RaiseLevel()
	f.Must(f.Root, engine.VerbWrite, "sys/mounts/pki", `{"type": "pki"}`)
	f.Must(f.Root, engine.VerbWrite, "pki/root/generate/internal", `{"common_name": "Root", "key_type": "ec", "ttl": "100h"}`)
	const settings, body = `{"key_type": "ec", "ttl": "1h", "allow_subdomains": true, `, `{"common_name": "www.example.com"}`
	f.Must(f.Root, engine.VerbWrite, "pki/roles/web", settings+`"allowed_domains": "example.com"}`)
	for range 2 {
		f.Must(f.Root, engine.VerbWrite, "pki/issue/web", body)
	}
	f.Interleave(engine.VerbWrite, "pki/roles/web", settings+`"allowed_domains": "example.org"}`)
	f.MustFail(f.Root, engine.VerbWrite, "pki/issue/web", body)

	const allowed = `{"common_name": "www.example.org"}`
	f.Must(f.Root, engine.VerbWrite, "pki/issue/web", allowed)
	f.Interleave(engine.VerbWrite, "pki/issuer/default", `{"usage": "read-only"}`)
	f.MustFail(f.Root, engine.VerbWrite, "pki/issue/web", allowed)
}
