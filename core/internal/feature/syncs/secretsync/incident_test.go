package secretsync_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/testkit/testprovider"
)

// The new key reaches neither the sync of a leaked token, nor another user's sync through its connection. The old key is revoked
// without waiting for the token's sync.
func TestLeakedTokenGetsNoNewKey(t *testing.T) {
	t.Parallel()
	for _, written := range []string{"sync", "connection"} {
		t.Run(written, func(t *testing.T) {
			withWorld(t, "webhook", func(t *testing.T, w *world) {
				w.RecordToFile()
				w.setUpRotator("")
				theirs, old := testprovider.New(t, w.Now), w.key(w.Root)
				w.Write("sys/auth/userpass", `{"type": "userpass"}`)
				w.PutPolicy("all", `path "*" { capabilities = ["create", "read", "update", "list"] }`)
				w.Write("auth/userpass/users/ann", `{"password": "p", "token_policies": "all"}`)
				login := w.Must(core.Caller{}, engine.VerbWrite, "auth/userpass/login/ann", `{"password": "p"}`).Auth
				by := map[string]core.Caller{"sync": w.Root, "connection": w.Root}
				by[written] = coretest.CallerOf(login)
				w.Must(by["connection"], engine.VerbWrite, "sys/connections/theirs", theirs.Connection("webhook"))
				w.Must(by["sync"], engine.VerbWrite, "sys/syncs/s", `{"source": "secret/app/", "connection": "theirs"}`)
				w.key(by[written])
				w.settle(time.Second)
				if !strings.Contains(theirs.Values(), old) {
					t.Fatalf("the destination has %q", theirs.Values())
				}
				r := &coretest.Responder{Usage: w.Usage, Caller: w.Root}
				id := r.Open(incident.Wish{Accessor: login.Token.Accessor}).ID
				for range 4 {
					r.Run(id)
					r.ConfirmAll(id, incident.Revert, incident.Review)
					w.settle(time.Minute)
					w.Elapse(time.Second)
				}
				r.ConfirmNotSecret(id, "id, note")
				r.Run(id)
				i, fresh := r.Load(id), w.key(w.Root)
				w.WantLines(i, "Stopped until someone writes them again", written+" sys/"+written+"s/")
				if fresh == old || strings.Contains(theirs.Values(), fresh) || written == "sync" && (i.Left() > 0 || w.Accepts(old)) {
					t.Fatalf("rotated: %v; the destination has %q; steps: %+v", fresh != old, theirs.Values(), i.Steps)
				}
				coretest.WantText(t, w.read("sys/syncs/s/status"), map[string]string{"sync": "conclave sync write", "connection": "conclave sync connection write"}[written])
				w.Write("sys/connections/theirs", "{}")
				w.Write("sys/syncs/s", "{}")
				w.settle(time.Minute)
				if !strings.Contains(theirs.Values(), fresh) {
					t.Errorf("it has not resumed: %s", w.read("sys/syncs/s/status"))
				}
			})
		})
	}
}

// Revoking a token with what it has issued also ends the reads of its sync, though its user can still log in.
func TestSyncEndsWithItsRevokedToken(t *testing.T) {
	w := newWorld(t, "webhook")
	w.Write("sys/auth/userpass", `{"type": "userpass"}`)
	w.PutPolicy("all", `path "*" { capabilities = ["create", "read", "update", "list"] }`)
	w.Write("auth/userpass/users/ann", `{"password": "p", "token_policies": "all"}`)
	login := w.Must(core.Caller{}, engine.VerbWrite, "auth/userpass/login/ann", `{"password": "p"}`).Auth
	w.Must(coretest.CallerOf(login), engine.VerbWrite, "sys/syncs/s", w.settings(""))
	w.put("app/a", "one")
	w.settle()
	w.Write("auth/token/revoke-accessor", `{"issued": true, "accessor": "`+login.Token.Accessor+`"}`)
	w.put("app/a", "two")
	w.settle(time.Minute)
	w.wantCopies("a", "one")
}

