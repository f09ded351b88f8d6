package security_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// wantState checks the state of a safeguard, and some words of its status.
func (c cluster) wantState(who core.Caller, name, want string, words ...string) {
	c.T.Helper()
	r := c.report(who)
	s := r.Safeguards[slices.IndexFunc(r.Safeguards, func(s safeguard.Status) bool { return s.Name == name })]
	if s.State != want {
		c.T.Errorf("%s is %s, want %s: %+v", name, s.State, want, s)
	}
	coretest.WantText(c.T, fmt.Sprint(s.Affected, s.Assessment.NotExamined), words...)
}

// store writes a record into a mount, as no route would.
func (c cluster) store(mount string, at engine.Path, value any) {
	c.T.Helper()
	err := c.Pipeline.Commit(c.T.Context(), func(t *upkeep.Tx) error {
		table, err := t.Leases.Mounts.Table()
		if err != nil {
			return err
		}
		m, _ := table.Find(mount)
		return engine.PutJSON(t.Engines.Enter(m.ID), at, value)
	})
	if err != nil {
		c.T.Fatal(err)
	}
}

// keyAuth declares who logs in, but can neither list its keys nor say what a login would get now.
type keyAuth struct{ coretest.OpenAuth }

func (keyAuth) Type() string { return "keys" }

func (keyAuth) Manifest(map[string]string) manifest.Manifest {
	key := manifest.Irrevocable(issued.Kind("API key"), "wait", "login")
	return manifest.Manifest{Login: manifest.Login{Users: manifest.Machines}, Credentials: []manifest.Credential{key}, Safeguards: []safeguard.Safeguard{}}
}

func TestMountsOfUnknownTypesAreNotExamined(t *testing.T) {
	t.Parallel()
	catalog := catalogue.Builtin(catalogue.Limits{})
	catalog.Auth["door"], catalog.Engines["door"], catalog.Auth["keys"] = coretest.OpenAuth{}, coretest.OpenAuth{}, keyAuth{}
	c := cluster{coretest.Org{Harness: coretest.NewWithCatalog(t, catalog)}}
	c.RaiseLevel()
	c.mount("auth", "keys")
	c.wantState(c.Root, safeguard.RevokeTokens, safeguard.NotExamined, "auth/keys/: the auth method cannot say")
	c.wantState(c.Root, safeguard.SecretIDLifetime, safeguard.NotExamined, "auth/keys/: the auth method issues credentials")
	c.wantState(c.Root, safeguard.AdminMFA, safeguard.OK)

	c.mount("auth", "door")
	for _, name := range []string{safeguard.AdminMFA, safeguard.TokenLifetime, "password-strength"} {
		c.wantState(c.Root, name, safeguard.NotExamined, "auth/door/: its type has not declared")
	}
	c.wantState(c.Root, "pki-wildcards", safeguard.OK)
	c.mount("mounts", "door")
	c.wantState(c.Root, "pki-wildcards", safeguard.NotExamined, "[door/: its type has not declared")
	c.wantState(c.Root, "old-rekey", safeguard.OK)

	c.strict("pki-wildcards:door/")
	c.wantState(c.Root, "pki-wildcards", safeguard.Accepted)
	c.wantState(c.Root, safeguard.AdminMFA, safeguard.NotExamined)
}

func TestFailedCheckIsNotExaminedAndHidesNoOtherFinding(t *testing.T) {
	c := newCluster(t)
	c.store("pki/", engine.Path{"issuer", "damaged"}, "no issuer")
	c.wantState(c.Root, "crl-urls", safeguard.NotExamined, "pki/: the check has failed", "damaged")
	coretest.WantText(t, fmt.Sprint(c.Must(c.Root, read, safeguard.ReportPath, "").Warnings), "not checked completely: crl-urls")

	c.put("sys/mounts/other", `{"type": "pki"}`)
	c.put("other/root/generate/internal", `{"common_name": "CA", "key_type": "ec"}`)
	c.wantState(c.Root, "crl-urls", safeguard.Open, "[other/]", "pki/: the check has failed")

	limited := c.CallerWith("limited", `path "sys/controls/*" { capabilities = ["read", "sudo"] } path "pki/issuer/*" { capabilities = ["deny"] }`)
	c.wantState(limited, "crl-urls", safeguard.Open, "pki/: the check has failed", "!damaged")
}

func TestOmissionsHideWhatTheCallerIsDenied(t *testing.T) {
	c := newCluster(t)
	c.put("auth/jwt/role/terraform", `{"user_claim": "sub", "bound_subject": "a", "token_policies": "admin"}`)
	c.wantState(c.Root, safeguard.AdminMFA, safeguard.NotExamined, "terraform")
	limited := c.CallerWith("limited", `path "sys/controls/*" { capabilities = ["read", "sudo"] } path "auth/jwt/role/*" { capabilities = ["deny"] }`)
	c.wantState(limited, safeguard.AdminMFA, safeguard.NotExamined, "your policies deny")
	coretest.WantText(t, fmt.Sprint(c.report(limited)), "!terraform")
}

func TestSecretIDsAtTheSourceOfACutOverAreNotExamined(t *testing.T) {
	c := newCluster(t)
	c.put("auth/approle/role/web", `{"secret_id_ttl": "1h", "cutover": true}`)
	c.wantState(c.Root, safeguard.SecretIDLifetime, safeguard.OK)
	c.store("auth/approle/", engine.Path{"cutover", "source"}, map[string]any{"until": c.Now().Add(time.Hour)})
	c.wantState(c.Root, safeguard.SecretIDLifetime, safeguard.NotExamined, "auth/approle/role/web")
	c.Advance(2 * time.Hour)
	c.wantState(c.Root, safeguard.SecretIDLifetime, safeguard.OK)
}

func TestBuiltInRolesAreNotWidenedByAnUpgrade(t *testing.T) {
	c := newCluster(t)
	const wide = `path "sys/*" { capabilities = ["read", "sudo"] }`
	store := func(name, text string) {
		p := &storev1.Policy{Name: name, Text: text, ReviewedOn: "0.4.0"}
		if err := c.Pipeline.Commit(t.Context(), func(t *upkeep.Tx) error { return t.PutNamed(txn.SpacePolicy, p, name) }); err != nil {
			t.Fatal(err)
		}
	}
	store("roles/admin", projects.AdminText([]projects.Project{}))
	store("roles/auditor", projects.AuditorText())
	store("roles/security", projects.SecurityText())
	c.wantState(c.Root, safeguard.WidenedPolicies, safeguard.OK)
	coretest.WantText(t, coretest.DataJSON(t, c.Must(c.Root, read, "sys/controls/check", "")), `"widened_policies":[]`)

	store("roles/auditor", projects.AuditorText()+wide)
	store("roles/admin", wide)
	c.wantState(c.Root, safeguard.WidenedPolicies, safeguard.Open, "[roles/admin roles/auditor]")
}
