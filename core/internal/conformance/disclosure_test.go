package conformance_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/incident"
)

// Each response with a value that is in no secret counts, also after that value is gone. No other response does.
func TestDisclosuresOfEnvironments(t *testing.T) {
	t.Parallel()
	const edit = `"edits": [{"environment": "development", "name": "OWN_KEY", "personal": true, "unset": true}]`
	for request, want := range map[step]string{
		`ann read sys/change-requests/$id`:                                                "[]",
		`ann read sys/change-requests/$id {"values": true}`:                               "[value in a change request origin/item/production/variables NEW_KEY]",
		`bob read sys/change-requests/$id {"values": true}`:                               "[]",
		`ann read sys/environments/item`:                                                  "[]",
		`ann read sys/environments/item {"values": true}`:                                 "OWN_KEY]",
		`ann read sys/environments/item/development`:                                      "[personal override origin/item/development/ OWN_KEY]",
		`ann read sys/environments/item/development {"overrides": false}`:                 "[]",
		`ann write sys/environments/item {"dry_run": true, "values": true, ` + edit + `}`: "OWN_KEY]",
	} {
		inWorld(t, true, 0, nil, func(base *world) {
			w := newFeatureWorld(base, featureFixtures(t)["environments"])
			w.run(w.Setup...)
			w.callers["ann"] = w.logInStaff("ann") // not the token that has written the override
			w.run(request)
			rows := w.Rows()
			w.run(request)
			if w.Rows() != rows {
				w.T.Errorf("%s: repeating it stores another record", request)
			}
			w.run(w.Remove)
			w.Advance(8 * coretest.Day) // the change request expires
			if named := fmt.Sprint(w.respondTo(incident.Wish{Token: string(w.callers["ann"].Token.Expose())})); !strings.HasSuffix(named, want) {
				w.T.Errorf("%s: the incident names %s, want %s", request, named, want)
			}
		})
	}
}

func TestAuthorsKnowTheirValues(t *testing.T) {
	t.Parallel()
	inWorld(t, true, 0, nil, func(base *world) {
		w := newFeatureWorld(base, featureFixtures(t)["environments"])
		w.create()
		request := "sys/change-requests/" + w.variables["id"]
		coretest.WantText(w.T, w.NewScanner(`path "sys/change-requests/*" { capabilities = ["read"] }`).Find(w.marks["NEW_KEY"]), request+"#NEW_KEY")
		_, err := incident.Plan(w.ctx, &coretest.Responder{Usage: w.Usage, Caller: w.Root}, incident.Wish{Secret: request, Since: w.Now()})
		coretest.WantText(w.T, fmt.Sprint(err), "not in a secret")

		w.callers["denied"] = w.CallerWith("responder", allowsAll+"\n"+`path "origin/data/item/*" { capabilities = ["deny"] }`)
		for author, variable := range map[step]string{"ann": "OWN_KEY", "bob": "NEW_KEY"} {
			coretest.WantText(w.T, w.run("root read sys/identity/off/staff/"+author), variable)
			coretest.WantText(w.T, w.run("denied write sys/identity/off/staff/"+author), "your policies deny its secret", "!"+variable, "!origin/")
		}
	})
}

// What an incident stores does not depend on who has written it. What it shows depends on who reads it.
func TestIncidentMasksDisclosuresForItsReader(t *testing.T) {
	t.Parallel()
	inWorld(t, true, 0, nil, func(base *world) {
		w := newFeatureWorld(base, featureFixtures(t)["environments"])
		w.create()
		coretest.WantText(w.T, w.run("root read sys/identity/off/staff/bob"), `"approval request"`, "!temporary access")
		w.callers["denied"] = w.CallerWith("responder", allowsAll+"\n"+`path "origin/data/item/*" { capabilities = ["deny"] }`)
		w.respondTo(incident.Wish{Identity: "staff/ann"})
		coretest.WantText(w.T, w.run("denied read sys/incidents/1"), "personal override (denied)", "!OWN_KEY")
		w.run(`denied write sys/incidents/1/close {"note": "replaced"}`)
		coretest.WantText(w.T, w.run("root read sys/incidents/1"), `"id":"OWN_KEY"`, "!(denied)")
	})
}

func TestDisclosureIsRewrittenDaily(t *testing.T) {
	t.Parallel()
	inWorld(t, true, 0, nil, func(base *world) {
		const path = "sys/environments/item/development"
		w := newFeatureWorld(base, featureFixtures(t)["environments"])
		w.create()
		w.callers["ann"] = w.logInStaff("ann")
		w.run("ann read " + path)
		w.Advance(coretest.Day + time.Minute)

		w.Ledger.Reject = coretest.RejectKind(fsm.OpGrantLease, fsm.ErrNotDone)
		_, err := w.Send(w.callers["ann"], engine.VerbRead, path, "")
		if e, ok := errors.AsType[*core.Error](err); !ok || !strings.Contains(e.Hint, "needs a quorum") {
			w.T.Errorf("without a quorum: %#v", err)
		}
		w.Ledger.Reject = nil

		leases := func() (n int) {
			view, err := w.Ledger.View()
			w.must(err)
			w.must(errors.Join(txn.Each(view, fsm.Leases, fsm.Key{byte(txn.SpaceExpiry)}, func(fsm.Key) error { n++; return nil }), view.Close()))
			return n
		}
		before := leases()
		w.run("ann read " + path)
		w.Advance(time.Second)
		if leases() != before {
			w.T.Errorf("%d leases after the rewrite, want %d", leases(), before)
		}
	})
}
