package conformance_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/incident"
)

func inAdminWorld(t *testing.T, test func(*sequenceWorld)) {
	t.Parallel()
	inWorld(t, true, 0, nil, func(base *world) { test(newAdminWorld(base, featureFixtures(t)["environments"])) })
}

var eveHasLeaked = incident.Wish{Identity: "ops/eve", Now: true}

// stepsOf has a line for each step, with the advice of its changes.
func stepsOf(i *incident.Incident) (text string) {
	for _, s := range i.Steps {
		text += fmt.Sprintf("%s %s: %s", s.Kind, s.Target, s.State)
		if s.Unapproved() {
			text += ", asks"
		}
		for _, c := range *cmp.Or(s.Changes, new([]incident.Change)) {
			text += " " + c.Advice
		}
		text += " (" + s.Stamp.Note + ")\n"
	}
	return text
}

// The ways in stay closed after the suspensions are lifted, so it is the reversals that close them.
func TestIncidentRevertsEachWayIn(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		for _, b := range backdoors {
			w.run(b.steps...)
			if !w.reads(b.role) {
				w.T.Fatalf("%s is no way in", b.name)
			}
		}
		w.run(role("eve", "ops/deputy", "all"))
		w.callers["deputy"] = w.logIn("ops/deputy")
		w.run("deputy delete sys/policies/acl/no-prod")

		i := w.respond(eveHasLeaked)
		coretest.WantText(w.T, stepsOf(i), "freeze ops/deputy: done", "freeze ops/member: done", "freeze side/door: done", "replace secret/prod",
			"--identity ops/modest", "!not reverted", "!--identity ops/promoted", "!failed", "!revert auth/side")
		unfinished := i.Warnings()
		r := &coretest.Responder{Usage: w.Usage, Caller: w.Root}
		w.must(r.Runner().Skip(w.ctx, i, slices.IndexFunc(i.Steps, func(s incident.Step) bool { return s.Kind == incident.RevokeLogin })))
		w.must(r.Runner().Undo(w.ctx, i))
		coretest.WantText(w.T, fmt.Sprint(i.Warnings()), "The suspension of ops/eve is lifted")
		w.Advance(time.Second)
		for _, b := range backdoors {
			if w.reads(b.role) {
				w.T.Errorf("%s is still a way in", b.name)
			}
		}
		if w.reads("ops/carl") || w.TokenValid(w.callers["deputy"]) || !w.TokenValid(w.logIn("ops/promoted")) || unfinished != nil {
			w.T.Errorf("after\n%s%q", stepsOf(i), i.Warnings())
		}
	})
}

func TestIncidentLeavesInexactReversalsToAPerson(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		w.run(`root write sys/auth/people {"type": "userpass"}`, `root write auth/people/users/kim {"password": "cAnArY-first"}`,
			`eve write auth/people/users/kim {"password": "cAnArY-second"}`,
			`eve write auth/ops/role/carl {"token_ttl": "1h"}`, `root write auth/ops/role/carl {"token_num_uses": 9}`,
			`eve write sys/mounts/data {"type": "kv"}`, "eve delete auth/ops/role/modest",
			`eve write identity/group/name/leads {"remove_entities": "staff/ann"}`,
			`eve write auth/ops/role/member {"token_ttl": "1h"}`, `eve write auth/ops/role/member {"token_ttl": 0}`,
			role("eve", "ops/wanted", "reader"), `eve write secret/data/signing {"data": {"password": "cAnArY-written"}}`)
		w.run(`root write secret/data/signing {"data": {"password": "cAnArY-by-root"}}`, "eve read secret/data/signing")
		i := w.respond(incident.Wish{Identity: "ops/eve", Review: []string{"ops/wanted"}})
		coretest.WantText(w.T, stepsOf(i), "cannot be read: conclave api write auth/people/users/kim", "has changed it since", "may destroy data",
			"it was deleted", "may give access back", "you have asked", "replace secret/signing: waiting (for step", "!role/member", "!freeze ops/wanted",
			"revert auth/ops/role/carl: planned, asks", "revoke-login people/kim: done")
		coretest.WantText(w.T, w.run("root read sys/incidents/1", `root read sys/audit/records {"event": "config", "target": "auth/*"}`),
			"!cAnArY", `{"field":"token_ttl","from":"3600","to":"0"}`)

		w.callers["denied"] = w.CallerWith("responder", allowsAll+"\n"+`path "auth/people/*" { capabilities = ["deny"] }`)
		coretest.WantText(w.T, w.run("denied read sys/incidents/1"), "!configured auth/people", "!@FILE")
		w.PutSecret("signing", "written-too-early") // an unsettled change may expose it
		for n, s := range i.Steps {
			settle := func(body string) bool {
				return w.succeeds(step(fmt.Sprintf("root write sys/incidents/1/steps/%d %s", n+1, body)))
			}
			if s.Changes != nil && (settle(`{"state": "skipped"}`) || settle(`{"state": "done", "note": "it is deleted"}`) || !settle(`{"state": "done", "note": "ours"}`)) {
				w.T.Errorf("step %d needs exactly a reason", n+1)
			}
		}
		w.run("root read sys/incidents/1 ~ manual step: rotate host, password")
	})
}

