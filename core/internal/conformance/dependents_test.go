package conformance_test

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/incident"
)

// deleteNaming checks that the dry run of a deletion deletes nothing, and that both name something.
func (w *sequenceWorld) deleteNaming(path step, want ...string) {
	w.T.Helper()
	coretest.WantText(w.T, w.run("root read sys/controls/deletion/"+path), want...)
	w.run("root read " + path)
	coretest.WantText(w.T, w.run("root delete "+path), want...)
}

func TestDeletionsNameTheirDependents(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		w.run(`root write identity/group/name/leads {"policies": "no-prod,roles/admin"}`)
		w.deleteNaming("sys/policies/acl/no-prod", "ops/carl", "staff/ann", "the group leads", "secret/data/prod (deny)")
		w.run("root read sys/controls/deletion/sys/policies/acl/reader ~ lose what it grants: ops/carl")
		w.deleteNaming("sys/auth/staff", "administrators can no longer log in", "staff/ann")
		w.run(role("root", "ops/chief", "roles/admin"))
		w.deleteNaming("sys/auth/ops", "ops/chief")

		w.run(`root write sys/mounts/transit {"type": "transit"}`, "root write transit/keys/orders")
		w.deleteNaming("sys/mounts/transit", "transit/keys/orders")

		w.run(`root write sys/projects/base {"mount": "origin"}`, `root write origin/data/base/development/db {"data": {"host": "db"}}`,
			`root write sys/environments/item {"edits": [{"environment": "development", "name": "HOST", "value": {"text": "{{conclave:base/development/db#host}}"}}]}`)
		w.deleteNaming("sys/projects/base", "item/development")

		w.callers["auditor"] = w.CallerWith("auditor", `path "sys/controls/*" { capabilities = ["read", "sudo"] }`)
		if w.succeeds("auditor read sys/controls/deletion/sys/policies/acl/reader") {
			w.T.Error("the dry run needs no permission to delete")
		}
	})
}

func TestDeletedAccountIsNotOffboarded(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		const create = `root write auth/people/users/kim {"password": "cAnArY-first"}`
		coretest.WantText(w.T, w.run(`root write sys/auth/people {"type": "userpass"}`, create), "!inherits")
		w.run(`root write identity/group/name/leads {"add_entities": "people/kim"}`)
		w.deleteNaming("auth/people/users/kim", "keeps the group leads", "user offboard people/kim")
		w.run(`root read identity/directory/people/kim ~ "status":"deleted"`, create+" ~ inherits the group leads")
	})
}

func TestPasswordPolicyInUse(t *testing.T) {
	t.Parallel()
	o, _, _ := coretest.NewWebhook(t)
	o.RaiseLevel()
	image := o.Snapshot()
	o.Must(o.Root, write, "sys/policies/password/strict", `{"policy": "length = 24\nrule \"charset\" { charset = \"abcdefghijklmnopqrstuvwxyz\" }"}`)
	o.Must(o.Root, write, "db/config/hook", `{"password_policy": "strict"}`)
	for _, keepAccess := range []bool{true, false} {
		done, err := o.RestoreAndReport(o.Root, image, core.RestoreOptions{KeepAccess: keepAccess})
		coretest.WantText(t, fmt.Sprint(lines(done.GetDataChanges()), err), "kept because db/config/hook needs it", "!lost")
		o.Must(o.Root, read, "sys/policies/password/strict/generate", "")
		o.Advance(time.Second)
	}
	coretest.WantText(t, fmt.Sprint(o.Must(o.Root, remove, "sys/policies/password/strict", "").Warnings), "db/config/hook")
	coretest.WantText(t, coretest.DataJSON(t, o.Must(o.Root, read, "sys/controls/check", "")), "needs sys/policies/password/strict")
}

