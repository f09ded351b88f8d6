package workspace_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
)

// restore returns what a restore says about environments, one line for each.
func (w *world) restore(c core.Caller, image []byte, o core.RestoreOptions) (lines []string) {
	w.T.Helper()
	done, err := w.RestoreAndReport(c, image, o)
	if err != nil {
		w.T.Fatal(err)
	}
	w.Advance(time.Second)
	for _, change := range done.DataChanges {
		if change.Kind == "environment" || change.Kind == "unknown" {
			lines = append(lines, change.Name+": "+change.Detail)
		}
	}
	return lines
}

func TestRestoreNamesWhatApplicationsLose(t *testing.T) {
	for _, keepAccess := range []bool{false, true} {
		w := newWorld(t)
		w.set("staging:A=1")
		image := w.Snapshot()
		w.set("staging:B=2", "production:HOST=db")
		const filled = "shop/production: loses all its secrets"
		dry := fmt.Sprint(w.restore(w.Root, image, core.RestoreOptions{KeepAccess: keepAccess, DryRun: true}))
		coretest.WantText(t, dry, filled, "shop/staging loses the variables B.", "!shop/development", "!shop/shared")
		w.want(w.ann, "production", "HOST=db")

		equal(t, fmt.Sprint(w.restore(w.Root, image, core.RestoreOptions{KeepAccess: keepAccess})), dry)
		w.want(w.ann, "staging", "A=1")
		w.want(w.ann, "development", "")
		coretest.WantText(t, w.resolved(w.ann, "production"), "a restore has removed them")

		equal(t, len(w.restore(w.Root, image, core.RestoreOptions{KeepAccess: keepAccess})), 0)
		coretest.WantText(t, w.resolved(w.ann, "production"), "a restore has removed them")
		w.set("production:HOST=new")
		w.want(w.ann, "production", "HOST=new")
	}
}

func TestRestoreDoesNotReportARotatedSecretAsLost(t *testing.T) {
	w := newWorld(t)
	w.set("staging:A=1")
	w.Write("secret/data/shop/staging/mail", `{"data": {"key": "first"}}`)
	w.rotator("shop/staging/mail", "key", "")
	image := w.Snapshot()
	w.Must(w.Root, engine.VerbPatch, "secret/data/shop/staging/mail", `{"data": {"host": "mail"}}`)
	w.Write("secret/rotate/shop/staging/mail", `{"now": true}`)
	before := w.resolved(w.ann, "staging")
	said := w.restore(w.Root, image, core.RestoreOptions{})
	equal(t, w.resolved(w.ann, "staging"), before)
	equal(t, fmt.Sprint(said), "[]")
}

func TestChangesOfMountsNameTheReadersThatTheyStop(t *testing.T) {
	w := newWorld(t)
	w.Write("sys/mounts/team", `{"type": "kv-v2"}`)
	w.Write("team/data/mail", `{"data": {"key": "1"}}`)
	w.change(w.Root, edits("staging:MAIL={{conclave:/team/data/mail#key}}", "development:A=1"))
	w.change(w.Root, inherit("production", "shop/staging"))
	operator := w.CallerWith("operator", `path "sys/*" { capabilities = ["create", "read", "update", "delete", "sudo"] }`)
	move := func(c core.Caller, from, to string) string {
		return strings.Join(w.Must(c, write, "sys/remount", fmt.Sprintf(`{"from": %q, "to": %q}`, from, to)).Warnings, "\n")
	}
	coretest.WantText(t, move(operator, "team", "people"), "readers of shop/staging, which you may not read", "!MAIL")
	coretest.WantText(t, move(w.Root, "people", "team"), "!readers of")
	coretest.WantText(t, move(w.Root, "secret", "kv"), "!readers of")
	coretest.WantText(t, move(w.Root, "team", "people"), "stops the readers of shop/staging: MAIL", "stops the readers of shop/production", "!development")
	move(w.Root, "people", "team")

	w.Write("sys/security-profile", `{"profile": "strict"}`)
	_, err := w.Send(w.Root, engine.VerbDelete, "sys/mounts/team", "")
	coretest.WantText(t, fmt.Sprint(err), "the strict security profile rejects this", "stops the readers of shop/")
}

func TestHistoryHasTheEffectsOfAChange(t *testing.T) {
	w := newWorld(t)
	w.set("development:HOST=dev", "development:PORT=1", "staging:URL=x")
	w.change(w.ann, inherit("staging", "shop/development"))
	w.set("staging:URL=//{{conclave:HOST}}")
	w.set("staging:HOST=stage")
	w.change(w.ann, inherit("staging", ""))
	effects := func(c core.Caller) (all []string) {
		for _, e := range must[environments.History](w, c, read, shop+"/staging/history", "").Events {
			all = append(all, e.Effects...)
		}
		return all
	}
	equal(t, fmt.Sprint(effects(w.ann)), "[shop/staging lost PORT. shop/staging got other values of URL. shop/staging gained HOST, PORT.]")
	coretest.WantText(t, fmt.Sprint(effects(w.user("nat", "roles/shop/staging/viewer"))), "secrets that you may not read", "!PORT", "!HOST")
}

