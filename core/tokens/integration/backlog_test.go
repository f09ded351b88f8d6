package integration_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// newIssuer returns a cluster in which each call of in logs in an application, which may create tokens.
func newIssuer(t *testing.T) (o *coretest.Harness, in func() *core.Auth) {
	o = coretest.New(t)
	o.RaiseLevel()
	o.PutPolicy("makes", `path "auth/token/*" { capabilities = ["update"] }`)
	o.Must(o.Root, write, "sys/auth/apps", `{"type": "approle"}`)
	o.Must(o.Root, write, "auth/apps/role/web", `{"token_policies": "makes"}`)
	o.Must(o.Root, write, "auth/apps/role/web/role-id", `{"role_id": "web"}`)
	o.Must(o.Root, write, "auth/apps/role/web/custom-secret-id", `{"secret_id": "a-long-secret"}`)
	return o, func() *core.Auth {
		return o.Must(core.Caller{}, write, "auth/apps/login", `{"role_id": "web", "secret_id": "a-long-secret"}`).Auth
	}
}

// wantStored checks the number of stored tokens, and of the revocations in the backlog.
func wantStored(o *coretest.Harness, want uint64, removals int) {
	o.T.Helper()
	err := o.Pipeline.Look(o.T.Context(), func(t *upkeep.Tx) error {
		n, errCount := tokens.CountTokens(t.View)
		b, err := issuer.ReadBacklog(t.Tx)
		if n != want || len(b) != removals {
			o.T.Errorf("got %d tokens and %d removals, want %d and %d", n, len(b), want, removals)
		}
		return errors.Join(errCount, err)
	})
	if err != nil {
		o.T.Fatal(err)
	}
}

// sweep runs the job on a new leader.
func sweep(o *coretest.Harness) error {
	return upkeep.RemoveRevokedTokens(o.T.Context(), o.NewNode(), o.Now())
}

// The first commit of a revocation rejects all tokens, and the leader removes them if the request gets no further.
func TestInterruptedRevocationTakesEffect(t *testing.T) {
	t.Parallel()
	for name, request := range map[string]func(*core.Auth) (path, body string){
		"suspension": func(*core.Auth) (string, string) { return "sys/identity/off/web", "" },
		"token": func(a *core.Auth) (string, string) {
			return "auth/token/revoke-accessor", fmt.Sprintf(`{"accessor": %q, "issued": true}`, a.Token.Accessor)
		},
	} {
		t.Run(name, func(t *testing.T) {
			o, in := newIssuer(t)
			login := in()
			orphan := coretest.CallerOf(o.Must(coretest.CallerOf(login), write, "auth/token/create-orphan", "").Auth)
			other, _ := o.CreateToken("")
			o.Advance(time.Second)
			commits := 0
			o.Ledger.Reject = func(*fsm.Batch) error {
				if commits++; commits > 1 {
					return fsm.ErrNotDone
				}
				return nil
			}
			path, body := request(login)
			o.MustFail(o.Root, write, path, body)
			o.Ledger.Reject = nil
			if o.TokenValid(coretest.CallerOf(login)) || o.TokenValid(orphan) || !o.TokenValid(other) {
				t.Error("a revoked token works, or an unrelated one does not")
			}
			o.MustFail(o.Root, write, "auth/token/lookup", fmt.Sprintf(`{"token": %q}`, orphan.Token.Expose()))
			o.Advance(time.Minute)
			if err := sweep(o); err != nil {
				t.Fatal(err)
			}
			wantStored(o, 2, 0)
		})
	}
}

func TestSmallSuspensionLeavesNoBacklog(t *testing.T) {
	t.Parallel()
	o, in := newIssuer(t)
	in()
	o.Must(o.Root, write, "sys/identity/off/web", "")
	wantStored(o, 1, 0)
}

// A request removes a limited number of tokens, in few commits. The others stay rejected, even if the suspension is lifted and the
// leader changes before they are removed.
func TestLeaderCompletesLargeSuspension(t *testing.T) {
	t.Parallel()
	testenv.Extended(t)
	const removed, left = 10_000, 600
	o, in := newIssuer(t)
	var all []core.Caller
	for range removed + left {
		all = append(all, coretest.CallerOf(in()))
	}
	o.Advance(time.Second)
	want := fmt.Sprint(removed + left)
	coretest.WantText(t, coretest.DataJSON(t, o.Must(o.Root, engine.VerbRead, "sys/identity/off/web", "")), want)
	before := o.Index()
	reply := o.Must(o.Root, write, "sys/identity/off/web", "")
	if commits := o.Index() - before; commits > 50 {
		t.Errorf("the suspension took %d commits", commits)
	}
	coretest.WantText(t, coretest.DataJSON(t, reply)+fmt.Sprint(reply.Warnings), want, "the last 600 in the background")
	wantStored(o, 1+left, 1)

	o.Advance(time.Second)
	o.Must(o.Root, engine.VerbDelete, "sys/identity/off/web", "")
	o.Advance(time.Second)
	later := coretest.CallerOf(in())
	for i, c := range all {
		if o.TokenValid(c) {
			t.Fatalf("token %d works", i)
		}
	}
	o.Ledger.BeforePropose = func() { o.Ledger.Reject = func(*fsm.Batch) error { return fsm.ErrNotDone } }
	if err := sweep(o); !errors.Is(err, fsm.ErrNotDone) {
		t.Fatalf("the first leader: %v", err)
	}
	wantStored(o, 2+left-(fsm.MaxOperations-1), 1)
	o.Ledger.Reject = nil
	if err := sweep(o); err != nil {
		t.Fatal(err)
	}
	wantStored(o, 2, 0)
	if !o.TokenValid(later) {
		t.Error("a login after the suspension was revoked")
	}
}

// A token that is gone has its commit rejected. That must not keep the other tokens of that commit.
func TestRevocationOfManyTokensSkipsThoseThatAreGone(t *testing.T) {
	t.Parallel()
	o, _ := newIssuer(t)
	_, gone := o.CreateToken(`{"ttl": "1h"}`)
	o.CreateToken(`{"ttl": "1h"}`)
	o.Ledger.BeforePropose = func() {
		o.Must(o.Root, write, "auth/token/revoke-accessor", fmt.Sprintf(`{"accessor": %q}`, gone.Token.Accessor))
		o.Advance(time.Second)
	}
	o.Must(o.Root, write, "sys/leases/revoke-prefix/auth/token/create", "")
	wantStored(o, 1, 0)
}