func TestRestoreNamesAProtectedEnvironmentWithAnOpenSource(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		const set = `root write sys/environments/item {"edits": [{"environment": "staging", "name": "HOST", "value": {"text": %q}}]}`
		w.run(`root write origin/data/item/development/db {"data": {"host": "db"}}`, step(fmt.Sprintf(set, "{{conclave:item/development/db#host}}")))
		image := w.Snapshot()
		w.run(step(fmt.Sprintf(set, "own")), `root write sys/projects/item/protection/staging {"approvers": "leads"}`)
		const want = "is protected, but takes values from origin/item/development"
		coretest.WantText(w.T, w.run("root read sys/controls/check"), "!"+want)
		for _, dry := range []bool{true, false} {
			coretest.WantText(w.T, fmt.Sprint(w.RestoreChanges(image, core.RestoreOptions{KeepAccess: true, DryRun: dry})), "item/staging: "+want)
		}
		coretest.WantText(w.T, w.run("root read sys/controls/check"), want)
	})
}

// What the mount has revoked stays revoked, and it serves no credential that it has replaced.
func TestRestoreOfADisabledMountRevivesNothing(t *testing.T) {
	forAll(t, func(w *world) {
		older := w.Snapshot()
		w.setUp()
		first := w.obtain()
		image := w.Snapshot()
		if !w.replace(first) || w.rollsBack(false) {
			w.skip("the fixture has no revocation")
		}
		w.disable()
		w.restore(older, false)
		said := w.restore(image, false)
		if w.works(first) {
			w.T.Errorf("a retired credential works again:\n%v", said)
		}
		if c, err := w.try(); err == nil && !w.works(c) && (w.sole == nil || len(w.Findings()) == 0) && !strings.Contains(said.access, "rotator") {
			w.T.Errorf("the mount serves a credential that does not work:\n%v", said)
		}
	})
}

func TestDestroyedSecretIDOutlivesItsMountForALimitedTime(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		w.run(`root write auth/ops/role/web {"role_id": "web"}`, `root write auth/ops/role/web/secret-id {} ~ "secret_id":"(?P<kept>[^"]+)`,
			`root write auth/ops/role/web/secret-id {} ~ "secret_id":"(?P<gone>[^"]+)`)
		image := w.Snapshot()
		w.run(`root write auth/ops/role/web/secret-id/destroy {"secret_id": "$gone"}`, "root delete sys/auth/ops")
		w.settle()
		w.restore(image, false)
		w.run(`nobody write auth/ops/login {"role_id": "web", "secret_id": "$kept"}`)
		if w.succeeds(`nobody write auth/ops/login {"role_id": "web", "secret_id": "$gone"}`) {
			w.T.Error("the destroyed secret ID works again")
		}
		w.run("root delete sys/auth/ops", `root write sys/mounts/empty {"type": "totp"}`)
		w.settle()
		w.work(401 * coretest.Day)
		rows := w.Rows()
		w.run("root delete sys/mounts/empty")
		if w.Rows() != rows-3 {
			w.T.Errorf("%d rows were removed, want the secret ID, its accessor and the mount's entry", rows-w.Rows())
		}
	})
}

func TestLeakedValueOutlivesItsIncidentAndItsMount(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		const leaked = `root write origin/data/item/production/db {"data": {"password": "cAnArY-leaked"}}`
		w.run(leaked)
		image := w.Snapshot()
		coretest.WantText(w.T, stepsOf(w.respond(incident.Wish{Secret: "origin/item/production/db"})), "--env item/production")
		w.run(leaked+" ~ leaked in incident 1", "root delete origin/data/item/production/db",
			`root write origin/undelete/item/production/db {"versions": [2]} ~ version 2 has a value that leaked`)
		coretest.WantText(w.T, w.run(`root write sys/incidents/1/close {"note": "n"}`,
			`root write origin/data/item/production/db {"data": {"password": "cAnArY-fresh"}}`), "!leaked in")
		w.run(leaked + " ~ password has a value that leaked in incident 1")
		w.Harness.Restore(image)
		w.run("root delete sys/mounts/origin", `root write sys/mounts/origin {"type": "kv-v2"}`, leaked+" ~ leaked in incident 1")
		coretest.WantText(w.T, w.run("root delete sys/incidents/1", leaked), "!leaked in")
	})
}

