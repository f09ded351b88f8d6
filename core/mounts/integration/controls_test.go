package integration_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// wantWarning sends a request as root, and checks that its warnings contain some texts.
func wantWarning(f coretest.Org, verb engine.Verb, path, body string, want ...string) {
	f.T.Helper()
	got := strings.Join(f.Must(f.Root, verb, path, body).Warnings, "\n")
	for _, text := range want {
		if !strings.Contains(got, text) {
			f.T.Errorf("%s: no warning has %q:\n%s", path, text, got)
		}
	}
}

func dangling(f coretest.Org, want ...string) {
	f.T.Helper()
	found := coretest.Data(f.T, f.Must(f.Root, read, "sys/controls/check", ""))["dangling"].([]any)
	if len(found) != len(want) {
		f.T.Fatalf("dangling: got %v, want %q", found, want)
	}
	for i, text := range want {
		if !strings.Contains(fmt.Sprint(found[i]), text) {
			f.T.Errorf("dangling: got %v, want %q", found[i], text)
		}
	}
}

func needsMFA(f coretest.Org, mount, name string, want bool) {
	f.T.Helper()
	if got := f.Login(mount, name, `{}`) == nil; got != want {
		f.T.Errorf("%s/%s needs MFA: %v, want %v", mount, name, got, want)
	}
}

var conditions = []string{`mfa_methods = ["app"]`, `required_reason = true`, `required_reason_pattern = "T-.*"`,
	`control_group = { factor "x" { identity { group_names = ["ops"], approvals = 1 } } }`}

func TestNewTokenCannotShedConditions(t *testing.T) {
	f := coretest.NewOrg(t)
	f.PutPolicy("wide", `path "secret/*" { capabilities = ["read"] } path "auth/token/create*" { capabilities = ["update"] }`)
	f.AdminWrite("auth/token/roles/r", `{"allowed_policies": "wide,strict,other"}`)
	f.AdminWrite("identity/group/name/g", `{"policies": "strict", "member_entity_ids": "sso/member"}`)
	direct, member := f.Login("sso", "direct", `{"token_policies": "wide,strict,b"}`), f.Login("sso", "member", `{"token_policies": "wide"}`)
	for _, condition := range conditions {
		f.PutPolicy("strict", `path "secret/data/a" { capabilities = ["read"], `+condition+` }`)
		for _, c := range []struct {
			parent            *core.Auth
			path, body, reads string // reads is "": no token is created
		}{
			{direct, "create", `{"policies": "wide"}`, ""},
			{direct, "create", `{"policies": "wide", "type": "batch"}`, ""},
			{direct, "create-orphan", `{"policies": "wide"}`, ""},
			{direct, "create/r", `{"policies": "wide,other"}`, ""},
			{member, "create-orphan", `{}`, ""},
			{member, "create", `{}`, "bc"},
			{direct, "create/r", `{}`, "bc"},
			{direct, "create", `{"policies": "b"}`, "b"},
		} {
			if r, err := f.Send(coretest.CallerOf(c.parent), write, "auth/token/"+c.path, c.body); (err != nil) != (c.reads == "") {
				t.Errorf("%s: %s %s: %v", condition, c.path, c.body, err)
			} else if err == nil {
				f.WantReadable(r.Auth, c.reads)
			}
		}
	}
}

// Whatever the policies, no move or conversion lets a token read a secret that it could not read before. Real reads are the oracle.
func TestModelMountChangesKeepRestrictions(t *testing.T) {
	const perCluster = 200
	seeds := testenv.Seeds(t, 60)
	for first := 0; first < seeds; first += perCluster {
		t.Run(fmt.Sprint(first), func(t *testing.T) { checkMountChanges(t, first, min(first+perCluster, seeds)) })
	}
}

