package secretsync_test

import (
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
			w := newWorld(t, "webhook")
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
			if w.settle(time.Second); !strings.Contains(theirs.Values(), old) {
				t.Fatalf("the destination has %q", theirs.Values())
			}
			r := &coretest.Responder{Usage: w.Usage, Caller: w.Root}
			id := r.Open(incident.Wish{Accessor: login.Token.Accessor}).ID
			for range 4 {
				r.Run(id)
				w.settle(time.Minute)
				w.Elapse(time.Second)
			}
			i, fresh := r.Load(id), w.key(w.Root)
			w.WantLines(i, "Stopped until someone writes them again", written+" sys/"+written+"s/")
			if fresh == old || strings.Contains(theirs.Values(), fresh) || written == "sync" && (i.Left() > 0 || w.Accepts(old)) {
				t.Fatalf("rotated: %v; the destination has %q; steps: %+v", fresh != old, theirs.Values(), i.Steps)
			}
			coretest.WantText(t, w.read("sys/syncs/s/status"), "conclave "+written+" write")
			w.Write("sys/connections/theirs", "{}")
			w.Write("sys/syncs/s", "{}")
			if w.settle(time.Minute); !strings.Contains(theirs.Values(), fresh) {
				t.Errorf("it has not resumed: %s", w.read("sys/syncs/s/status"))
			}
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
