package incidents_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/internal/leaked"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

const (
	mixedSecret = `{"data": {"DB_PASSWORD": "s3cret-1", "STRIPE_SK": "s3cret-2", "PORT": "8080"}}`
	notSecret   = `{"state": "done", "note": "confirmed: settings"}`
	production  = "shop/production/variables"
)

// wantLeaked checks the fields that the manual step of a secret names, and that the step is done only without any.
func wantLeaked(r *coretest.Responder, id int, secret, fields string) (number int) {
	r.T.Helper()
	for n, s := range r.Load(id).Steps {
		if s.Kind != incident.Replace || s.Target != "secret/"+secret {
			continue
		}
		if s.Leaked != fields || s.Settled() != (fields == "") {
			r.T.Fatalf("want the leaked fields %q: %+v", fields, s)
		}
		return n + 1
	}
	r.T.Fatalf("%s has no manual step", secret)
	return 0
}

// withProduction returns a cluster in which the environment shop/production has mixedSecret, and its developer ann.
func withProduction(t *testing.T) (*coretest.Responder, core.Caller) {
	t.Parallel()
	r := coretest.NewResponder(t)
	r.Write("sys/projects/shop", `{"environments": "production"}`)
	r.Write("secret/data/"+production, mixedSecret)
	r.Write("sys/auth/userpass", `{"type": "userpass"}`)
	r.Write("auth/userpass/users/ann", `{"password": "p", "token_policies": "roles/shop/production/developer"}`)
	return r, coretest.CallerOf(r.Must(core.Caller{}, engine.VerbWrite, "auth/userpass/login/ann", `{"password": "p"}`).Auth)
}

func mark(r *coretest.Responder, by core.Caller, name string, public bool) {
	r.T.Helper()
	r.Must(by, engine.VerbWrite, "sys/environments/shop",
		fmt.Sprintf(`{"edits": [{"environment": "production", "name": %q, "not_secret": %t}]}`, name, public))
}

func TestIncidentWaitsForValuesWithUnrecognizedNames(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponder(t)
	r.Write("secret/data/db", mixedSecret)
	r.Write("secret/data/other", `{"data": {"PORT": "8080"}}`)
	i := r.Open(incident.Wish{Secret: "db"})
	wantLeaked(r, i.ID, "db", "DB_PASSWORD, PORT, STRIPE_SK")
	r.WantError(r.Root, engine.VerbWrite, i.Path()+"/steps/1", notSecret, "password or key in DB_PASSWORD:")

	warnings := func(data string) string {
		return fmt.Sprint(r.Must(r.Root, engine.VerbPatch, "secret/data/db", `{"data": {`+data+`}}`).Warnings)
	}
	coretest.WantText(t, warnings(`"DB_PASSWORD": "s3cret-3"`), "!leaked")
	r.Elapse(time.Minute)
	r.WantLines(r.Run(i.ID, "replace waiting", "await waiting"), "rotate PORT, STRIPE_SK at the provider",
		"conclave incident run 1 --confirm 1 --note TEXT", "!env mark")
	r.MustFail(r.Root, engine.VerbWrite, i.Path()+"/close", `{}`)

	patchSecret(r.Usage, "db", `"STRIPE_SK": "s3cret-4"`)
	r.Write(i.Path()+"/steps/1", notSecret)
	r.Elapse(time.Minute)
	r.WantLines(r.Run(i.ID, "replace done", "await done"), "confirmed: settings; not secret: PORT", "!still has a leaked value")

	coretest.WantText(t, warnings(`"STRIPE_SK": "s3cret-2"`), "STRIPE_SK has a value that leaked", "!PORT")
	wantLeaked(r, i.ID, "db", "STRIPE_SK")
}

func TestIncidentFollowsAValueWithinItsSecrets(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponder(t)
	const leakedSecret = `{"data": {"DB_PASSWORD": "s3cret-1", "STRIPE_SK": "s3cret-long-2", "HOST": "db.example.com"}}`
	r.Write("secret/data/db", leakedSecret)
	r.Write("secret/data/other", `{"data": {"HOST": "db.example.com"}}`)
	i := r.Open(incident.Wish{Secret: "db"})
	r.Write("secret/data/copy", leakedSecret)
	r.Run(i.ID)
	patchSecret(r.Usage, "copy", `"DB_PASSWORD": "s3cret-3"`)
	wantLeaked(r, i.ID, "copy", "HOST, STRIPE_SK")

	renamed := r.Must(r.Root, engine.VerbPatch, "secret/data/db",
		`{"data": {"DB_PASSWORD": "s3cret-4", "STRIPE_SK": null, "LIVE_SK": "s3cret-long-2"}}`)
	coretest.WantText(t, fmt.Sprint(renamed.Warnings), "LIVE_SK has a value that leaked", "!HOST")
	wantLeaked(r, i.ID, "db", "HOST, LIVE_SK")

	patchSecret(r.Usage, "db", `"LIVE_SK": "s3cret-long-5"`)
	r.Write(i.Path()+"/steps/1", notSecret)
	wantLeaked(r, i.ID, "copy", "STRIPE_SK")
	r.WantLines(r.Run(i.ID), "!secret/other")
}

