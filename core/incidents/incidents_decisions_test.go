package incidents_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
)

const mayDoAll = `path "*" { capabilities = ["create", "read", "update", "patch", "delete", "list", "sudo"] }`

var annHasLeaked = incident.Wish{Identity: "userpass/ann"}

// An office is a cluster whose administrator ann has leaked.
type office struct {
	*coretest.Responder
	ann core.Caller
}

func newOffice(t *testing.T) *office {
	o := &office{Responder: coretest.NewResponder(t)}
	o.PutPolicy("all", mayDoAll)
	o.Write("sys/auth/userpass", `{"type": "userpass"}`)
	o.ann = o.newAdministrator("ann")
	return o
}

func (o *office) newAdministrator(name string) core.Caller {
	o.Write("auth/userpass/users/"+name, `{"password": "p", "token_policies": "all"}`)
	return coretest.CallerOf(o.Must(core.Caller{}, engine.VerbWrite, "auth/userpass/login/"+name, `{"password": "p"}`).Auth)
}

func (o *office) annWrites(path, body string) *core.Reply {
	return o.Must(o.ann, engine.VerbWrite, path, body)
}

// newMachine has somebody set up an AppRole, and returns the body of its login.
func (o *office) newMachine(by core.Caller, name string) (login string) {
	o.Must(by, engine.VerbWrite, "sys/policies/acl/"+name, fmt.Sprintf(`{"policy": %q}`, coretest.ReadAppPolicy))
	o.Must(by, engine.VerbWrite, "auth/approle/role/"+name, fmt.Sprintf(`{"role_id": %q, "token_policies": %[1]q}`, name))
	id := coretest.Data(o.T, o.Must(by, engine.VerbWrite, "auth/approle/role/"+name+"/secret-id", ""))["secret_id"]
	return fmt.Sprintf(`{"role_id": %q, "secret_id": %q}`, name, id)
}

// starts reports whether an application can log in and read its secret.
func (o *office) starts(login string) bool {
	reply, err := o.Send(core.Caller{}, engine.VerbWrite, "auth/approle/login", login)
	if err == nil {
		_, err = o.Send(coretest.CallerOf(reply.Auth), engine.VerbRead, "secret/data/app/api", "")
	}
	return err == nil
}

func (o *office) exists(path string) bool {
	reply, err := o.Send(o.Root, engine.VerbRead, path, "")
	return err == nil && !reply.Missing
}

// stepOf returns the number of a step, from 0.
func stepOf(t *testing.T, i *incident.Incident, kind incident.Kind, target string) int {
	t.Helper()
	n := slices.IndexFunc(i.Steps, func(s incident.Step) bool { return s.Kind == kind && s.Target == target })
	if n < 0 {
		t.Fatalf("there is no step to %s %s: %+v", kind, target, i.Steps)
	}
	return n
}

func TestDefaultPlanLeavesProductionRunning(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	production := o.newMachine(o.ann, "production")
	o.newMachine(o.ann, "unused")
	o.ReadSecret(o.ann, "app/api")
	if !o.starts(production) {
		t.Fatal("production does not start")
	}
	before, id := o.Version(), confirmIncident(o.Responder, o.Open(annHasLeaked))
	driveIncidents(o.Responder)
	if !o.starts(production) || o.exists("auth/approle/role/unused") || o.exists("sys/policies/acl/unused") || o.TokenValid(o.ann) {
		t.Errorf("only what nobody uses may be removed: %+v", o.Load(id).Steps)
	}
	if o.Version() != before {
		t.Error("a secret was rotated, although the attacker may have production's secret ID")
	}
	o.WantLines(o.Load(id), "suspend approle/production, and revoke its tokens and leases planned needs a decision, because it is in use",
		"has issued for applications planned needs a decision", "conclave api write auth/approle/role/production/secret-id")
	o.ApproveAll(id)
	o.Run(id)
	if o.starts(production) || o.Version() == before {
		t.Errorf("the approved steps have not run: %+v", o.Load(id).Steps)
	}
}

