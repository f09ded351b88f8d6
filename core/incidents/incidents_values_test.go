package incidents_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/incidents"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

func patchSecret(f coretest.Usage, name, data string) {
	f.T.Helper()
	f.Must(f.Root, engine.VerbPatch, "secret/data/"+name, `{"data": {`+data+`}}`)
}

// putPassword writes a secret that has no other value, so that a new password finishes its step.
func putPassword(r *coretest.Responder, name, password string) {
	r.T.Helper()
	r.Write("secret/data/"+name, `{"data": {"password": "`+password+`"}}`)
}

func confirmIncident(r *coretest.Responder, i *incident.Incident) int {
	r.T.Helper()
	if err := r.Runner().Confirm(r.T.Context(), i); err != nil {
		r.T.Fatal(err)
	}
	return i.ID
}

// driveIncidents advances time by a minute, and runs one round on a new leader.
func driveIncidents(r *coretest.Responder) {
	r.T.Helper()
	r.Elapse(time.Minute)
	if err := incidents.NewDriver(r.NewNode(), r.Now).Step(r.T.Context()); err != nil {
		r.T.Fatal(err)
	}
}

// Only a new credential resets a credential's age, however many versions follow.
func TestCredentialAges(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.Write("sys/mounts/v1", `{"type": "kv"}`)
	f.Write("v1/env", `{"password": "s3cret-0", "LOG_LEVEL": "info"}`)
	f.Write("secret/data/env", `{"data": {"STRIPE_KEY": "s3cret-1", "DB": "postgres://app:s3cret-2@db1/shop"}}`)
	f.Write("secret/data/copy", `{"data": {"password": "s3cret-2"}}`)
	f.Elapse(100 * coretest.Day)
	for n := range 15 {
		patchSecret(f, "env", fmt.Sprintf(`"LOG_LEVEL": %d, "DB": "postgres://app:s3cret-2@db%[1]d/shop"`, n))
		f.Write("v1/env", fmt.Sprintf(`{"password": "s3cret-0", "LOG_LEVEL": %d}`, n))
	}
	f.Must(f.Root, engine.VerbDelete, "secret/data/copy", "")
	f.PutSecret("copy", "s3cret-2")
	old := func(lines ...string) {
		t.Helper()
		f.WantLines(coretest.Insight[insight.Secrets](f, "old", `{"for": "2160h"}`), lines...)
	}
	old("secret/env", "v1/env", "secret/copy", "!unknown")
	f.WantLines(coretest.Insight[insight.Changes](f, "changed", ""), "No secret has changed")
	f.WantLines(coretest.Insight[insight.Copies](f, "copies", ""), "secret/copy#password, secret/env#DB")
	patchSecret(f, "env", `"DB": "postgres://app:s3cret-3@db1/shop"`)
	old("secret/env")
	f.WantLines(coretest.Insight[insight.Changes](f, "changed", ""), "secret/env", "STRIPE_KEY 100")
	patchSecret(f, "env", `"STRIPE_KEY": "s3cret-4"`)
	old("!secret/env")
	patchSecret(f, "env", `"STRIPE_KEY": "s3cret-1"`)
	old("secret/env")
}

// Ages and leaked values from before the upgrade are derived from the versions, or else unknown.
func TestValuesFromBeforeFingerprints(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponderAtLevel7(t)
	r.PutSecret("short", "s3cret-1")
	r.PutSecret("long", "s3cret-2")
	short, long := r.Run(r.Open(incident.Wish{Secret: "short"}).ID), r.Run(r.Open(incident.Wish{Secret: "long"}).ID)
	r.Elapse(100 * coretest.Day)
	rows := r.Rows()
	r.PutSecret("short", "s3cret-1")
	for range 12 {
		r.PutSecret("long", "s3cret-2")
	}
	if r.Rows() != rows {
		t.Error("a record was stored below its feature level")
	}
	r.Elapse(time.Minute)
	r.Run(short.ID, "replace done", "await done")
	r.RaiseLevel()
	r.Run(short.ID, "replace waiting", "await waiting")
	r.WantLines(r.Run(long.ID), "still has a leaked value is unknown")
	for range 2 {
		r.WantLines(coretest.Insight[insight.Secrets](r.Usage, "old", ""), "secret/short 100", "secret/long unknown, at least")
		r.WantLines(coretest.Insight[insight.Changes](r.Usage, "changed", ""), "No secret has changed")
		r.PutSecret("short", "s3cret-1")
		r.PutSecret("long", "s3cret-2")
	}
	r.PutSecret("long", "s3cret-3")
	r.WantLines(coretest.Insight[insight.Secrets](r.Usage, "old", ""), "!unknown")
}