func TestIncidentNamesEveryLeakedField(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponder(t)
	var fields, names []string
	for n := range 300 {
		names = append(names, fmt.Sprintf("SETTING_%03d", n))
		fields = append(fields, fmt.Sprintf(`%q: "x"`, names[n]))
	}
	r.Write("secret/data/many", `{"data": {`+strings.Join(fields, ", ")+`, "EMPTY": "",
		"URL": "https://hooks.example/s3cret-1?from={{conclave:HOST}}", "REFERENCE": "{{conclave:HOST}}", "config": {"sk": "s3cret-2"}}}`)
	wantLeaked(r, r.Open(incident.Wish{Secret: "many"}).ID, "many", strings.Join(names, ", ")+", URL, config.sk")
}

func TestRotationLeavesTheOtherValuesToAUser(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponder(t)
	patchSecret(r.Usage, "app/api", `"STRIPE_SK": "s3cret-1"`)
	id := confirmIncident(r, r.Open(incident.Wish{Secret: "app/api"}))
	driveIncidents(r)
	wantKeys(r, 1)
	wantLeaked(r, id, "app/api", "STRIPE_SK")
}

func TestIncidentFollowsTheMarksOfVariables(t *testing.T) {
	r, ann := withProduction(t)
	r.ReadSecret(ann, production)
	mark(r, r.Root, "PORT", true)
	id := r.Open(incident.Wish{Identity: "userpass/ann"}).ID
	r.Run(id)
	patchSecret(r.Usage, production, `"DB_PASSWORD": "s3cret-3"`)
	wantLeaked(r, id, production, "STRIPE_SK")
	r.WantLines(r.Run(id), "conclave env mark VARIABLE --env shop/production")
	mark(r, r.Root, "STRIPE_SK", true)
	wantLeaked(r, id, production, "")
	r.WantLines(r.Run(id), "marked as not secret: PORT, STRIPE_SK")
	mark(r, r.Root, "STRIPE_SK", false)
	wantLeaked(r, id, production, "STRIPE_SK")

	patchSecret(r.Usage, production, `"PORT": "9090"`)
	back := r.Must(r.Root, engine.VerbPatch, "secret/data/"+production, `{"data": {"PORT": "8080"}}`)
	coretest.WantText(t, fmt.Sprint(back.Warnings), "!leaked")
}

func TestIncidentIgnoresMarksThatASuspectMayHaveSet(t *testing.T) {
	const all = "DB_PASSWORD, PORT, STRIPE_SK"
	for name, c := range map[string]struct {
		afterMark func(*coretest.Responder)
		leaked    string
	}{
		"since the leak":  {func(*coretest.Responder) {}, all},
		"before the leak": {func(r *coretest.Responder) { r.Elapse(31 * coretest.Day) }, "DB_PASSWORD, PORT"},
		"in a destroyed version": {func(r *coretest.Responder) {
			patchSecret(r.Usage, production, `"PORT": "8081"`)
			r.Write("secret/destroy/"+production, `{"versions": [2]}`)
		}, all},
	} {
		t.Run(name, func(t *testing.T) {
			r, ann := withProduction(t)
			mark(r, ann, "STRIPE_SK", true)
			c.afterMark(r)
			id := r.Open(incident.Wish{Secret: production, Freeze: []string{"userpass/ann"}}).ID
			wantLeaked(r, id, production, c.leaked)
			if c.leaked == all {
				r.WantLines(r.Run(id), "a suspect may have set them", "!env mark")
			}
		})
	}
}

// An incident of 0.6.0 has only the fingerprint of the password.
func TestIncidentOfRelease060GetsTheMissingFingerprints(t *testing.T) {
	t.Parallel()
	for _, level := range []uint64{levels.Changes, levels.AllValues} {
		h := coretest.NewWith(t, nil)
		b := &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: level}}}
		if result, err := h.Ledger.Propose(t.Context(), b); err != nil || result.Code != fsm.Applied {
			t.Fatalf("%+v, %v", result, err)
		}
		r := &coretest.Responder{Harness: h, Caller: h.Root}
		r.Write("secret/data/db", mixedSecret)
		i := r.Open(incident.Wish{Secret: "db"})
		r.Elapse(time.Minute)
		patchSecret(r.Usage, "db", `"DB_PASSWORD": "s3cret-3", "LATER": "x"`)
		if err := r.Pipeline.Commit(t.Context(), keepOnlyFingerprintOf("s3cret-1")); err != nil {
			t.Fatal(err)
		}
		wantLeaked(r, i.ID, "db", "PORT, STRIPE_SK")
		patchSecret(r.Usage, "db", `"STRIPE_SK": "s3cret-4"`)
		r.Write(i.Path()+"/steps/1", notSecret)
		r.Elapse(time.Minute)
		r.Run(i.ID, "replace done", "await done")
	}
}

// keepOnlyFingerprintOf gives incident 1 the record that 0.6.0 has stored.
func keepOnlyFingerprintOf(password string) func(*upkeep.Tx) error {
	return func(t *upkeep.Tx) error {
		trackings := txn.Table[map[string]any]{Space: txn.SpaceIncident, Kind: 5}
		stored, err := trackings.Get(t.Tx, "1")
		if err != nil {
			return err
		}
		print, err := leaked.Fingerprint(t.Tx, "", password)
		if err != nil {
			return err
		}
		return trackings.Put(t.Tx, "1", &map[string]any{"locations": (*stored)["locations"], "prints": map[string]int{print: 0}})
	}
}
