package conformance_test

import (
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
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
			w.run(append(w.Setup, request)...)
			rows := w.Rows()
			w.run(request)
			if w.Rows() != rows {
				w.T.Errorf("%s: repeating it stores another record", request)
			}
			w.run(w.Remove)
			w.Advance(8 * coretest.Day) // the change request expires
			if named := w.respondToLeak(); !strings.HasSuffix(named, want) {
				w.T.Errorf("%s: the incident names %s, want %s", request, named, want)
			}
		})
	}
}
