package core_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/incidents"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/insight"
)

func (f observed) patchSecret(name, data string) {
	f.t.Helper()
	f.must(f.root, engine.VerbPatch, "secret/data/"+name, `{"data": {`+data+`}}`)
}

func (r *responder) load(id int) *incident.Incident {
	r.t.Helper()
	i, err := (&responder{observed: r.observed, caller: r.root}).runner().Load(r.t.Context(), fmt.Sprint(id))
	if err != nil {
		r.t.Fatal(err)
	}
	return i
}

func (r *responder) confirm(i *incident.Incident) int {
	r.t.Helper()
	if err := r.runner().Confirm(r.t.Context(), i); err != nil {
		r.t.Fatal(err)
	}
	return i.ID
}

// drive lets a minute pass, and has a new leader take one turn.
func (r *responder) drive() {
	r.t.Helper()
	r.later(time.Minute)
	if err := incidents.NewDriver(r.node(), r.now).Step(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}
}

// newAtLevel7 is a cluster in which some node has no fingerprints yet.
func newAtLevel7(t *testing.T) *responder {
	o := newOfficeWith(t, nil)
	b := &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: fsm.LevelPeople}}}
	if r, err := o.ledger.Propose(t.Context(), b); err != nil || r.Code != fsm.Applied {
		t.Fatalf("%+v, %v", r, err)
	}
	return &responder{observed: observed{o}, caller: o.root}
}

// Only a new credential resets a credential's age, however many versions follow.
func TestCredentialAges(t *testing.T) {
	t.Parallel()
	f := newObserved(t)
	f.set("sys/mounts/v1", `{"type": "kv"}`)
	f.set("v1/env", `{"password": "s3cret-0", "LOG_LEVEL": "info"}`)
	f.set("secret/data/env", `{"data": {"STRIPE_KEY": "s3cret-1", "DB": "postgres://app:s3cret-2@db1/shop"}}`)
	f.set("secret/data/copy", `{"data": {"password": "s3cret-2"}}`)
	f.later(100 * wholeDay)
	for n := range 15 {
		f.patchSecret("env", fmt.Sprintf(`"LOG_LEVEL": %d, "DB": "postgres://app:s3cret-2@db%[1]d/shop"`, n))
		f.set("v1/env", fmt.Sprintf(`{"password": "s3cret-0", "LOG_LEVEL": %d}`, n))
	}
	f.must(f.root, engine.VerbDelete, "secret/data/copy", "")
	f.keep("copy", "s3cret-2")
	old := func(lines ...string) {
		t.Helper()
		f.says(asked[insight.Secrets](f, "old", `{"for": "2160h"}`), lines...)
	}
	old("secret/env", "v1/env", "secret/copy", "!unknown")
	f.says(asked[insight.Changes](f, "changed", ""), "No secret has changed")
	f.says(asked[insight.Copies](f, "copies", ""), "secret/copy#password, secret/env#DB")
	f.patchSecret("env", `"DB": "postgres://app:s3cret-3@db1/shop"`)
	old("secret/env")
	f.says(asked[insight.Changes](f, "changed", ""), "secret/env", "STRIPE_KEY 100")
	f.patchSecret("env", `"STRIPE_KEY": "s3cret-4"`)
	old("!secret/env")
	f.patchSecret("env", `"STRIPE_KEY": "s3cret-1"`)
	old("secret/env")
}

// Ages and leaked values from before the upgrade are derived from the versions, or else unknown.
func TestValuesFromBeforeFingerprints(t *testing.T) {
	t.Parallel()
	r := newAtLevel7(t)
	r.keep("short", "s3cret-1")
	r.keep("long", "s3cret-2")
	short, long := r.run(r.open(incident.Wish{Secret: "short"}).ID), r.run(r.open(incident.Wish{Secret: "long"}).ID)
	r.later(100 * wholeDay)
	rows := r.rows()
	r.keep("short", "s3cret-1")
	for range 12 {
		r.keep("long", "s3cret-2")
	}
	if r.rows() != rows {
		t.Error("a record was stored below its feature level")
	}
	r.later(time.Minute)
	r.run(short.ID, "replace done", "await done")
	r.raise()
	r.run(short.ID, "replace waiting", "await waiting")
	r.says(r.run(long.ID), "still has a leaked value is unknown")
	for range 2 {
		r.says(asked[insight.Secrets](r.observed, "old", ""), "secret/short 100", "secret/long unknown, at least")
		r.says(asked[insight.Changes](r.observed, "changed", ""), "No secret has changed")
		r.keep("short", "s3cret-1")
		r.keep("long", "s3cret-2")
	}
	r.keep("long", "s3cret-3")
	r.says(asked[insight.Secrets](r.observed, "old", ""), "!unknown")
}