func checkMountChanges(t *testing.T, firstSeed, endSeed int) {
	secrets := []string{"top", "prod/db", "prod/eu/db", "dev/db"}
	patterns := []string{"*", "top", "prod/*", "prod/db", "prod/eu/*", "pro*", "prod/+/db", "{{identity.entity.name}}/db"}
	rules := []string{`["read"]`, `["read"]`, `["list"]`, `["deny"]`, `["read"], required_parameters = ["x"]`}
	for _, condition := range conditions {
		rules = append(rules, `["read"], `+condition)
	}
	f := coretest.NewOrg(t)
	f.AdminWrite("identity/entity/id/"+f.Login("sso", "u", `{}`).Token.EntityID, `{"name": "dev"}`)
	user, allowed := coretest.CallerOf(f.Login("sso", "u", `{"token_policies": "p,q"}`)), 0
	for seed := firstSeed; seed < endSeed; seed++ {
		dice := rand.New(rand.NewPCG(uint64(seed), 4))
		mount, route := "team/kv", ""
		f.AdminWrite("sys/mounts/"+mount, `{"type": "kv"}`)
		texts := []string{`path "team/*" { capabilities = ["read"] }`, `path "other" { capabilities = ["read"] }`}
		for range 1 + dice.IntN(5) {
			texts[dice.IntN(2)] += fmt.Sprintf("\npath \"%s/%s\" { capabilities = %s }", mount, patterns[dice.IntN(len(patterns))],
				rules[dice.IntN(len(rules))])
		}
		f.PutPolicy("p", texts[0])
		f.PutPolicy("q", texts[1])
		reads := func(name string) bool { _, err := f.Send(user, read, mount+"/"+route+name, ""); return err == nil }
		before := map[string]bool{}
		for _, name := range secrets {
			f.AdminWrite(mount+"/"+name, `{"k": "v"}`)
			before[name] = reads(name)
		}
		for _, step := range dice.Perm(3) {
			to := fmt.Sprint("team/", strings.Repeat("x/", step), "kv")
			if step > 0 {
				f.AdminWrite("sys/remount", `{"from": %q, "to": %q}`, mount, to)
				mount = to
			} else {
				f.AdminWrite("sys/mounts/"+mount+"/tune", `{"options": {"version": "2"}}`)
				route = "data/"
			}
			for _, name := range secrets {
				if !reads(name) {
					continue
				}
				allowed++
				if !before[name] {
					t.Fatalf("seed %d: %s/%s%s has become readable under\n%s", seed, mount, route, name, strings.Join(texts, "\n---\n"))
				}
			}
		}
		f.Must(f.Root, engine.VerbDelete, "sys/mounts/"+mount, "")
	}
	if allowed == 0 {
		t.Error("every read was denied, so the test shows nothing")
	}
}

func TestConversionCarriesOrNamesControls(t *testing.T) {
	f := coretest.NewOrg(t)
	f.AdminWrite("sys/mounts/kv", `{"type": "kv"}`)
	f.AdminWrite("kv/prod/db", `{"k": "v"}`)
	f.AdminWrite("sys/quotas/rate-limit/q", `{"path": "kv/prod", "rate": 1000}`)
	f.PutPolicy("dev", `path "kv/*" { capabilities = ["read", "list", "update"] } path "kv/prod/*" { capabilities = ["deny"] }`)
	f.PutPolicy("wild", `path "+/prod/*" { capabilities = ["read"], required_reason = true }`)
	f.PutPolicy("fields", `path "kv/*" { capabilities = ["update"], denied_parameters = { "k" = [] } }`)
	wantWarning(f, write, "sys/mounts/kv/tune", `{"options": {"version": "2"}}`,
		"policy dev: extended", "policy wild: not carried", "policy fields: not carried", "quota q: moves to kv/data/prod")
	user := coretest.CallerOf(f.Login("sso", "u", `{"token_policies": "dev"}`))
	for _, route := range []string{"data", "metadata", "subkeys"} {
		f.MustFail(user, read, "kv/"+route+"/prod/db", "")
	}
	f.MustFail(user, engine.VerbList, "kv/metadata/prod/", "")
	f.MustFail(user, write, "kv/destroy/prod/db", `{"versions": [1]}`)
	dangling(f)
	f.PutPolicy("dev", `path "kv/prod/*" { capabilities = ["deny"] }`) // as Terraform would, from an outdated copy
	dangling(f, "no mount serves kv/prod/* (deny)")
}

func TestMoveCarriesRulesAndQuotas(t *testing.T) {
	f := coretest.NewOrg(t)
	f.AdminWrite("sys/rules", `{"text": %q}`, "rule \"office\" {\n paths = [\"secret/a\"]\n networks = [\"10.0.0.0/8\"]\n on_read = \"refuse\"\n}")
	f.AdminWrite("sys/quotas/rate-limit/q", `{"path": "secret/", "rate": 1000}`)
	f.AdminWrite("sys/insight/owners/secret/a", `{"owner": "ops"}`)
	f.PutPolicy("all", `path "*" { capabilities = ["read"] } path "sys/mounts/secret" { capabilities = ["deny"] }`)
	wantWarning(f, write, "sys/remount", `{"from": "secret", "to": "moved"}`, "rule office: extended to moved/a",
		"quota q: moves to moved", "policy b: these grants")
	user := coretest.CallerOf(f.Login("sso", "u", `{"token_policies": "all"}`))
	f.Must(user, read, "moved/data/b", "")
	for _, path := range []string{"moved/data/a", "sys/mounts/moved", "sys/controls/check"} {
		f.MustFail(user, read, path, "")
	}
	f.MustFail(coretest.CallerOf(f.Login("sso", "u", `{"token_policies": "b"}`)), read, "moved/data/b", "")
	if got := f.Field("sys/insight/owners", "owners"); !strings.Contains(got, "moved/a") {
		t.Errorf("owners: %s", got)
	}
	dangling(f)
	wantWarning(f, engine.VerbDelete, "sys/mounts/moved", "", "rule office", "quota q")
	dangling(f, "moved/a", "secret/a", "quota")
}