// A rotation leaves the other credentials of its secret, an unrelated write does not keep the old key valid, and a restore
// that brings the key back is followed by another rotation.
func TestIncidentOfARotatedSecret(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponder(t)
	patchSecret(r.Usage, "app/api", `"STRIPE_KEY": "s3cret-1"`)
	leaked, image := r.Vendor.ValidPasswords()[0], r.Snapshot()
	id := confirmIncident(r, r.Open(incident.Wish{Secret: "app/api"}))
	patchSecret(r.Usage, "app/api", `"LOG_LEVEL": "debug"`)
	driveIncidents(r)
	wantKeys(r, 1)
	r.WantLines(r.Run(id, "rotate done", "await done", "end-grace done", "replace waiting", "await waiting"), "rotate STRIPE_KEY at the provider")
	r.Must(r.Root, engine.VerbDelete, "secret/data/app/api", "") // otherwise the restore would keep it
	r.Restore(image)
	patchSecret(r.Usage, "app/api", `"STRIPE_KEY": "s3cret-2"`)
	if i := r.Load(id); i.Steps[0].Settled() || i.Steps[0].Leaked != "key" {
		t.Fatalf("after the restore: %+v", i.Steps[0])
	}
	driveIncidents(r)
	driveIncidents(r)
	if i := r.Load(id); i.Left() > 0 || i.Leaks() || slices.Contains(r.Vendor.ValidPasswords(), leaked) {
		t.Errorf("%+v", i.Steps)
	}
}

// Neither a claim nor a skip hides a leaked value, even in a field with an innocuous name.
func TestIncidentNamesWhatIsLeft(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponder(t)
	r.Write("secret/data/safe", `{"data": {"combination": "4711"}}`)
	i := r.Open(incident.Wish{Secret: "safe"})
	patchSecret(r.Usage, "safe", `"room": "12"`)
	r.Write(i.Path()+"/steps/2", `{"state": "skipped"}`)
	for _, state := range []string{"done", "skipped"} {
		r.Write(i.Path()+"/steps/1", `{"state": "`+state+`"}`)
		r.MustFail(r.Root, engine.VerbWrite, i.Path()+"/close", `{}`)
	}
	r.WantLines(r.Load(i.ID), "still has a leaked value in combination")
	r.MustFail(r.Root, engine.VerbWrite, i.Path()+"/evaluate", `{"after": "zz"}`)
}

// A copy is found on whichever page of the search it is.
func TestIncidentSearchesAllSecrets(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponder(t)
	putPassword(r, "db", "s3cret-1")
	id := r.Open(incident.Wish{Secret: "db"}).ID
	putPassword(r, "db", "s3cret-2")
	for n := range 1010 {
		putPassword(r, fmt.Sprint("copy/", n), "s3cret-1")
	}
	r.Elapse(time.Minute)
	for _, s := range r.Run(id).Steps[2:] {
		putPassword(r, s.Target[len("secret/"):], "s3cret-3")
	}
	if i := r.Run(id); len(i.Steps) != 1012 || i.Left() < 10 {
		t.Errorf("%d of %d steps are left", i.Left(), len(i.Steps))
	}
}

// An application that has read the secret and revoked its token keeps its old key until it has read again.
func TestIncidentWaitsForUnconfirmedConsumers(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponder(t)
	start := func(c core.Caller) {
		r.ReadSecret(c, "app/api")
		r.Must(c, engine.VerbWrite, "auth/token/revoke-self", "")
	}
	start(r.NewApp("web", coretest.ReadAppPolicy))
	r.WantLines(r.Run(r.Open(incident.Wish{Secret: "app/api", Drill: true}).ID), "would wait for approle/web")
	id := confirmIncident(r, r.Open(incident.Wish{Secret: "app/api"}))
	driveIncidents(r)
	r.WantLines(r.Load(id), "waiting for approle/web")
	wantKeys(r, 2)
	start(r.LoginApp("web"))
	driveIncidents(r)
	wantKeys(r, 1)
	r.WantLines(r.Load(id), "not waited for: other instances of approle/web")
}