// A role of a CA is replaced by each write, and its CRL settings are updated.
func TestIncidentRevertsSettingsExactlyAfterAMove(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		w.run(`root write sys/mounts/ca {"type": "pki"}`, `root write ca/roles/web {"allowed_domains": "example.com", "ttl": "1h", "key_type": "ec"}`)
		before := w.run("root read ca/roles/web", "root read ca/config/crl")
		w.run(`eve write ca/roles/web {"allow_any_name": true, "key_type": "ec"}`, `eve write ca/config/crl {"disable": true}`,
			`root write sys/remount {"from": "ca", "to": "pki"}`, `root write sys/remount {"from": "auth/ops", "to": "auth/apps"}`)
		i := w.respond(incident.Wish{Identity: "apps/eve"})
		if after := w.run("root read pki/roles/web", "root read pki/config/crl"); after != before {
			w.T.Errorf("got %s\nwant %s\nafter %s", after, before, stepsOf(i))
		}
	})
}

func TestIncidentFindsChangesAfterItsPlan(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		w.run(`eve write auth/ops/role/carl {"token_ttl": "1h"}`)
		r := &coretest.Responder{Usage: w.Usage, Caller: w.Root}
		id := r.Open(eveHasLeaked).ID
		w.run(role("eve", "ops/late", "reader"), `root write auth/ops/role/carl {"token_ttl": "2h"}`)
		coretest.WantText(w.T, stepsOf(r.Run(id)), "revert auth/ops/role/late: planned, asks", "freeze ops/late: planned, asks",
			"revert auth/ops/role/carl: failed", "changed since the plan")
		w.run(`root read auth/ops/role/carl ~ "token_ttl":7200`)
	})
}

func TestPlanWithoutALogOrForItsOwnPromoter(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		wish := incident.Wish{Identity: "ops/eve", Since: w.Now().Add(-time.Hour)}
		w.run(role("eve", "ops/deputy", "all"))
		i, err := incident.Plan(w.ctx, coretest.WithMissingNode{API: &coretest.Responder{Usage: w.Usage, Caller: w.Root}}, wish)
		w.must(err)
		coretest.WantText(w.T, fmt.Sprint(stepsOf(i), i.Warnings()), "incomplete: the audit log of n2: the node did not respond",
			"revert auth/ops/role/deputy: planned, asks")
		i, err = incident.Plan(w.ctx, &coretest.Responder{Usage: w.Usage, Caller: w.logIn("ops/deputy")}, wish)
		w.must(err)
		coretest.WantText(w.T, stepsOf(i), "your own access depends on it", "!freeze ops/deputy")
	})
}

func TestManyChangesAreGrouped(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		for n := range 60 {
			w.run(step(fmt.Sprintf(`eve write sys/policies/acl/extra-%d {"policy": %q}`, n, readsSecrets)))
		}
		coretest.WantText(w.T, stepsOf(w.respond(eveHasLeaked))+w.run("root list sys/policies/acl"), "revert sys/policies/acl/: done", "!extra-")
	})
}

func TestReversalsNeedThePermissionToRead(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		w.run("eve delete sys/policies/acl/no-prod", `root read sys/audit/records {"event": "policy.delete"} ~ "sealed":"(?P<sealed>[^"]+)`)
		w.callers["limited"] = w.CallerWith("limited", `path "sys/incidents*" { capabilities = ["update"] }`)
		const ask = ` write sys/incidents/reversals {"changes": ["$sealed", "A$sealed"]}`
		coretest.WantText(w.T, w.run("root"+ask), "secret/data/prod", "is not recorded")
		coretest.WantText(w.T, w.run("limited"+ask), "!secret/data/prod", "you may not read it")
	})
}

// The user is not suspended, and logs in again.
func TestIncidentForATokenVoidsItsApprovalsAndOverrides(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		w.create()
		w.run(`ann write sys/control-group/authorize {"accessor": "$id"}`, `root write sys/control-group/request {"accessor": "$id"} ~ "approved":true`)
		i := w.respond(incident.Wish{Token: string(w.callers["ann"].Token.Expose())})
		w.callers["ann"] = w.logInStaff("ann")
		w.run(`root write sys/control-group/request {"accessor": "$id"} ~ "approved":false`)
		coretest.WantText(w.T, stepsOf(i)+w.run("ann read sys/environments/item/development"), "review sys/control-group/authorize", `!"OWN_KEY`)
	})
}

