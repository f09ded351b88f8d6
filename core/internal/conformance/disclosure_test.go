package conformance_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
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