// The old key also stays valid for the consumers of its copies, whether the plan knew those or not.
func TestIncidentWaitsForConsumersOfCopies(t *testing.T) {
	t.Parallel()
	for _, names := range [][]string{{"app/early", "app/late"}, {"app/late", "app/early"}} {
		r := coretest.NewResponder(t)
		web, leaked := r.NewApp("web", coretest.ReadAppPolicy), r.Vendor.ValidPasswords()[0]
		r.PutSecret("app/early", leaked)
		id := confirmIncident(r, r.Open(incident.Wish{Secret: "app/api"}))
		r.PutSecret("app/late", leaked)
		driveIncidents(r)
		for _, name := range names {
			r.ReadSecret(web, name)
			r.PutSecret(name, "s3cret-1")
		}
		for _, name := range names {
			driveIncidents(r)
			r.WantLines(r.Load(id), name+" waiting for 1 token of approle/web")
			wantKeys(r, 2)
			r.ReadSecret(web, name)
		}
		driveIncidents(r)
		driveIncidents(r)
		wantKeys(r, 1)
	}
}

// The leader revokes the old key if, and only if, the user who confirmed still has permission to.
func TestLeaderActsForTheConfirmer(t *testing.T) {
	t.Parallel()
	const rules = `path "sys/incidents*" { capabilities = ["read", "update"] } path "sys/insight/*" { capabilities = ["read"] }`
	logOut := func(r *coretest.Responder) { r.Must(r.Caller, engine.VerbWrite, "auth/token/revoke-self", "") }
	for name, c := range map[string]struct {
		change func(*coretest.Responder)
		keys   int
		says   string
	}{
		"nothing changes": {func(*coretest.Responder) {}, 1, "by approle/officer"},
		"logged out":      {logOut, 1, "!cannot continue"},
		"suspended":       {func(r *coretest.Responder) { r.Write("sys/identity/off/officer", "") }, 2, "cannot continue"},
		"suspended and let in again": {func(r *coretest.Responder) {
			r.Write("sys/identity/off/officer", "")
			r.Must(r.Root, engine.VerbDelete, "sys/identity/off/officer", "")
		}, 2, "cannot continue"},
		"deleted": {func(r *coretest.Responder) {
			logOut(r)
			r.Must(r.Root, engine.VerbDelete, "auth/approle/role/officer", "")
		}, 2, "cannot continue"},
		"policy removed": {func(r *coretest.Responder) {
			logOut(r)
			r.Write("auth/approle/role/officer", `{"token_policies": "other"}`)
		}, 2, "cannot continue"},
		"policy narrowed": {func(r *coretest.Responder) { r.PutPolicy("officer", rules) }, 2, "failed permission denied"},
		"step changed":    {func(r *coretest.Responder) { r.Write("sys/incidents/1/steps/2", `{"state": "skipped"}`) }, 2, "does not continue"},
		"step added": {func(r *coretest.Responder) {
			seen := r.Load(1)
			r.Write("sys/incidents/1/more", `{"incident": {"steps": [{"kind": "rotate-now", "target": "secret/app/api"}]}}`)
			confirmIncident(r, seen)
		}, 2, "does not continue"},
		"token without a login revoked": {func(r *coretest.Responder) { r.Caller = r.Admin(); confirmIncident(r, r.Load(1)); logOut(r) },
			2, "expired or was revoked"},
	} {
		t.Run(name, func(t *testing.T) {
			r := coretest.NewResponder(t)
			r.Caller = r.NewApp("officer", rules+` path "secret/rotate/*" { capabilities = ["update"] }`)
			id := confirmIncident(r, r.Open(incident.Wish{Secret: "app/api"}))
			c.change(r)
			driveIncidents(r)
			r.WantLines(r.Load(id), c.says)
			wantKeys(r, c.keys)
		})
	}
}

// Wherever the client dies after its confirmation, the leader finishes the incident, and the key is rotated once.
func TestLeaderFinishesAnIncident(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	for cut, err := 1, coretest.ErrCrashed; err != nil; cut++ {
		r := coretest.NewResponder(t)
		web := r.NewApp("web", coretest.ReadAppPolicy)
		r.ReadSecret(web, "app/api")
		before, i := r.Version(), r.Open(incident.Wish{Identity: "web"})
		r.Sent, r.CrashAt = 0, cut
		err = r.Runner().Confirm(t.Context(), i)
		if cut == 1 {
			if err := incidents.NewDriver(r.Pipeline, r.Now).Step(t.Context()); err != nil || !r.TokenValid(web) {
				t.Fatal(cmp.Or[any](err, "the leader has acted during the client's hold"))
			}
		}
		driveIncidents(r)
		driveIncidents(r)
		wantKeys(r, 1)
		// The role logs in with its role ID alone, which only a person can replace.
		if r.ConfirmAll(i.ID, incident.RevokeLogin).Left() > 0 || r.Version() != before+1 || r.TokenValid(web) {
			t.Fatalf("cut at request %d: version %d after %d, %+v", cut, r.Version(), before, r.Load(i.ID).Steps)
		}
	}
}