func TestLossInABrokenEnvironmentIsReported(t *testing.T) {
	w := newWorld(t)
	w.Write("secret/data/shop/staging/mail", `{"data": {"key": "1"}}`)
	w.set("staging:URL=" + password)
	w.Write("secret/data/shop/shared/db", `{"data": {"other": "1"}}`)
	w.Write("sys/security-profile", `{"profile": "strict"}`)
	_, err := w.Send(w.Root, engine.VerbDelete, "secret/metadata/shop/staging/mail", "")
	coretest.WantText(t, fmt.Sprint(err), "the strict security profile rejects this", "shop/staging cannot be read now, and will lack the variables KEY")
}

func TestDeletedSecretLocksNobodyOut(t *testing.T) {
	w := newWorld(t)
	w.set("staging:A=1")
	w.PutPolicy("no", `path "secret/data/shop/staging/private" { capabilities = ["deny"] }`)
	nat := w.user("nat", "roles/shop/staging/viewer,no")
	w.Write("secret/data/shop/staging/private", `{"data": {"key": "1"}}`)
	coretest.WantText(t, w.resolved(nat, "staging"), "you may not read")
	w.Must(w.Root, engine.VerbDelete, "secret/data/shop/staging/private", "")
	w.want(nat, "staging", "A=1")
}

func TestMoveAndFullRestoreNameTheMachinesThatTheyLockOut(t *testing.T) {
	o := newOracle(t, 0)
	image := o.Snapshot()
	o.addMachine("late", "roles/shop/staging/viewer")
	said := fmt.Sprint(o.restore(o.Root, image, core.RestoreOptions{DryRun: true}))
	coretest.WantText(t, said, "can then no longer read shop/staging", "approle/late", "!approle/staging")
	equal(t, len(o.restore(o.Root, image, core.RestoreOptions{DryRun: true, KeepAccess: true})), 0)

	dry := coretest.DataJSON(t, o.Must(o.Root, read, "sys/controls/dependents", `{"mount": "secret", "change": "move", "to": "kv"}`))
	moved := fmt.Sprint(o.Write("sys/remount", `{"from": "secret", "to": "kv"}`).Warnings)
	for _, said := range []string{dry, moved} {
		coretest.WantText(t, said, "can then no longer read shop/staging", "approle/narrow-staging", "!approle/staging", "!approle/team")
	}
	coretest.WantText(t, o.resolved(o.machines["approle/narrow-staging"], "staging"), "denied")
	o.want(o.machines["approle/staging"], "staging", "A=1")
}

func TestDryRunsSayWhatTheStrictProfileRejects(t *testing.T) {
	o := newOracle(t, 0)
	o.change(o.Root, edits("staging:B={{conclave:/team/data/keys#A}}"))
	dryRuns := func() []string {
		_, page := o.browser.post("/ui/versions/team/keys", url.Values{"delete": {"1"}})
		equal(t, strings.Contains(page, "Delete it anyway"), !strings.Contains(page, "strict security profile"))
		return []string{
			page,
			coretest.DataJSON(t, o.Must(o.Root, read, "sys/controls/dependents", `{"mount": "team", "change": "delete"}`)),
			coretest.DataJSON(t, o.Must(o.Root, read, "sys/projects/shop/deletion", "")),
			coretest.DataJSON(t, o.Must(o.Root, read, "sys/projects/shop/deletion", `{"environment": "production"}`)),
		}
	}
	for _, said := range dryRuns() {
		coretest.WantText(t, said, "!strict security profile", "shop")
	}
	o.Write("sys/security-profile", `{"profile": "strict", "exceptions": "secret-id-lifetime"}`)
	for _, said := range dryRuns() {
		coretest.WantText(t, said, "strict security profile rejects this")
	}
	o.want(o.Root, "staging", "A=1 B=1")
	o.Write("sys/security-profile", `{"exceptions": "secret-id-lifetime,deletions:sys/mounts/team"}`)
	coretest.WantText(t, dryRuns()[1], "!strict security profile")
	o.Must(o.Root, engine.VerbDelete, "sys/mounts/team", "")

	_, err := o.Send(o.machines["approle/staging"], read, "sys/projects/shop/deletion", "")
	equal(t, coretest.IsDenied(err), true)
}

func TestChangeWarnsOfAVersionThatExpires(t *testing.T) {
	w := newWorld(t)
	w.set("staging:A=1")
	w.Write("secret/metadata/shop/staging/variables", `{"delete_version_after": "1h"}`)
	change := edits("staging:A=2")
	for _, change.DryRun = range []bool{true, false} {
		coretest.WantText(t, fmt.Sprint(w.change(w.ann, change).Notes), "This version expires at", "secret/shop/staging/variables")
	}
	equal(t, len(w.change(w.ann, edits("production:A=2")).Notes), 0)
	w.Elapse(2 * time.Hour)
	coretest.WantText(t, w.resolved(w.ann, "staging"), "!A=")
}

// A service's variables that kv has written have no notes, so nothing remains of them, and its readers keep the shared variables.
func TestRenameOfAServiceDoesNotClaimToStopIt(t *testing.T) {
	w := newWorld(t)
	w.set("staging:A=1")
	w.Write("secret/data/shop/staging/web/variables", `{"data": {"B": "2"}}`)
	w.Write("secret/data/shop/staging/web/more", `{"data": {"C": "3"}}`)
	preview := w.Must(w.Root, read, "sys/references/secret/shop/staging/web/variables", `{"rename_to": "elsewhere"}`)
	coretest.WantText(t, fmt.Sprint(coretest.Data(t, preview)["rename"]), "loses the variables B", "!stops the readers")
}
