package workspace_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

const (
	rolePath     = "db/static-creds/two"
	roleUser     = "{{conclave:/" + rolePath + "#username}}"
	rolePassword = "{{conclave:/" + rolePath + "#password}}"
	readsStaging = `path "secret/data/shop/staging/*" { capabilities = ["read"] } `
	readsRole    = `path "` + rolePath + `" { capabilities = ["read"] } `
)

// A roleWorld has a static role that alternates between the users v-a and v-b. The variable LOGIN of staging refers to it.
type roleWorld struct {
	*world
	database *coretest.Webhook
}

func newRoleWorld(t *testing.T) roleWorld {
	h, database := coretest.NewWebhookStaticRole(t, `, "wait_for_readers": "2h"`)
	h.RaiseLevel()
	w := roleWorld{worldOf(coretest.Usage{Harness: h}), database}
	w.Write("sys/auth/approle", `{"type": "approle"}`)
	w.change(w.Root, edits("staging:LOGIN="+roleUser+":"+rolePassword))
	return w
}

// wantLogin checks that a caller gets a user, with the password that the database has for it.
func (w roleWorld) wantLogin(c core.Caller, user string) {
	w.T.Helper()
	w.want(c, "staging", "LOGIN="+user+":"+w.database.Password(user))
}

// roleReads returns the outcomes of the audited reads of the role that do has caused.
func (w roleWorld) roleReads(do func()) string {
	from := len(w.Audit.Entries)
	do()
	var all []string
	for _, e := range w.Audit.Entries[from:] {
		if e.Path == rolePath {
			all = append(all, fmt.Sprint(e.Operation, " ", e.Outcome))
		}
	}
	return strings.Join(all, "; ")
}

func TestAVariableFollowsAStaticRole(t *testing.T) {
	w := newRoleWorld(t)
	web := w.NewApp("web", readsStaging+readsRole)
	equal(t, w.roleReads(func() { w.wantLogin(web, "v-a") }), "read ok") // one read has both fields
	equal(t, w.roleReads(func() { w.cell(w.Root, "staging", "LOGIN") }), "")
	watch := w.Watch(web, shop+"/staging", 0)
	watch.Next()

	before := w.Index()
	w.Write("db/rotate-role/two", "")
	if watch.Next().Index <= before {
		t.Fatal("an earlier change was reported")
	}
	status := func() string { return coretest.DataJSON(t, w.Must(w.Root, read, "db/rotation/two", "")) }
	coretest.WantText(t, status(), `!"late_readers":[]`)
	w.wantLogin(web, "v-b")
	coretest.WantText(t, status(), `"late_readers":[]`)

	resolved := must[environments.Resolved](w.world, web, read, shop+"/staging", "")
	equal(t, fmt.Sprint(resolved.Parts, resolved.StaticRoles), "[{secret/ shop/staging/variables 1}] [{db/ static-creds/two 2}]")
	asKV := coretest.DataJSON(t, w.Must(web, read, "sys/variables/data/shop/staging", ""))
	coretest.WantText(t, asKV, `"version":3`, w.database.Password("v-b"))
}

func TestAReferenceGivesNoMoreThanAReadOfTheRole(t *testing.T) {
	w := newRoleWorld(t)
	for name, rules := range map[string]string{
		"none":   "",
		"denied": `path "db/*" { capabilities = ["read"] } path "` + rolePath + `" { capabilities = ["deny"] }`,
		"reason": `path "` + rolePath + `" { capabilities = ["read"] required_reason = true }`,
	} {
		c := w.NewApp(name, readsStaging+rules)
		w.MustFail(c, read, rolePath, "")
		reads := w.roleReads(func() { coretest.WantText(t, w.resolved(c, "staging"), "permission denied", "may not read "+rolePath) })
		equal(t, reads, "read denied")
		table := coretest.DataJSON(t, w.Must(c, read, shop, `{"environments": "staging", "values": true}`))
		coretest.WantText(t, table, "may not read "+rolePath, "!"+w.database.Password("v-a"), "!v-a")
	}
	w.rejects(w.ann, shop, edits("development:A="+rolePassword), "may not read "+rolePath)
	w.rejects(w.ann, shop, edits("development:A={{conclave:/db/static-creds/missing#password}}"), "may not read db/static-creds/missing", "!no static role")
}