// A rotation leaves the other credentials of its secret, an unrelated write does not keep the old key valid, and a restore
// that brings the key back is followed by another rotation.
func TestIncidentOfARotatedSecret(t *testing.T) {
	t.Parallel()
	r := newResponder(t)
	r.patchSecret("app/api", `"STRIPE_KEY": "s3cret-1"`)
	leaked, image := r.vendor.valid()[0], r.image()
	id := r.confirm(r.open(incident.Wish{Secret: "app/api"}))
	r.patchSecret("app/api", `"LOG_LEVEL": "debug"`)
	r.drive()
	r.wantKeys(1)
	r.says(r.run(id, "rotate done", "await done", "end-grace done", "replace waiting", "await waiting"), "rotate STRIPE_KEY at the provider")
	r.goBack(image)
	r.patchSecret("app/api", `"STRIPE_KEY": "s3cret-2"`)
	if i := r.load(id); i.Steps[0].Settled() || i.Steps[0].Leaked != "key" {
		t.Fatalf("after the restore: %+v", i.Steps[0])
	}
	r.drive()
	r.drive()
	if i := r.load(id); i.Left() > 0 || i.Leaks() || slices.Contains(r.vendor.valid(), leaked) {
		t.Errorf("%+v", i.Steps)
	}
}

// Neither a claim nor a skip hides a leaked value, also in a field whose name says nothing.
func TestIncidentNamesWhatIsLeft(t *testing.T) {
	t.Parallel()
	r := newResponder(t)
	r.set("secret/data/safe", `{"data": {"combination": "4711"}}`)
	i := r.open(incident.Wish{Secret: "safe"})
	r.patchSecret("safe", `"room": "12"`)
	r.set(i.Path()+"/steps/2", `{"state": "skipped"}`)
	for _, state := range []string{"done", "skipped"} {
		r.set(i.Path()+"/steps/1", `{"state": "`+state+`"}`)
		r.refused(r.root, engine.VerbWrite, i.Path()+"/close", `{}`)
	}
	r.says(r.load(i.ID), "still has a leaked value in combination")
	r.refused(r.root, engine.VerbWrite, i.Path()+"/evaluate", `{"after": "zz"}`)
}

// A copy is found on whichever page of the search it is.
func TestIncidentSearchesAllSecrets(t *testing.T) {
	t.Parallel()
	r := newResponder(t)
	r.keep("db", "s3cret-1")
	id := r.open(incident.Wish{Secret: "db"}).ID
	r.keep("db", "s3cret-2")
	for n := range 1010 {
		r.keep(fmt.Sprint("copy/", n), "s3cret-1")
	}
	r.later(time.Minute)
	for _, s := range r.run(id).Steps[2:] {
		r.keep(s.Target[len("secret/"):], "s3cret-3")
	}
	if i := r.run(id); len(i.Steps) != 1012 || i.Left() < 10 {
		t.Errorf("%d of %d steps are left", i.Left(), len(i.Steps))
	}
}

// An application that has read the secret and revoked its token keeps its old key until it has read again.
func TestIncidentWaitsForUnconfirmedConsumers(t *testing.T) {
	t.Parallel()
	r := newResponder(t)
	start := func(c core.Caller) {
		r.reads(c, "app/api")
		r.must(c, engine.VerbWrite, "auth/token/revoke-self", "")
	}
	start(r.application("web", readApp))
	r.says(r.run(r.open(incident.Wish{Secret: "app/api", Drill: true}).ID), "would wait for approle/web")
	id := r.confirm(r.open(incident.Wish{Secret: "app/api"}))
	r.drive()
	r.says(r.load(id), "waiting for approle/web")
	r.wantKeys(2)
	start(r.logIn("web"))
	r.drive()
	r.wantKeys(1)
	r.says(r.load(id), "not waited for: other instances of approle/web")
}

