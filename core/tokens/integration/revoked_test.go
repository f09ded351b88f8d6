package integration_test

import (
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
)

// newLoginCluster returns a cluster with two auth mounts, one of which issues batch tokens.
func newLoginCluster(t *testing.T) (o *coretest.Harness, in func(mount string) core.Caller) {
	o = coretest.New(t)
	raise := &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: fsm.FeatureLevel}}}
	if r, err := o.Ledger.Propose(t.Context(), raise); err != nil || r.Code != fsm.Applied {
		t.Fatal(r, err)
	}
	for _, mount := range []string{"batch", "service"} {
		o.Must(o.Root, write, "sys/auth/"+mount, `{"type": "userpass"}`)
		o.Must(o.Root, write, "auth/"+mount+"/users/bob", `{"password": "p", "token_type": "`+mount+`"}`)
	}
	return o, func(mount string) core.Caller {
		o.State().Advance(time.Second)
		c := coretest.CallerOf(o.Must(coretest.CallerAt("192.0.2.7"), write, "auth/"+mount+"/login/bob", `{"password": "p"}`).Auth)
		o.State().Advance(time.Second)
		return c
	}
}

// Batch tokens that a suspension revoked stay revoked when it is lifted, however often, and after a restore to a time when they
// were valid.
func TestBatchTokensStayEndedWithTheirName(t *testing.T) {
	t.Parallel()
	o, in := newLoginCluster(t)
	off := func() { o.Must(o.Root, write, "sys/identity/off/bob", "") }
	on := func() { o.Must(o.Root, engine.VerbDelete, "sys/identity/off/bob", "") }

	first := in("batch")
	snapshot := o.Snapshot()
	off()
	on()
	second := in("batch")
	if o.TokenValid(first) || !o.TokenValid(second) {
		t.Fatalf("on again: the first token lives: %v, the second: %v", o.TokenValid(first), o.TokenValid(second))
	}
	on() // lifting a suspension that does not exist revokes nothing
	if !o.TokenValid(second) {
		t.Error("a token ended because its name was switched on twice")
	}
	o.Restore(snapshot)
	if o.TokenValid(first) || !o.TokenValid(second) {
		t.Errorf("after going back: the first token lives: %v, the second: %v", o.TokenValid(first), o.TokenValid(second))
	}
	off()
	o.Restore(snapshot)
	on()
	if third := in("batch"); o.TokenValid(first) || o.TokenValid(second) || !o.TokenValid(third) {
		t.Error("off while the cluster went back, and on again: an old token lives, or the new one does not")
	}
}

// An auth method that a restore brings back gets none of its tokens back, in whatever order snapshots are restored.
func TestTokensStayEndedWithTheirMount(t *testing.T) {
	t.Parallel()
	for _, mount := range []string{"batch", "service"} {
		t.Run(mount, func(t *testing.T) {
			o, in := newLoginCluster(t)
			o.Must(o.Root, engine.VerbDelete, "sys/auth/"+mount, "")
			without := o.Snapshot()
			o.Must(o.Root, write, "sys/auth/"+mount, `{"type": "userpass"}`)
			o.Must(o.Root, write, "auth/"+mount+"/users/bob", `{"password": "p", "token_type": "`+mount+`"}`)
			old := in(mount)
			with := o.Snapshot()

			o.Must(o.Root, engine.VerbDelete, "sys/auth/"+mount, "")
			o.Restore(with)
			if o.TokenValid(old) {
				t.Fatal("disabled, and back: the old token lives")
			}
			next := in(mount)
			if !o.TokenValid(next) {
				t.Fatal("a new login brings no token that lives")
			}
			o.Restore(with)
			if o.TokenValid(old) || mount == "batch" && !o.TokenValid(next) {
				t.Error("back once more: the old token lives, or the newer one has ended")
			}
			o.Restore(without)
			o.Restore(with)
			if o.TokenValid(old) || o.TokenValid(next) {
				t.Error("a snapshot without the mount ended its tokens, and one with it has them back")
			}
		})
	}
}

// A token with a chosen text does not inherit from an earlier token with that text, and a restore does not replace it with the
// earlier one.
func TestChosenTextsComeBackWithoutTheirPast(t *testing.T) {
	t.Parallel()
	o, _ := newLoginCluster(t)
	o.PutPolicy("makes", `path "auth/token/create" { capabilities = ["update"] }`)
	chosen := func(policies string) core.Caller {
		defer o.State().Advance(time.Second)
		return coretest.CallerOf(o.Must(o.Root, write, "auth/token/create", `{"id": "chosen", "ttl": "1h", "policies": `+policies+`}`).Auth)
	}
	first := chosen(`["makes"]`)
	child := coretest.CallerOf(o.Must(first, write, "auth/token/create", `{"type": "batch", "ttl": "1h"}`).Auth)
	snapshot := o.Snapshot()
	if !o.TokenValid(child) {
		t.Fatal("the child does not live")
	}
	o.Must(o.Root, write, "auth/token/revoke", `{"token": "chosen"}`)
	o.State().Advance(time.Second)
	chosen(`["default"]`)
	if o.TokenValid(child) {
		t.Error("the batch token of an ended token lives through another with the same text")
	}
	o.Restore(snapshot)
	if o.TokenValid(first) || o.TokenValid(child) {
		t.Error("a token that was revoked is back, because a newer one has its text")
	}
}