// A variable that sends a password elsewhere would also get the rotated one.
func TestIncidentRevertsChangedVariables(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		w.create()
		w.run(`ann write sys/environments/item {"edits": [{"environment": "development", "name": "COLLECTOR", "value": {"text": "elsewhere"}}]}`)
		i := w.respond(incident.Wish{Token: string(w.callers["ann"].Token.Expose())})
		coretest.WantText(w.T, w.json(i), "added COLLECTOR", "!elsewhere")
		coretest.WantText(w.T, stepsOf(i), "revert origin/item/development/variables: done")
		coretest.WantText(w.T, w.run("root read sys/environments/item/development"), "!COLLECTOR")
	})
}

func TestDeletingASafeguardRaisesAnAlert(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		for _, name := range []string{"alerts", "backups"} {
			w.featureFixture = featureFixtures(w.T)[name]
			w.create()
			w.run(w.Remove)
		}
		coretest.WantText(w.T, w.run("root delete sys/alerts/channels/none", "root read sys/alerts/search"),
			"deleted the alert channel item", "deleted the backup schedule item", "!channel none")
	})
}

func TestStepMustDescribeItsTicket(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		w.run("eve delete sys/policies/acl/widened")
		r := &coretest.Responder{Usage: w.Usage, Caller: w.Root}
		for _, forge := range []func(*incident.Change){func(c *incident.Change) { c.Path += "x" }, func(c *incident.Change) { c.By = "ops/carl" },
			func(c *incident.Change) { c.What = "something harmless" }, func(c *incident.Change) { c.At = c.At.Add(time.Hour) }} {
			i, err := incident.Plan(w.ctx, r, incident.Wish{Identity: "ops/eve", Since: w.Now().Add(-time.Hour), Drill: true})
			w.must(err)
			forge(&(*i.Steps[1].Changes)[0])
			i, err = r.Runner().Open(w.ctx, i)
			w.must(err)
			coretest.WantText(w.T, stepsOf(r.Run(i.ID)), "does not match its ticket")
		}
	})
}

func TestMovedAuthMethodDoesNotCountAsReverted(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		w.run(`eve write sys/auth/side {"type": "approle"}`)
		r := &coretest.Responder{Usage: w.Usage, Caller: w.Root}
		id := r.Open(eveHasLeaked).ID
		w.run(`eve write sys/remount {"from": "auth/side", "to": "auth/hidden"}`, `root write sys/incidents/1/steps/1 {"state": "skipped"}`)
		w.Elapse(time.Minute)
		coretest.WantText(w.T, stepsOf(r.Run(id)), "revert sys/auth/side: failed", "to auth/hidden/")
		r.ConfirmAll(id, incident.Revert)
		coretest.WantText(w.T, stepsOf(r.Run(id)), "review sys/remount")
	})
}

// The attacker logs in as an application only after the plan, and that token survives the reversal.
func TestIncidentNamesWhoHasUsedAChangedRole(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		w.run(`root write auth/ops/role/carl {"bind_secret_id": true}`, `eve write auth/ops/role/carl {"bind_secret_id": false}`)
		r := &coretest.Responder{Usage: w.Usage, Caller: w.Root}
		id := r.Open(eveHasLeaked).ID
		w.callers["carl"] = w.logIn("ops/carl")
		w.run("carl read auth/token/lookup-self")
		r.Run(id)
		w.Elapse(time.Minute)
		coretest.WantText(w.T, stepsOf(r.Run(id)), "revert auth/ops/role/carl: done", "incident open --identity ops/carl", "!ops/member")
	})
}

func TestIncidentWaitsForAMissingLog(t *testing.T) {
	inAdminWorld(t, func(w *sequenceWorld) {
		w.run(role("eve", "ops/deputy", "all"), "eve read secret/data/prod")
		w.reads("ops/deputy")
		w.Elapse(time.Minute)
		r := &coretest.Responder{Usage: w.Usage, Caller: w.Root}
		i := r.OpenWithoutNode(incident.Wish{Identity: "ops/eve"})
		coretest.WantText(w.T, stepsOf(i), "for the missing audit records", "replace secret/prod: waiting (for step 2)")
		i = r.Run(i.ID)
		coretest.WantText(w.T, fmt.Sprint(stepsOf(i), i.Warnings()), "have been searched", "revert auth/ops/role/deputy: planned, asks",
			"freeze ops/deputy: planned, asks", "!Not examined")
	})
}
