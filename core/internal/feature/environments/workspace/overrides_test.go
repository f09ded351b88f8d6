package workspace_test

import (
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
)

func TestOnlyItsOwnerGetsAnOverride(t *testing.T) {
	w := newWorld(t)
	w.set("development:A=shared", "~development:A=mine", "~development:B="+password)
	w.want(w.ann, "development", "A=mine B="+password)
	w.want(w.login("ann"), "development", "A=mine B="+password)
	equal(t, must[environments.Resolved](w, w.ann, read, shop+"/development", `{"overrides": false}`).Variables["A"].Text, "shared")
	equal(t, w.cell(w.ann, "development", "B").Personal, true)

	w.PutPolicy("children", `path "auth/token/create" { capabilities = ["update"] }`)
	parent := w.user("ann", "children,roles/shop/developer")
	child := coretest.CallerOf(w.Must(parent, write, "auth/token/create", "{}").Auth)
	machine := w.NewApp("web", `path "secret/data/shop/*" { capabilities = ["read", "update"] }`)
	bob := w.user("bob", "roles/shop/viewer")
	w.want(child, "development", "A=shared")
	w.want(machine, "development", "A=shared")
	w.want(bob, "development", "A=shared")
	w.want(w.Root, "development", "A=shared")
	w.rejects(child, shop, edits("~development:A=1"), "only a person")
	w.rejects(machine, shop, edits("~development:A=1"), "only a person")
	w.rejects(w.ann, shop, edits("~development:C="+strings.Repeat("x", 300<<10)), "more than 256 KiB")

	w.change(bob, edits("~development:A=bob"))
	w.set("~development:A")
	w.want(bob, "development", "A=bob")
	w.want(w.ann, "development", "A=shared B="+password)
	w.Write("auth/userpass/users/bob", `{"token_policies": "default"}`)
	coretest.WantText(t, w.resolved(w.login("bob"), "development"), "permission denied")
}

func TestOverridesEndWithTheirOwnersAccess(t *testing.T) {
	w := newWorld(t)
	w.set("development:A=shared", "~development:A=mine")
	w.Must(w.Root, read, "sys/identity/off/userpass/ann", "")
	w.want(w.ann, "development", "A=mine")
	image := w.Snapshot()
	w.Write("sys/identity/off/userpass/ann", "{}")
	w.Must(w.Root, engine.VerbDelete, "sys/identity/off/userpass/ann", "")
	w.want(w.login("ann"), "development", "A=shared")
	w.Restore(image)
	w.want(w.login("ann"), "development", "A=shared")

	w.Elapse(1)
	w.change(w.login("ann"), edits("~development:A=mine"))
	w.want(w.login("ann"), "development", "A=mine")
	w.Must(w.Root, engine.VerbDelete, "sys/auth/userpass", "")
	w.Write("sys/auth/userpass", `{"type": "userpass"}`)
	w.want(w.user("ann", "roles/shop/developer"), "development", "A=shared") // someone else with the name
}