// The old key also stays valid for the consumers of its copies, whether the plan knew those or not.
func TestIncidentWaitsForConsumersOfCopies(t *testing.T) {
	t.Parallel()
	for _, names := range [][]string{{"app/early", "app/late"}, {"app/late", "app/early"}} {
		r := newResponder(t)
		web, leaked := r.application("web", readApp), r.vendor.valid()[0]
		r.keep("app/early", leaked)
		id := r.confirm(r.open(incident.Wish{Secret: "app/api"}))
		r.keep("app/late", leaked)
		r.drive()
		for _, name := range names {
			r.reads(web, name)
			r.keep(name, "s3cret-1")
		}
		for _, name := range names {
			r.drive()
			r.says(r.load(id), name+" waiting for 1 token of approle/web")
			r.wantKeys(2)
			r.reads(web, name)
		}
		r.drive()
		r.drive()
		r.wantKeys(1)
	}
}

// The leader ends the old key if, and only if, the user who confirmed could still do that.
func TestLeaderActsForTheConfirmer(t *testing.T) {
	t.Parallel()
	const rules = `path "sys/incidents*" { capabilities = ["read", "update"] } path "sys/insight/*" { capabilities = ["read"] }`
	logOut := func(r *responder) { r.must(r.caller, engine.VerbWrite, "auth/token/revoke-self", "") }
	for name, c := range map[string]struct {
		change func(*responder)
		keys   int
		says   string
	}{
		"nothing changes": {func(*responder) {}, 1, "by approle-officer"},
		"logged out":      {logOut, 1, "!cannot continue"},
		"suspended":       {func(r *responder) { r.set("sys/identity/off/officer", "") }, 2, "cannot continue"},
		"suspended and let in again": {func(r *responder) {
			r.set("sys/identity/off/officer", "")
			r.must(r.root, engine.VerbDelete, "sys/identity/off/officer", "")
		}, 2, "cannot continue"},
		"deleted":         {func(r *responder) { logOut(r); r.must(r.root, engine.VerbDelete, "auth/approle/role/officer", "") }, 2, "cannot continue"},
		"policy removed":  {func(r *responder) { logOut(r); r.set("auth/approle/role/officer", `{"token_policies": "other"}`) }, 2, "cannot continue"},
		"policy narrowed": {func(r *responder) { r.policy("officer", rules) }, 2, "failed permission denied"},
		"step changed":    {func(r *responder) { r.set("sys/incidents/1/steps/2", `{"state": "skipped"}`) }, 2, "does not continue"},
		"step added": {func(r *responder) {
			seen := r.load(1)
			r.set("sys/incidents/1/more", `{"incident": {"steps": [{"kind": "rotate-now", "target": "secret/app/api"}]}}`)
			r.confirm(seen)
		}, 2, "does not continue"},
		"token without a login revoked": {func(r *responder) { r.caller = r.someone(); r.confirm(r.load(1)); logOut(r) }, 2, "expired or was revoked"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newResponder(t)
			r.caller = r.application("officer", rules+` path "secret/rotate/*" { capabilities = ["update"] }`)
			id := r.confirm(r.open(incident.Wish{Secret: "app/api"}))
			c.change(r)
			r.drive()
			r.says(r.load(id), c.says)
			r.wantKeys(c.keys)
		})
	}
}

// Wherever the client dies after its confirmation, the leader finishes the incident, and the key is rotated once.
func TestLeaderFinishesAnIncident(t *testing.T) {
	t.Parallel()
	for cut, err := 1, errMachineGone; err != nil; cut++ {
		r := newResponder(t)
		web := r.application("web", readApp)
		r.reads(web, "app/api")
		before, i := r.version(), r.open(incident.Wish{Identity: "web"})
		r.sent, r.cut = 0, cut
		if err = r.runner().Confirm(t.Context(), i); cut == 1 {
			if err := incidents.NewDriver(r.pipeline, r.now).Step(t.Context()); err != nil || !r.lives(web) {
				t.Fatal(cmp.Or[any](err, "the leader has acted during the client's hold"))
			}
		}
		r.drive()
		r.drive()
		if r.wantKeys(1); r.load(i.ID).Left() > 0 || r.version() != before+1 || r.lives(web) {
			t.Fatalf("cut at request %d: version %d after %d, %+v", cut, r.version(), before, r.load(i.ID).Steps)
		}
	}
}
