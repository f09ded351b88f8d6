package workspace_test

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/access/environments"
)

// withHeir returns a world in which staging inherits a URL, and has its own host.
func withHeir(t *testing.T) *world {
	t.Parallel()
	w := newWorld(t)
	w.set("development:HOST=dev", "development:URL=//{{conclave:HOST}}", "staging:HOST=stage")
	w.change(w.ann, inherit("staging", "shop/development"))
	return w
}

// notes makes a change, and checks what it says.
func (w *world) notes(c core.Caller, change environments.Change, want ...string) {
	w.T.Helper()
	coretest.WantText(w.T, fmt.Sprint(w.change(c, change).Notes), want...)
}

func rename(environment, from, to string) environments.Change {
	return environments.Change{Rename: &environments.Rename{Environments: []string{environment}, From: from, To: to}}
}

func TestShortReferencesFollowTheReader(t *testing.T) {
	w := withHeir(t)
	w.want(w.ann, "staging", "HOST=stage URL=//stage")
	w.set("~staging:HOST=mine")
	w.want(w.ann, "staging", "HOST=mine URL=//mine")
	equal(t, must[environments.Dependents](w, w.ann, read, "sys/references/secret/shop/development/variables", `{"field": "URL"}`).Value.Text, "//dev")
	coretest.WantText(t, fmt.Sprint(w.Must(w.ann, read, "secret/data/shop/development/variables", "").Warnings), "sys/variables/data/")
	w.rejects(w.ann, shop, edits("development:HOST"), "has no variable HOST")
	w.rejects(w.ann, shop, edits("production:HOST=p", "production:X={{conclave:shop/development/variables#URL}}"), "another environment")
	w.notes(w.ann, edits("development:OLD={{conclave:shop/development/variables#HOST}}"), "OLD ignores the HOST that applies in shop/staging", "with {{conclave:HOST}}")
	w.notes(w.ann, edits("staging:HOST"), "URL is then no longer built from the values of shop/staging")
}

func TestAChangeSaysWhomItStops(t *testing.T) {
	w := withHeir(t)
	narrow := w.user("nat", "roles/shop/development/developer")
	w.set("development:PORT=1", "staging:HIDDEN={{conclave:PORT}}")
	w.rejects(narrow, shop, edits("development:PORT"), "shop/staging, which you may not read", "!HIDDEN")
	w.notes(w.ann, edits("development:DOCKER_HOST=x"), "in shop/staging only with --allow DOCKER_HOST")
	w.notes(w.ann, edits("development:DB="+password), "the role shop/shared/viewer", "nat (developer", "!ann")
	chain := []string{"development:V0=x"}
	for n := range environments.MaxDepth {
		chain = append(chain, fmt.Sprintf("development:V%d={{conclave:V%d}}", n+1, n))
	}
	w.set(chain...)
	w.notes(w.ann, edits("development:V0={{conclave:PORT}}"), "stops the readers of shop/staging: V8")
	coretest.WantText(t, fmt.Sprint(w.Must(w.ann, write, "secret/data/shop/staging/db", `{"data": {"host": "x"}}`).Warnings), "both set it")

	w.Write("identity/group/name/leads", `{"add_entities": "userpass/nat"}`)
	w.Write("sys/projects/shop/protection/production", `{"approvers": "leads"}`)
	preview := w.Must(w.Root, read, "sys/identity/off/userpass/nat", "")
	coretest.WantText(t, fmt.Sprint(preview.Warnings), "too few approvers would be left for the changes of shop/production")
	coretest.WantText(t, fmt.Sprint(w.Write("sys/identity/off/userpass/nat", "").Warnings), "too few approvers are left for the changes of shop/production")
	w.notes(w.ann, edits("production:A=b"), "too few other active members")
}

func TestServices(t *testing.T) {
	w := withHeir(t)
	w.set("development/api:PORT=1", "development/api:discovery.type=x")
	w.notes(w.ann, edits("development/web:PORT=2", "staging/web:HOST=web"), "only with --service")
	w.want(w.ann, "staging/api", "HOST=stage PORT=1 URL=//stage discovery.type=x")
	w.want(w.ann, "staging/web", "HOST=web PORT=2 URL=//web")
	coretest.WantText(t, w.resolved(w.ann, "staging/typo"), "one of api, web, shared")
	equal(t, w.audited(func() { w.resolved(w.ann, "development/api") }),
		"read shop/development/api/variables ok userpass/ann; read shop/development/variables ok userpass/ann")

	w.PutPolicy("no", `path "sys/environments/shop/staging" { capabilities = ["deny"] }`)
	_, err := w.Send(w.user("nat", "no,roles/shop/viewer"), read, "sys/variables/data/shop/staging/api", "")
	coretest.WantText(t, fmt.Sprint(err), "your policies deny")
}