// A move that cannot carry all controls changes nothing.
func TestMoveAtTheLimitOfControls(t *testing.T) {
	f := coretest.NewOrg(t)
	for i := range 225 {
		f.PutPolicy(fmt.Sprint("p", i), `path "secret/data/a" { capabilities = ["deny"] }`)
	}
	const move = `{"from": "secret", "to": "moved"}`
	if _, err := f.Send(f.Root, write, "sys/remount", move); err == nil || !strings.Contains(err.Error(), "225 controls") {
		t.Fatalf("got %v", err)
	}
	f.PutPolicy("p0", `path "secret/data/a" { capabilities = ["deny"] } path "moved/data/a" { capabilities = ["deny"] }`)
	wantWarning(f, write, "sys/remount", move, "policy p1:", "policy p99")
}

func TestEnforcementSurvivesRecreation(t *testing.T) {
	f := coretest.NewOrgWithMFA(t, "")
	f.AdminWrite("sys/auth/staff", `{"type": "provider"}`)
	f.AdminWrite("identity/group/name/ops", `{"member_entity_ids": "sso/cy"}`)
	f.AdminWrite("identity/mfa/login-enforcement/e", `{"mfa_method_ids": "app", "auth_method_accessors": "staff", "identity_group_ids": "ops"}`)
	f.PutPolicy("approved", `path "secret/data/a" { capabilities = ["read"], `+conditions[3]+` }`)
	wantWarning(f, engine.VerbDelete, "sys/auth/staff", "", "MFA enforcement e")
	wantWarning(f, engine.VerbDelete, "identity/group/name/ops", "", "MFA enforcement e", "policy approved")
	dangling(f, "approvers", "auth/staff/ does not exist", "group ops does not exist")
	f.Restore(f.Snapshot())
	f.AdminWrite("sys/auth/staff", `{"type": "provider"}`)
	f.AdminWrite("sys/remount", `{"from": "auth/staff", "to": "auth/crew"}`)
	f.AdminWrite("identity/group/name/Ops", `{"member_entity_ids": "sso/cy"}`)
	needsMFA(f, "crew", "dan", true)
	needsMFA(f, "sso", "cy", true)
	needsMFA(f, "sso", "dan", false)
	dangling(f)

	wantWarning(f, engine.VerbDelete, "sys/auth/sso", "", "MFA enforcement e: does not cover the users")
	dangling(f, "whose auth method does not exist")
	f.Must(f.Root, engine.VerbDelete, "sys/auth/crew", "")
	f.AdminWrite("identity/mfa/login-enforcement/e", `{"remove": true, "auth_method_accessors": "crew"}`)
	f.AdminWrite("sys/auth/crew", `{"type": "provider"}`)
	needsMFA(f, "crew", "dan", false)
}

func TestFactorAndEnforcementFollowAJoinedLogin(t *testing.T) {
	for _, how := range []string{"new alias", "moved alias", "merge"} {
		t.Run(how, func(t *testing.T) {
			f := coretest.NewOrg(t)
			f.AdminWrite("identity/mfa/method/totp", `{"method_name": "app", "period": 600, "digits": 8, "enable_self_enrollment": true}`)
			ann, target := f.LoginAnn(), f.AdminWrite("identity/entity", `{"name": "target"}`)
			phone := coretest.TOTPOf(t, f.Must(coretest.CallerOf(ann), write, "sys/mfa/self/app/secret", `{}`))
			f.Must(coretest.CallerOf(ann), write, "sys/mfa/prove", fmt.Sprintf(`{"mfa_payload": {"app": [%q]}}`, phone.Code(0)))
			covered, path, body := `"identity_entity_ids": "userpass/ann"`, "identity/entity-alias", ""
			switch how {
			case "new alias":
				covered, body = `"auth_method_types": "userpass"`, `{"name": "ann", "mount_accessor": "userpass", "canonical_id": "target"}`
			case "moved alias":
				body = fmt.Sprintf(`{"id": %q, "canonical_id": "target"}`, ann.Token.Person.Aliases[0].ID)
			case "merge":
				path, body = "identity/entity/merge", fmt.Sprintf(`{"from_entity_ids": %q, "to_entity_id": %q}`, ann.Token.EntityID, target)
			}
			f.AdminWrite("identity/mfa/login-enforcement/e", `{"mfa_method_ids": "app", %s}`, covered)
			wantWarning(f, write, path, body, "MFA factor of userpass/ann: moves")
			f.ValidateMFA(f.BeginMFA(), phone.Code(0), "used already")
			if got := f.ValidateMFA(f.BeginMFA(), phone.Code(1), "").Token.EntityID; got != target {
				t.Errorf("entity %s, want %s", got, target)
			}
			wantWarning(f, engine.VerbDelete, "identity/entity/id/"+target, "", "MFA factor of userpass/ann")
		})
	}
}