// Whoever may write incidents must not make an operator, or the leader with an operator's permissions, run a step that asks.
func TestApprovalCountsOnlyForWhoeverHasSeenIt(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	production := o.newMachine(o.ann, "production")
	o.starts(production)
	seen := o.Load(confirmIncident(o.Responder, o.Open(annHasLeaked)))
	approved, path := seen.Pending(), fmt.Sprint(seen.Path(), "/steps/", stepOf(t, seen, incident.Freeze, "approle/production")+1)
	o.WantError(o.Root, engine.VerbWrite, path, `{"state": "begun"}`, "needs an approval")
	o.WantError(o.Root, engine.VerbWrite, path, `{"state": "skipped"}`, "say why")

	clerk := o.CallerWith("clerk", `path "sys/incidents*" { capabilities = ["read", "update"] }`)
	o.Must(clerk, engine.VerbWrite, path, `{"state": "planned", "approve": true}`)
	driveIncidents(o.Responder)
	if err := o.Runner().Run(t.Context(), seen); err != nil {
		t.Fatal(err)
	}
	if !o.starts(production) || o.Load(seen.ID).ApprovedBy(approved) {
		t.Errorf("another user's approval has counted: %+v", o.Load(seen.ID).Steps)
	}
}

func TestLeakedCredentialsDoNotWorkAfterUndo(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	leaked := o.newMachine(o.Root, "web")
	o.starts(leaked)
	for _, who := range []string{"approle/web", "userpass/ann"} {
		i := o.Open(incident.Wish{Identity: who})
		if err := o.Runner().RunStep(t.Context(), i, 0); err != nil {
			t.Fatal(err)
		}
		if incident.IsRefusal(o.Runner().Undo(t.Context(), i)) == nil {
			t.Errorf("the suspension of %s was lifted before its credentials were revoked", who)
		}
		if err := o.Runner().Undo(t.Context(), o.Run(i.ID)); err != nil {
			t.Fatal(err)
		}
	}
	o.Advance(time.Second)
	o.MustFail(core.Caller{}, engine.VerbWrite, "auth/userpass/login/ann", `{"password": "p"}`)
	if o.starts(leaked) || !o.starts(o.newMachine(o.Root, "web")) {
		t.Error("only a new secret ID may work")
	}
	o.newAdministrator("ann")
}

func TestLockOutPrecedesTheSearch(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	production := o.newMachine(o.ann, "production")
	wish := annHasLeaked
	wish.Since = o.Now().Add(-time.Hour)
	wish.LockOut = func([]incident.Step) bool { return true }
	api := beforeRequest{o.Responder, func(path string) {
		if path == "sys/audit/records" && (o.TokenValid(o.ann) || !o.starts(production)) {
			t.Error("during the search, the attacker must be locked out and production must run")
		}
	}}
	plan, err := incident.Plan(t.Context(), api, wish)
	if err != nil {
		t.Fatal(err)
	}
	i, err := o.Runner().Open(t.Context(), plan)
	if err != nil || !i.Steps[0].LockedOut() {
		t.Fatalf("%v: %+v", err, i.Steps)
	}
	if err := o.Runner().Undo(t.Context(), o.Run(i.ID)); err != nil {
		t.Fatal(err)
	}
	o.WantLines(o.Load(i.ID), "undone it can log in again")
}

type beforeRequest struct {
	incident.API
	do func(path string)
}

func (a beforeRequest) Do(ctx context.Context, verb engine.Verb, path string, fields map[string]any, out any) error {
	a.do(path)
	return a.API.Do(ctx, verb, path, fields, out)
}

func TestUnreadableArchiveStopsRotation(t *testing.T) {
	t.Parallel()
	for _, returns := range []bool{true, false} {
		o := newOffice(t)
		o.PutPolicy("guests", `path "menu" { capabilities = ["read"] }`)
		o.ReadSecret(o.ann, "app/api")
		o.annWrites("sys/policies/acl/guests", fmt.Sprintf(`{"policy": %q}`, coretest.ReadAppPolicy))
		o.Elapse(time.Minute)
		o.ArchiveAudit()
		o.BreakAuditArchive(true)
		before, id := o.Version(), o.Open(annHasLeaked).ID
		o.WantLines(o.Run(id), "Not examined: The list of changes is incomplete", "its service is down", "!acl/guests")
		if o.Version() != before {
			t.Fatal("a secret was rotated, although the archive may have a change that exposes it")
		}
		want := assessment.NotExamined
		if returns {
			want = assessment.Passed
			o.BreakAuditArchive(false)
			o.WantLines(o.Run(id), "changed the policy guests", "!The list of changes is incomplete")
		} else {
			o.ConfirmAll(id, incident.Review)
		}
		for range 3 {
			o.ApproveAll(id)
			o.Elapse(time.Minute)
		}
		if i := o.Load(id); i.Left() > 0 || i.Result.Verdict != want {
			t.Errorf("got %+v, want %s: %+v", i.Result, want, i.Steps)
		}
	}
}