func TestADeletedEnvironmentIsAnError(t *testing.T) {
	w := withHeir(t)
	for _, route := range []string{"data", "metadata"} {
		w.Must(w.Root, engine.VerbDelete, "secret/"+route+"/shop/staging/variables", "")
		coretest.WantText(t, w.resolved(w.ann, "staging"), "is deleted")
	}
	w.notes(w.ann, edits("staging:A=b"), "only the variables of this change")
	w.want(w.ann, "staging", "A=b")
}

func TestRenameAndRollback(t *testing.T) {
	w := withHeir(t)
	w.set("development:API_KEY=k1", "production:X={{conclave:shop/staging/variables#HOST}}")
	w.rejects(w.ann, shop, rename("staging", "HOST", "H"), "rename it there")
	w.rejects(w.ann, shop, rename("development", "HOST", "URL"), "choose another name")
	nat := w.user("nat", "roles/shop/development/developer")
	w.set("staging:HIDDEN=1")
	for _, guess := range []string{"HIDDEN", "OTHER"} {
		w.rejects(nat, shop, rename("development", "API_KEY", guess), "permission denied: a rename must read")
	}
	w.set("staging:HIDDEN")
	w.Advance(time.Second)
	w.change(w.ann, rename("development", "HOST", "H"))
	w.want(w.ann, "staging", "API_KEY=k1 H=stage URL=//stage")
	w.want(w.ann, "production", "X=stage")
	coretest.WantText(t, fmt.Sprint(must[environments.History](w, w.ann, read, shop+"/staging/history", `{"variable": "URL"}`)), "changed", "!added")

	w.Advance(time.Second)
	back := environments.Rollback{To: w.Now()}
	for _, c := range [][2]string{{"k1", "API_KEY=k1 H=dev URL=//dev"}, {"k2", "H=dev NEW_KEY=k2 URL=//dev"}} {
		w.Advance(time.Second)
		w.change(w.ann, rename("development", "API_KEY", "NEW_KEY"))
		w.change(w.ann, edits("development:NEW_KEY="+c[0]))
		must[environments.Result](w, w.ann, write, shop+"/development/rollback", back)
		w.want(w.ann, "development", c[1])
	}
}

func TestARollbackAcrossARenameNamesTheFixForHeirs(t *testing.T) {
	w := withHeir(t)
	back := environments.Rollback{To: w.now(), DryRun: true}
	w.change(w.ann, rename("development", "HOST", "H"))
	notes := func() string {
		return fmt.Sprint(must[environments.Result](w, w.ann, write, shop+"/development/rollback", back).Notes)
	}
	coretest.WantText(t, notes(), "URL is then no longer built from the values of shop/staging", "'conclave env rename H HOST'")
	w.change(w.ann, rename("development", "H", "HOST"))
	coretest.WantText(t, notes(), "!heir", "!no longer")
	w.want(w.ann, "staging", "HOST=stage URL=//stage")
}

func TestASuccessorKeepsRestrictionsAndDependents(t *testing.T) {
	w := withHeir(t)
	w.set("production:X={{conclave:shop/development/variables#HOST}}")
	w.rejects(w.Root, "sys/projects/shop/environments/development/delete", "", "shop/staging inherits")
	w.Write("sys/projects/shop", `{"environments": "dev"}`)
	move := environments.Change{Copy: &environments.Copy{From: "development", To: "dev", Replace: true}}
	w.PutPolicy("no", `path "secret/data/+/development/*" { capabilities = ["deny"] }`)
	w.rejects(w.Root, shop, move, "the policy no restricts")
	w.PutPolicy("no", `path "secret/data/shop/dev*" { capabilities = ["deny"] }`)
	image, back := w.Snapshot(), environments.Rollback{To: w.Now()}
	w.Advance(time.Second)
	w.change(w.Root, move)
	w.rejects(w.Root, shop+"/dev/rollback", back, "renamed from shop/development")
	w.Write("sys/projects/shop/environments/development/delete", "")
	w.want(w.ann, "staging", "HOST=stage URL=//stage")
	w.want(w.ann, "production", "X=dev")
	coretest.WantText(t, w.resolved(w.ann, "development"), "has no environment development")
	coretest.WantText(t, fmt.Sprint(w.RestoreChanges(image, core.RestoreOptions{KeepAccess: true})), "add-environment shop development")
	coretest.WantText(t, w.resolved(w.Root, "dev"), "a restore has removed them", "at the former name")
}

