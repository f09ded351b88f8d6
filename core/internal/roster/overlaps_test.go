package roster_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

const denies = `capabilities = ["deny"]`

// upgraded stores the default policy as 0.4.0 did.
func (g team) upgraded() {
	text := g.Field("sys/policies/acl/default", "policy")
	g.must(g.Pipeline.Commit(g.T.Context(), func(t *upkeep.Tx) error {
		return t.PutNamed(txn.SpacePolicy, &storev1.Policy{Name: "default", Text: text}, "default")
	}))
}

func (a api) reads(path string) bool { return a.Read("secret/data/"+path, nil) == nil }

// assign returns the warnings.
func (g team) assign(role, body string) string {
	return strings.Join(g.Must(g.Root, write, "identity/role/"+role, body).Warnings, "\n")
}

func (g team) overrides() (o projects.Overrides) {
	g.must(g.root.Read(projects.OverridesPath, &o))
	return o
}

func TestRolesLiftNoDenyOrCondition(t *testing.T) {
	g := newTeam(t)
	g.AdminWrite("identity/group/name/security", `{}`)
	g.PutPolicy("default", g.Field("sys/policies/acl/default", "policy")) // this keeps the setting
	n := 0
	for _, pattern := range []string{"*", "secret/data/*", "secret/data/shop/*", "secret/data/+/production/*", "secret/data/shop/production/*"} {
		for _, body := range []string{denies, readOnly + `required_reason = true`, readOnly + `mfa_methods = ["app"]`,
			readOnly + `min_wrapping_ttl = "1s"`, readOnly + strings.Replace(approved, "update", "read", 1)} {
			for _, name := range []string{"shop/viewer", "shop/production/maintainer", "admin"} {
				n++
				who := fmt.Sprint("user", n)
				a := g.holder(who, rule(pattern, body))
				said := g.assign(name, fmt.Sprintf(`{"users": "sso/%s"}`, who))
				var secret struct{ Data map[string]string }
				err := a.Read("secret/data/shop/production/db", &secret)
				if len(secret.Data) > 0 {
					t.Errorf("%s lifts %s on %s: %v", name, body, pattern, err)
				}
				coretest.WantText(t, said, fmt.Sprintf("for sso/%s, the deny or conditions of the rule for %q in the policy %s also apply", who, pattern, who))
			}
		}
	}
	if g.overrides().Enabled || g.Field("sys/controls/check", "role_overlaps") != "[]" {
		t.Error("a new cluster reports that roles override rules")
	}
}

func TestAnUpgradedClusterOverridesRulesForAWholeMount(t *testing.T) {
	g := newTeam(t)
	g.upgraded()
	g.PutPolicy("default", g.Field("sys/policies/acl/default", "policy")) // this keeps the setting
	wide, narrow, boss := g.holder("wide", rule("secret/data/*", denies)), g.holder("narrow", rule("secret/data/shop/*", denies)),
		g.holder("boss", rule("secret/data/*", denies))
	g.AdminWrite("identity/group/name/staff", `{"add_entities": ["sso/wide", "sso/narrow"]}`)
	g.AdminWrite("sys/auth/apps", `{"type": "approle"}`)
	g.AdminWrite("auth/apps/role/web", `{"token_policies": "wide"}`)
	const overrides = `the role shop/viewer overrides the deny or conditions of the rule for "secret/data/*" in the policy wide`
	coretest.WantText(t, g.assign("shop/viewer", `{"groups": "staff"}`), "for sso/wide, "+overrides, "for sso/narrow, the deny or conditions")
	coretest.WantText(t, g.assign("shop/viewer", `{"accounts": "auth/apps/role/web"}`), "for apps/web, "+overrides)
	g.assign("admin", `{"users": "sso/boss"}`)
	g.must(projects.Create(g.root, projects.Project{Name: "wiki"}))
	g.AdminWrite("secret/data/wiki/db", `{"data": {"k": "v"}}`)
	state := func() string {
		return fmt.Sprint(wide.reads("shop/staging/db"), wide.reads("bank/staging/db"), narrow.reads("shop/staging/db"), boss.reads("wiki/db"),
			g.overrides().Enabled, g.Field("sys/policies/acl/roles/shop/viewer", "overrides_mount_rules") == "true")
	}
	if got := state(); got != "true false false true true true" {
		t.Errorf("after the upgrade: %s", got)
	}
	coretest.WantText(t, g.Field("sys/controls/check", "role_overlaps"), "sso/wide", "sso/narrow", "sso/boss")

	g.refused(g.holder("ops", rule("sys/*", writable)).Delete(projects.OverridesPath), "permission denied")
	snapshot := g.Snapshot()
	g.must(g.root.Delete(projects.OverridesPath))
	coretest.WantText(t, g.Audit.Text(), "only add capabilities")
	if got := state(); got != "false false false false false false" || g.Field("sys/controls/check", "role_overlaps") != "[]" {
		t.Errorf("after switching overrides off: %s", got)
	}
	coretest.WantText(t, fmt.Sprint(g.RestoreChanges(snapshot, core.RestoreOptions{DryRun: true})), "overrides rules for a whole mount again")
}

// In an upgraded cluster, the policy of admin has rules for as many projects as fit.
func TestProjectsAreNotLimitedByTheRoleAdmin(t *testing.T) {
	testenv.Extended(t)
	g := newTeam(t)
	g.upgraded()
	boss := g.member("boss")
	g.assign("admin", `{"users": "sso/boss"}`)
	environments := strings.Fields("a b c d e f g h i j k l m n o p")
	size := 0
	for i := 0; size < 2*policy.MaxText; i++ {
		p := projects.Project{Name: fmt.Sprintf("%040d", i), Mount: "secret/", Environments: environments}
		g.must(projects.Create(boss, p))
		size += len(projects.AdminText([]projects.Project{p})) - len(projects.AdminText([]projects.Project{}))
	}
	if !boss.reads("shop/staging/db") {
		t.Error("the administrator cannot read a secret")
	}
}

func TestTheSecurityOfficer(t *testing.T) {
	g := newTeam(t)
	officer, dev := g.member("officer"), g.member("dev")
	g.must(projects.Assign(g.root, role("security"), user("sso/officer")))
	g.must(projects.Assign(g.root, role("shop/developer"), user("sso/dev")))
	g.must(officer.Write("sys/identity/off/sso/dev", map[string]any{"reason": "stolen laptop"}, nil))
	if dev.reads("shop/staging/db") || officer.reads("shop/staging/db") {
		t.Error("the suspended user or the officer reads a secret")
	}
	g.must(officer.Delete("sys/identity/off/sso/dev"))
	g.must(officer.Read("sys/alerts/search", nil))
	g.refused(projects.Assign(officer, role("shop/viewer"), user("sso/officer")), "permission denied")
	for _, path := range []string{"sys/alerts/channels/out", "sys/policies/acl/own", "auth/token/create", "secret/data/shop/staging/db"} {
		g.refused(officer.Write(path, map[string]any{}, nil), "permission denied")
	}
}

func TestAnAssignmentUpdatesThePolicyOfAnEarlierRelease(t *testing.T) {
	g := newTeam(t)
	current := projects.AuditorText()
	older := current[:strings.LastIndex(current, "path ")]
	for stored, want := range map[string]string{older: current, older + rule("own", readOnly): older + rule("own", readOnly)} {
		g.PutPolicy("roles/auditor", stored)
		g.must(projects.Assign(g.root, role("auditor")))
		if got := g.Field("sys/policies/acl/roles/auditor", "policy"); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	}
}