func TestCopyTakesTheRevocationsOfANewerSnapshot(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		image := w.Snapshot()
		w.Advance(time.Minute)
		w.run("bob write auth/token/revoke-self", "root write sys/identity/off/ops/eve")
		for range 20 { // the original has higher indexes than the copy
			w.PutSecret("busy", "value")
		}
		newer := w.AsOriginal()
		w.LoseWritesAfter(image)
		own := w.logInStaff("bob")
		list := w.Recover(newer, true)
		if w.TokenValid(w.callers["bob"]) || w.reads("ops/eve") || !w.TokenValid(own) || !w.TokenValid(w.ann) {
			w.T.Errorf("after\n%s", list)
		}
	})
}

func TestRevocationsInARecordOutliveItAndItsMount(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		w.run(`root write sys/mounts/ca {"type": "pki"}`, `root write sys/mounts/transit {"type": "transit"}`,
			`root write ca/root/generate/internal {"common_name": "Root", "key_type": "ec", "issuer_name": "root"}`,
			"root write transit/keys/k", "root write transit/keys/k/rotate", `root write transit/keys/k/config {"deletion_allowed": true}`)
		image := w.Snapshot()
		w.run("root write ca/issuer/root/revoke", `root write transit/keys/k/config {"min_decryption_version": 2}`)
		for _, deletions := range [][]step{{"root delete ca/issuer/root", "root delete transit/keys/k"}, {"root delete sys/mounts/ca", "root delete sys/mounts/transit"}} {
			w.run(deletions...)
			w.settle()
			w.restore(image, false)
			w.run(`root read ca/issuer/root ~ "revoked":true`, `root read transit/keys/k ~ "min_decryption_version":2`)
		}
		w.run(`root write transit/keys/k/config {"min_decryption_version": 1}`, "root delete transit/keys/k")
		w.restore(image, false)
		w.run(`root read transit/keys/k ~ "min_decryption_version":1`)
	})
}

// Its credential still works, but somebody else may use the account by now.
func TestDeletedStaticRoleReturnsPausedWithItsMount(t *testing.T) {
	forAll(t, func(w *world) {
		w.setUp()
		if w.sole == nil {
			w.skip("the fixture has no static role")
		}
		image := w.Snapshot()
		w.must(w.do(remove, w.access[0], ""))
		w.sole = nil
		w.disable()
		w.restore(image, false)
		_, err := w.try()
		coretest.WantText(w.T, fmt.Sprint(err), "it is paused")
		status, err := w.send(w.Root, request{read, "rotation/" + path.Base(w.access[0]), ""})
		coretest.WantText(w.T, fmt.Sprint(status.data, err), "it is paused")
		w.must(w.retire(credential{}))
		w.settle()
		w.obtain()
	})
}

func TestDryRunsOfDeletions(t *testing.T) {
	forAll(t, func(w *world) {
		w.setUp()
		for _, record := range slices.Backward(w.needs) {
			preview, err := w.send(w.Root, request{read, "/sys/controls/deletion/" + w.full(record), ""})
			w.must(err)
			done, err := w.send(w.Root, request{remove, record, ""})
			w.must(err)
			coretest.WantText(w.T, preview.text("effects"), "these need it", fmt.Sprint(done.Warnings))
		}
		for _, record := range w.access {
			if _, err := w.send(w.Root, request{read, "/sys/controls/deletion/" + w.full(record), ""}); !w.exists(record) || strings.Contains(fmt.Sprint(err), "internal") {
				w.T.Errorf("the dry run for %s has deleted it, or failed: %v", record, err)
			}
		}
	})
}

func TestRestoreNamesTheLoginsThatItRemoves(t *testing.T) {
	t.Parallel()
	inWorld(t, true, 0, nil, func(base *world) {
		w := newAdminWorld(base, featureFixture{})
		image := w.Snapshot()
		w.run(role("root", "ops/newer", "reader"), `root write identity/group/name/later {"policies": "reader"}`)
		coretest.WantText(w.T, w.restore(image, true).data, "!is removed")
		coretest.WantText(w.T, w.restore(image, false).data, "login auth/ops/role/newer: is newer", "group later: is newer", "!carl", "!joined")
		if w.reads("ops/newer") {
			w.T.Error("the role still works")
		}
	})
}