func TestAnImportedExportChangesNothing(t *testing.T) {
	w := withHeir(t)
	w.set("~staging:HOST=mine")
	c := edits("development/api:HOST=dev", "staging:HOST=mine", "staging:URL=//mine", "production:URL=//mine", "development:URL=//dev")
	for i := range c.Edits {
		c.Edits[i].Imported = true
	}
	got := w.change(w.ann, c)
	equal(t, fmt.Sprint(len(got.Differences), len(got.Notes)), "0 5")
}

func TestOnlySettingsAreNotSecret(t *testing.T) {
	w := withHeir(t)
	c := edits("production:LOG_LEVEL=info", "development:API_KEY=k1", "development:LINK={{conclave:HOST}}")
	for i := range c.Edits {
		c.Edits[i].Public = new(true)
	}
	w.notes(w.ann, c, "LINK stays masked")
	equal(t, w.cell(w.ann, "production", "LOG_LEVEL").Value.Text, "info")
	equal(t, cmp.Or(w.cell(w.ann, "development", "API_KEY").Value, w.cell(w.ann, "development", "LINK").Value), nil)
	w.set("production:WEBHOOK=unrecognized")
	r := &coretest.Responder{Usage: w.Usage, Caller: w.Root}
	equal(t, r.Run(r.Open(incident.Wish{Secret: "secret/shop/production/variables"}).ID).Steps[0].Leaked, "WEBHOOK")
}

func TestShortReferencesCountAsUses(t *testing.T) {
	w := withHeir(t)
	equal(t, w.cell(w.ann, "development", "HOST").UsedBy.String(), "URL in shop/development")
	equal(t, w.cell(w.ann, "staging", "HOST").UsedBy.String(), "URL in shop/staging")
	w.set("staging:URL=fixed")
	equal(t, w.cell(w.ann, "staging", "HOST").UsedBy.String(), "")
	w.set("staging:HOST", "staging/api:H={{conclave:HOST}}")
	const uses = "sys/references/secret/shop/development/variables"
	coretest.WantText(t, must[environments.Dependents](w, w.ann, read, uses, "").Uses.String(), "URL in shop/development", "H in shop/staging")
	equal(t, must[environments.Dependents](w, w.user("nat", "roles/shop/development/viewer"), read, uses, "").Hidden, 1)
}

func TestANewMountAtTheSamePathIsNoEmptyEnvironment(t *testing.T) {
	w := withHeir(t)
	w.want(w.ann, "production", "")
	w.Must(w.Root, engine.VerbDelete, "sys/mounts/secret", "")
	w.Advance(time.Second)
	w.Write("sys/mounts/secret", `{"type": "kv-v2"}`)
	w.set("development:HOST=new")
	w.Write("sys/projects/shop", `{"environments": "qa,staging"}`)
	w.want(w.ann, "development", "HOST=new")
	w.want(w.ann, "production", "")
	w.want(w.Root, "qa", "")
	coretest.WantText(t, w.resolved(w.ann, "staging"), "deleted with its earlier mount")
	coretest.WantText(t, w.resolved(w.ann, "staging/api"), "deleted with its earlier mount")
	coretest.WantText(t, fmt.Sprint(must[environments.Table](w, w.ann, read, shop, "")), "deleted with its earlier mount")
	w.Write("sys/projects/shop/environments/staging/delete", "")
	w.Write("sys/projects/shop", `{"environments": "staging"}`)
	w.want(w.Root, "staging", "")
}

func TestAFolderThatCannotBeSelectedIsNoService(t *testing.T) {
	w := withHeir(t)
	w.set("development/api:PORT=1")
	w.Write("secret/data/shop/development/.old/db", `{"data": {"A": "1"}}`)
	equal(t, fmt.Sprint(must[environments.Table](w, w.ann, read, shop, "").Services), "[api]")
}