// The owner has added the variables, and the attacker has changed one.
func TestChangesOfASecretAreRevertedSeparately(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	o.annWrites("secret/data/db", `{"data": {"host": "db.internal", "pool": "5", "password": "s3cret-1"}}`)
	o.Must(o.ann, engine.VerbPatch, "secret/data/db", `{"data": {"host": "elsewhere", "pool": "6"}}`)
	patchSecret(o.Usage, "db", `"pool": "7"`)
	o.Must(o.ann, engine.VerbPatch, "secret/data/app/api", `{"data": {"key": "chosen by the attacker"}}`)
	i := o.Run(o.Open(annHasLeaked).ID)
	o.WantLines(i, "added host, password in secret/db", "changed host in secret/db", "!elsewhere", "!changed key")
	edit := slices.IndexFunc(i.Steps, func(s incident.Step) bool { return s.Asks == "applications use the changed values now" })
	if err := o.Runner().Approve(t.Context(), i, edit); err != nil {
		t.Fatal(err)
	}
	o.Run(i.ID)
	coretest.WantText(t, coretest.DataJSON(t, o.Must(o.Root, engine.VerbRead, "secret/data/db", "")), `"host":"db.internal"`, `"pool":"7"`, "s3cret-1")
}

func TestLeakedTokenInASecretNeedsAReview(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	stored := o.CallerWith("deploy", coretest.ReadAppPolicy)
	o.Write("secret/data/ci", fmt.Sprintf(`{"data": {"CONCLAVE_TOKEN": %q}}`, stored.Token.Expose()))
	i := o.Run(o.Open(incident.Wish{Secret: "ci"}).ID)
	o.WantLines(i, "is a valid token of", "conclave incident open --token-accessor", "!"+string(stored.Token.Expose()))
}

func TestSecretThatIsRenamedDuringAnIncidentKeepsItsStep(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	const values = `{"data": {"WEBHOOK": "https://hooks.example/s3cret-1"}}`
	o.Write("secret/data/old", values)
	id := o.Run(o.Open(incident.Wish{Secret: "old"}).ID).ID
	o.Elapse(time.Second)
	o.Write("secret/data/new", values)
	o.Must(o.Root, engine.VerbDelete, "secret/metadata/old", "")
	o.Run(id)
	wantLeaked(o.Responder, id, "new", "WEBHOOK")
}

// The colleague may be innocent, so what she uses stays until somebody decides, and one decision covers all of it.
func TestColleagueKeepsHerAccessUntilADecision(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	o.annWrites("sys/policies/acl/kim", fmt.Sprintf(`{"policy": %q}`, coretest.ReadAppPolicy))
	o.annWrites("auth/userpass/users/kim", `{"password": "p", "token_policies": "kim"}`)
	o.ReadSecret(coretest.CallerOf(o.Must(core.Caller{}, engine.VerbWrite, "auth/userpass/login/kim", `{"password": "p"}`).Auth), "app/api")
	i := o.Run(o.Open(annHasLeaked).ID)
	o.WantLines(i, "suspend userpass/kim, and revoke its tokens and leases done", "revert 2 changes that give userpass/kim access planned needs a decision")
	if !o.exists("auth/userpass/users/kim") || !o.exists("sys/policies/acl/kim") {
		t.Error("her account or her policy is deleted")
	}
}

// The suspect has issued a secret ID, so what the role has read has leaked even if its suspension is declined.
func TestReadsThroughAKeptRoleAreChecked(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	production := o.newMachine(o.ann, "production")
	reply := o.Must(core.Caller{}, engine.VerbWrite, "auth/approle/login", production)
	id := o.Run(o.Open(annHasLeaked).ID).ID
	o.ReadSecret(coretest.CallerOf(reply.Auth), "app/api")
	o.ConfirmAll(id, incident.Freeze, incident.Revert, incident.RevokeIssued)
	o.Elapse(time.Minute)
	o.WantLines(o.Run(id), "rotate secret/app/api")
	o.WantLines(o.Load(id), "revoke it with 'conclave incident run 1 --approve", "!--service-credentials", "!The steps also revoke")
}