func TestOnlyTheDeclaredFieldsOfAStaticRoleCanBeReferredTo(t *testing.T) {
	w := newRoleWorld(t)
	for target, want := range map[string]string{
		rolePath + "#ttl":                  "has no field ttl",
		"db/static-creds/missing#password": "there is no static role of that name",
		"db/creds/r#password":              "nor the credential of a static role",
		"db/static-roles/two#username":     "nor the credential of a static role",
		rolePath + "/more#password":        "nor the credential of a static role",
	} {
		w.rejects(w.Root, shop, edits("development:A={{conclave:/"+target+"}}"), want)
	}
}

func TestAReferenceToAStaticRoleNamesTheMachinesThatItLocksOut(t *testing.T) {
	w := newRoleWorld(t)
	w.set("development:A=1")
	const readsDevelopment = `path "secret/data/shop/development/*" { capabilities = ["read"] } `
	w.NewApp("with", readsDevelopment+readsRole)
	w.NewApp("without", readsDevelopment)
	result := w.change(w.Root, edits("development:A="+rolePassword))
	equal(t, len(result.Effects[0].LockedOut), 1)
	coretest.WantText(t, result.Effects[0].LockedOut[0], "without")
}

func TestRemovingAStaticRoleNamesTheEnvironmentsThatStop(t *testing.T) {
	const stops = "stops the readers of shop/staging"
	w := newRoleWorld(t)
	moved := w.Write("sys/remount", `{"from": "db", "to": "other"}`)
	coretest.WantText(t, fmt.Sprint(coretest.DataJSON(t, moved), moved.Warnings), stops)
	w.Write("sys/remount", `{"from": "other", "to": "db"}`)
	w.Write("db/roles/two", `{"db_name": "hook", "creation_statements": "x"}`)

	w.Write("sys/security-profile", `{"profile": "strict"}`)
	w.Must(w.Root, engine.VerbDelete, "db/roles/two", "") // it only has the same name
	for _, path := range []string{"db/static-roles/two", "sys/mounts/db"} {
		_, err := w.Send(w.Root, engine.VerbDelete, path, "")
		coretest.WantText(t, fmt.Sprint(err), "the strict security profile rejects this", stops)
	}
	w.wantLogin(w.Root, "v-a")

	w.Write("sys/security-profile", `{"profile": "standard"}`)
	coretest.WantText(t, fmt.Sprint(w.Must(w.Root, engine.VerbDelete, "db/static-roles/two", "").Warnings), stops)
	coretest.WantText(t, w.resolved(w.Root, "staging"), "there is no static role of that name")
}

func TestARestoredVariableGetsTheCurrentPassword(t *testing.T) {
	w := newRoleWorld(t)
	snapshot := w.Snapshot()
	w.Write("db/rotate-role/two", `{"now": true}`)
	w.change(w.Root, edits("staging:LOGIN=text"))
	w.Restore(snapshot)
	w.wantLogin(w.Root, "v-b")
}

func TestAReferenceToAStaticRoleNeedsItsFeatureLevel(t *testing.T) {
	h, _ := coretest.NewWebhookStaticRole(t, "")
	raise := &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: levels.RoleReferences - 1}}}
	result, err := h.Ledger.Propose(t.Context(), raise)
	if err != nil || result.Code != fsm.Applied {
		t.Fatalf("%+v, %v", result, err)
	}
	w := worldOf(coretest.Usage{Harness: h})
	w.rejects(w.Root, shop, edits("staging:A="+rolePassword), "upgrade all nodes first")
}
