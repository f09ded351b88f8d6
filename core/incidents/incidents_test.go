package incidents_test

import (
	"context"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/incidents"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

func wantKeys(r *coretest.Responder, n int) {
	r.T.Helper()
	if got := len(r.Vendor.ValidPasswords()); got != n {
		r.T.Fatalf("the vendor accepts %d keys, want %d", got, n)
	}
}

// The thief's token is revoked before the key is rotated, and the old key is revoked only when each instance has the new one.
func TestIncidentOfAToken(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponder(t)
	putPassword(r, "app/db", "s3cret-1")
	putPassword(r, "other/db", "s3cret-1")
	stolen := r.NewApp("web", coretest.ReadAppPolicy)
	first, second := r.LoginApp("web"), r.LoginApp("web")
	for _, c := range []core.Caller{stolen, first, second, r.Root} {
		r.ReadSecret(c, "app/api")
	}
	r.ReadSecret(stolen, "app/db")
	i := r.Open(incident.Wish{Token: string(stolen.Token.Expose())})
	r.WantLines(i, "of approle/web", "tokens to revoke 1", "secret/app/api rotated", "manually rotate secret/other/db")
	r.Run(i.ID, "revoke-token done", "rotate done", "replace waiting", "replace waiting", "await waiting", "await waiting",
		"end-grace waiting", "recheck waiting")
	if r.TokenValid(stolen) || !r.TokenValid(first) {
		t.Fatal("the wrong token has ended")
	}
	r.Elapse(10 * time.Second)
	r.ReadSecret(first, "app/api")
	putPassword(r, "app/db", "s3cret-2")
	putPassword(r, "other/db", "s3cret-3")
	r.Elapse(time.Minute)
	r.WantLines(r.Run(i.ID), "for 1 token of approle/web")
	wantKeys(r, 2)
	r.ReadSecret(second, "app/api")
	r.ReadSecret(second, "app/db")
	r.FlushUsage()
	if r.Run(i.ID).Left() > 0 {
		t.Fatalf("steps are left: %+v", r.Run(i.ID).Steps)
	}
	wantKeys(r, 1)
}

// Secrets that the thief reads while the plan is being reviewed are rotated too.
func TestIncidentLooksAgain(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponder(t)
	thief := r.NewApp("web", coretest.ReadAppPolicy)
	before, i := r.Version(), r.Open(incident.Wish{Identity: "approle/web", Now: true})
	r.ReadSecret(thief, "app/api")
	r.Run(i.ID, "freeze done", "recheck waiting", "revoke-login waiting")
	r.Elapse(time.Minute)
	r.Run(i.ID, "freeze done", "recheck done", "revoke-login waiting", "rotate-now planned", "await planned")
	r.WantLines(r.Run(i.ID), "secret/app/api rotated")
	wantKeys(r, 1)
	if r.Version() != before+1 {
		t.Error("the key was not rotated")
	}
	r.MustFail(r.Root, engine.VerbWrite, i.Path()+"/more", `{"incident": {"steps": [{"kind": "freeze", "target": "userpass/boss"}]}}`)
}

// Wherever the machine that runs the steps dies, another one finishes them, and the key is rotated once.
func TestIncidentSurvivesItsRunner(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	for cut := 1; ; cut++ {
		r := coretest.NewResponder(t)
		web := r.NewApp("web", coretest.ReadAppPolicy)
		r.ReadSecret(web, "app/api")
		before, i := r.Version(), r.Open(incident.Wish{Identity: "web"})
		r.Sent, r.CrashAt = 0, cut
		err := r.Runner().Run(t.Context(), i)
		r.CrashAt = 0
		r.Run(i.ID)
		r.Elapse(time.Minute)
		r.Run(i.ID, "freeze done", "rotate done", "await done", "end-grace done", "recheck done", "revoke-login waiting")
		r.ConfirmAll(i.ID, incident.RevokeLogin)
		wantKeys(r, 1)
		if r.Version() != before+1 || r.TokenValid(web) {
			t.Fatalf("after a cut at request %d the version went from %d to %d", cut, before, r.Version())
		}
		if err := r.Runner().Undo(t.Context(), r.Run(i.ID)); err != nil {
			t.Fatal(err)
		}
		r.LoginApp("web")
		if err == nil {
			return
		}
	}
}

// Two incidents share a secret and an identity. Neither revokes the old key under a reader, or lifts the other's suspension.
func TestTwoIncidents(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponder(t)
	web, thief := r.NewApp("web", coretest.ReadAppPolicy), r.NewApp("thief", coretest.ReadAppPolicy)
	r.ReadSecret(web, "app/api")
	r.ReadSecret(thief, "app/api")
	a, b := r.Open(incident.Wish{Secret: "app/api", Freeze: []string{"thief"}}), r.Open(incident.Wish{Identity: "approle/Thief"})
	if again := r.Open(incident.Wish{Secret: "secret/data/app/api"}); again.ID != a.ID || b.ID == a.ID {
		t.Fatalf("the incidents are %d, %d and %d", a.ID, b.ID, again.ID)
	}
	r.Run(a.ID, "freeze done", "rotate done", "await waiting", "end-grace waiting", "revoke-login waiting")
	r.Elapse(time.Minute)
	r.Run(b.ID, "freeze done", "rotate waiting", "await waiting", "end-grace waiting", "recheck waiting", "revoke-login waiting")
	r.ReadSecret(web, "app/api")
	r.Elapse(time.Minute)
	r.Run(b.ID, "freeze done", "rotate done", "await waiting", "end-grace waiting", "recheck done", "revoke-login waiting")
	r.Elapse(time.Minute)
	r.Run(a.ID)
	wantKeys(r, 2)
	logsIn := func(id int) bool {
		r.ConfirmAll(id, incident.RevokeLogin)
		if err := r.Runner().Undo(t.Context(), r.Run(id)); err != nil {
			t.Fatal(err)
		}
		_, err := r.Send(core.Caller{Address: web.Address}, engine.VerbWrite, "auth/approle/login", `{"role_id": "id-thief"}`)
		return err == nil
	}
	if logsIn(a.ID) || !logsIn(b.ID) {
		t.Error("the name must be off until both incidents are undone")
	}
}

func TestIncidentNeedsRightsAndAnotherToken(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponder(t)
	web := r.NewApp("web", coretest.ReadAppPolicy)
	r.ReadSecret(web, "app/api")
	officer := r.NewApp("officer", `path "sys/incidents*" { capabilities = ["read", "update"] } path "sys/insight/*" { capabilities = ["read"] }
		path "sys/audit/*" { capabilities = ["read", "sudo"] }
		path "auth/token/create" { capabilities = ["update"] } path "secret/rotate/*" { capabilities = ["update"] }`)
	r.Caller = core.Caller{Token: redact.New(r.Must(officer, engine.VerbWrite, "auth/token/create", `{}`).Auth.Text)}
	for _, w := range []incident.Wish{{Token: string(officer.Token.Expose())}, {Token: string(r.Caller.Token.Expose())},
		{Identity: "approle/officer"}, {Token: "hvs.gone"}, {Secret: "no/such"}} {
		if _, err := incident.Plan(t.Context(), r, w); incident.IsRefusal(err) == nil {
			t.Errorf("got %v, want a refusal", err)
		}
	}
	before := r.Version()
	drill := r.Run(r.Open(incident.Wish{Identity: "web", Drill: true}).ID,
		"freeze failed", "rotate done", "await done", "end-grace done", "recheck done", "revoke-login done")
	r.WantLines(drill, "you would lack the capability sudo on sys/identity/off/web", "would wait for 1 token of approle/web")
	// A new key would be of no use while the thief can read it.
	i := r.Run(r.Open(incident.Wish{Identity: "web"}).ID,
		"freeze failed", "rotate waiting", "await waiting", "end-grace waiting", "recheck waiting", "revoke-login waiting")
	if !r.TokenValid(web) || r.Version() != before {
		t.Error("something has changed")
	}
	held := func() (since time.Time) {
		if err := r.Pipeline.Look(t.Context(), func(tx *upkeep.Tx) (err error) { since, err = incidents.Held(tx.Tx); return err }); err != nil {
			t.Fatal(err)
		}
		return since
	}
	if r.Runner().Close(t.Context(), i, "") == nil || !held().Equal(i.Since) {
		t.Errorf("steps are left, and the log is kept from %v", held())
	}
	if err := r.Runner().Close(t.Context(), i, "a false alarm"); err != nil || !held().IsZero() {
		t.Errorf("%v; the log is kept from %v", err, held())
	}
	r.MustFail(r.Caller, engine.VerbWrite, i.Path()+"/steps/1", `{"state": "done"}`)
}

// A user who may write incidents adds a step while an operator runs the reviewed ones.
func TestIncidentRunsOnlyWhatWasConfirmed(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponder(t)
	r.PutSecret("app/db", "s3cret-1")
	thief := r.NewApp("web", coretest.ReadAppPolicy)
	before, id := r.Version(), r.Open(incident.Wish{Identity: "approle/web"}).ID
	r.ReadSecret(thief, "app/db")
	seen := r.Run(id, "freeze done", "recheck waiting", "revoke-login waiting")
	r.Elapse(time.Minute)
	r.Write(seen.Path()+"/more", `{"incident": {"steps": [{"kind": "rotate-now", "target": "secret/app/api"}]}}`)
	r.Write(seen.Path()+"/steps/1", `{"state": "planned"}`)
	passes := 0
	runner := incident.Runner{API: r, Pause: func(context.Context) bool { passes++; return passes < 3 }}
	if err := runner.Run(t.Context(), seen); err != nil || r.Version() != before {
		t.Errorf("%v; the version went from %d to %d", err, before, r.Version())
	}
}

// An open incident whose steps were completed or undone does not count as covering another leak.
func TestIncidentCoversOnlyWhatIsLeft(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponder(t)
	r.NewApp("web", coretest.ReadAppPolicy)
	wish := incident.Wish{Identity: "approle/web", Since: r.Now()}
	plan, err := incident.Plan(t.Context(), r, wish)
	i := r.Open(wish)
	if err != nil || !i.Covers(plan) {
		t.Fatalf("%v; it does not cover its own plan", err)
	}
	r.ConfirmAll(i.ID, incident.RevokeLogin)
	if err := r.Runner().Undo(t.Context(), r.Run(i.ID)); err != nil || r.Open(wish).Covers(plan) {
		t.Errorf("%v; it would leave the name on", err)
	}
}

// Undoing an incident does not reinstate an identity that is suspended for another reason.
func TestUndoLeavesOffWhoHasLeft(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponder(t)
	web := r.NewApp("web", coretest.ReadAppPolicy)
	wish := incident.Wish{Identity: "approle/web"}
	undo := func(i *incident.Incident, wantOn bool, when string) {
		t.Helper()
		i = r.ConfirmAll(i.ID, incident.RevokeLogin)
		if err := r.Runner().Undo(t.Context(), i); err != nil {
			t.Fatal(err)
		}
		if err := r.Runner().Close(t.Context(), i, "over"); err != nil {
			t.Fatal(err)
		}
		if _, err := r.Send(core.Caller{Address: web.Address}, engine.VerbWrite, "auth/approle/login", `{"role_id": "id-web"}`); (err == nil) != wantOn {
			t.Errorf("%s: the login gives %v", when, err)
		}
	}
	leaves := func() {
		r.Must(r.Root, engine.VerbDelete, "sys/identity/off/web", "")
		r.Elapse(time.Hour)
		r.Write("sys/identity/off/web", "")
	}
	r.Write("sys/identity/off/web", "")
	undo(r.Open(wish), false, "the step was never taken")
	r.Must(r.Root, engine.VerbDelete, "sys/identity/off/web", "")
	undo(r.Run(r.Open(wish).ID), true, "it has switched the name off")
	leaves()
	undo(r.Run(r.Open(wish).ID), false, "an earlier incident had it off and on")
	r.Must(r.Root, engine.VerbDelete, "sys/identity/off/web", "")
	i := r.Run(r.Open(wish).ID)
	leaves()
	undo(i, false, "it was on in between")
}

// A rename is a read, a write and a deletion. The plan follows it, also twice and into a mount that has moved.
func TestIncidentAfterARenameAndAMove(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponder(t)
	thief := r.NewApp("web", coretest.ReadAppPolicy)
	for _, name := range []string{"app/db", "app/old", "app/gone"} {
		r.PutSecret(name, "s3cret-"+name)
		r.ReadSecret(thief, name)
	}
	for _, names := range [][2]string{{"app/old", "app/interim"}, {"app/interim", "app/new"}} {
		r.ReadSecret(r.Root, names[0])
		r.PutSecret(names[1], "s3cret-app/old")
		r.Must(r.Root, engine.VerbDelete, "secret/metadata/"+names[0], "")
		r.Elapse(time.Hour)
	}
	r.PutSecret("app/unrelated", "s3cret-other")
	r.Must(r.Root, engine.VerbDelete, "secret/metadata/app/gone", "")
	r.Write("sys/remount", `{"from": "secret", "to": "kv"}`)
	i := r.Open(incident.Wish{Identity: "approle/web"})
	r.WantLines(i, "manually rotate kv/app/db", "manually rotate kv/app/new", "kv/app/old was read, and is now kv/app/new", "!unrelated",
		"kv/app/gone was read, and is deleted", "!Not examined")
	r.Run(i.ID)
	r.Elapse(time.Minute)
	r.WantLines(r.Run(i.ID), "Not examined: kv/app/gone was read, and is deleted", "!Not examined: kv/app/old")
}