// suspect logs in a user who may write connections, but read no secret.
func (w *world) suspect() core.Caller {
	w.Write("sys/auth/userpass", `{"type": "userpass"}`)
	w.PutPolicy("eve", `path "sys/connections/*" { capabilities = ["create", "read", "update"] }`)
	w.Write("auth/userpass/users/eve", `{"password": "p", "token_policies": "eve"}`)
	return coretest.CallerOf(w.Must(core.Caller{}, engine.VerbWrite, "auth/userpass/login/eve", `{"password": "p"}`).Auth)
}

// What other users' rotators and syncs have sent through a suspect's connection has leaked, even if that was after the plan.
func TestSecretsSentThroughAStoppedConnectionHaveLeaked(t *testing.T) {
	w := newWorld(t, "webhook")
	eve, theirs := w.suspect(), testprovider.New(t, w.Now)
	w.Write("sys/connections/theirs", theirs.Connection("webhook"))
	w.Write("sys/syncs/theirs", `{"source": "secret/t/", "connection": "theirs"}`)
	w.Write("sys/syncs/safe", `{"source": "secret/safe/", "connection": "to"}`)
	w.put("t/before", "value-0")
	w.settle(time.Minute)
	w.Elapse(time.Minute)
	since := w.Now()
	w.Elapse(time.Minute)
	w.Must(eve, engine.VerbWrite, "sys/connections/theirs", "{}")
	w.Must(eve, engine.VerbWrite, "sys/connections/hers", w.Connection("webhook"))
	w.store(w.NewKey())
	w.Write(rotator, `{"connection": "hers", "rotation_period": "720h"}`)
	w.put("t/sent", "value-1")
	w.put("safe/a", "value-2")
	w.settle(time.Second)

	r := &coretest.Responder{Usage: w.Usage, Caller: w.Root}
	plan, err := incident.Plan(t.Context(), r, incident.Wish{Identity: "userpass/eve", Since: since})
	if err == nil {
		plan, err = r.Runner().Open(t.Context(), plan)
	}
	if err != nil {
		t.Fatal(err)
	}
	w.WantLines(plan, "rotate secret/app/api", "manually rotate secret/t/sent", "!No secret is known", "!secret/safe", "!secret/t/before")
	w.put("t/late", "value-3")
	w.settle(time.Second)
	w.Elapse(time.Second)
	r.Run(plan.ID)
	coretest.WantText(t, theirs.Values(), "value-1", "value-3")
	w.WantLines(r.Load(plan.ID), "sent secret secret/t/late", "!sent secret secret/t/sent")
	w.Elapse(time.Minute)
	r.ConfirmAll(plan.ID, incident.Review) // this audit log cannot be searched
	r.Run(plan.ID)
	w.WantLines(r.Load(plan.ID), "manually rotate secret/t/late", "!sent secret secret/", "!secret/safe", "!secret/t/before")
}

// A stopped connection and its rotators say so everywhere, and its address gets no request.
func TestAStoppedConnectionDoesNotLookHealthy(t *testing.T) {
	withWorld(t, "webhook", func(t *testing.T, w *world) {
		w.Must(w.suspect(), engine.VerbWrite, "sys/connections/to", "{}")
		w.setUpRotator("")
		want := func(text string, counts engine.RotationCounts) {
			t.Helper()
			coretest.WantText(t, w.read("sys/connections/to"), text, "!"+testprovider.Admin)
			coretest.WantText(t, w.read(rotation), text)
			if n, err := w.Pipeline.CountRotations(t.Context()); err != nil || n != counts {
				t.Errorf("rotations: %+v, %v", n, err)
			}
		}
		const stopped = "the connection to is stopped"
		want("!"+stopped, engine.RotationCounts{Well: 1})
		w.Elapse(time.Second)
		w.Write("sys/identity/off/eve", `{"service_credentials": true}`)
		want(stopped, engine.RotationCounts{Failing: 1})
		w.respond(http.StatusForbidden, func(*http.Request) bool {
			t.Error("the connection's address has received a request")
			return true
		})
		w.WantError(w.Root, engine.VerbWrite, "sys/connections/to/use", "", stopped)
		w.WantError(w.Root, engine.VerbWrite, rotator, "{}", stopped)
		w.respond(0, nil)
		w.Write("sys/connections/to", "{}")
		w.Write("sys/connections/to/use", "")
		want("!"+stopped, engine.RotationCounts{Well: 1})
	})
}
