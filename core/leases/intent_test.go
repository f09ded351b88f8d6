package leases_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/internal/ledgertest"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

func setStuck(w *coretest.External, err error) {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.RevokeErr = err
}

var _ engine.Effects = coretest.AccountEngine{}

// A credential is created with a lease, and removed with it.
func TestEffectsGoWithTheirLease(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	made := o.Must(o.Root, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`)
	if !strings.HasPrefix(made.LeaseID, "acct/creds/pg/") || made.LeaseDuration != time.Hour || !made.Renewable {
		t.Errorf("answered %+v", made.Answer)
	}
	w.AwaitAccounts(t, "pg/a")
	o.AwaitLeases(1)
	o.StartRevoker()
	o.Must(o.Root, engine.VerbWrite, "sys/leases/revoke", `{"lease_id": "`+made.LeaseID+`"}`)
	w.AwaitAccounts(t)
	o.AwaitLeases(0)
	if _, err := o.Send(o.Root, engine.VerbWrite, "sys/leases/renew", `{"lease_id": "`+made.LeaseID+`"}`); err == nil {
		t.Error("renewed after it was revoked")
	}
}

// A renewal acts on the external system before it commits, and does not commit if that fails.
func TestRenewalsActFirst(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	made := o.Must(o.Root, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`)
	renew := func(id string) error {
		_, err := o.Send(o.Root, engine.VerbWrite, "sys/leases/renew", `{"lease_id": "`+id+`", "increment": "2h"}`)
		return err
	}
	if err := renew(made.LeaseID); err != nil {
		t.Fatal(err)
	}
	w.Mu.Lock()
	until := w.Accounts["pg/a"]
	w.Mu.Unlock()
	found := o.Must(o.Root, engine.VerbWrite, "sys/leases/lookup", `{"lease_id": "`+made.LeaseID+`"}`)
	if text := fmt.Sprintf("%s", found.Data); until.IsZero() || !strings.Contains(text, `"ttl":7200`) {
		t.Errorf("the account is good until %v, the lease is %s", until, text)
	}
	w.SetDown("pg", true)
	coretest.WantReason(t, renew(made.LeaseID), conclavev1.Reason_REASON_OUTSIDE)
	fixed := o.Must(o.Root, engine.VerbWrite, "acct/creds/redis", `{"name": "b", "fixed": true}`)
	coretest.WantReason(t, renew(fixed.LeaseID), conclavev1.Reason_REASON_INVALID)
}

// A lease may be revoked during its external renewal, which then finds nothing to renew. The caller is told the real cause.
func TestRenewalOfWhatEndsMeanwhile(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	made := o.Must(o.Root, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`)
	w.OnRenew = func() error {
		o.Must(o.Root, engine.VerbWrite, "sys/leases/revoke", `{"lease_id": "`+made.LeaseID+`"}`)
		return &engine.OutsideError{System: "pg", Why: "there is no such account", Cause: errors.New("42704")}
	}
	_, err := o.Send(o.Root, engine.VerbWrite, "sys/leases/renew", `{"lease_id": "`+made.LeaseID+`"}`)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_LEASE_EXPIRED)
}

// A hung system does not delay renewals at other systems, even though all renewals use the same path.
func TestRenewalsWaitForNoOtherSystem(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	hung := o.Must(o.Root, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`)
	well := o.Must(o.Root, engine.VerbWrite, "acct/creds/redis", `{"name": "b"}`)
	entered, goOn := make(chan struct{}, 2), make(chan struct{})
	w.OnRenew = func() error {
		entered <- struct{}{}
		<-goOn
		return nil
	}
	renewed := make(chan error)
	for _, made := range []*core.Reply{hung, well} {
		go func() {
			_, err := o.Send(o.Root, engine.VerbWrite, "sys/leases/renew", `{"lease_id": "`+made.LeaseID+`"}`)
			renewed <- err
		}()
	}
	for range 2 { // both are in their external calls at once
		testwait.Receive(t, "a renewal starts beside the other", entered)
	}
	close(goOn)
	if err := errors.Join(<-renewed, <-renewed); err != nil {
		t.Error(err)
	}
}

// Whatever a renewal's outcome, the account lasts as long as its lease.
func TestRenewalsNeverEndAccountsEarly(t *testing.T) {
	t.Parallel()
	for name, renew := range map[string]func(o *coretest.Harness, renew func(key string, ttl time.Duration) error){
		"a shorter one that fails": func(o *coretest.Harness, renew func(string, time.Duration) error) {
			o.Ledger.Reject = coretest.RejectKind(fsm.OpRenewLease, fsm.ErrNotDone)
			if renew("one", time.Minute) == nil {
				o.T.Error("renewed")
			}
		},
		"a shorter one that is sent again": func(o *coretest.Harness, renew func(string, time.Duration) error) {
			if err := errors.Join(renew("one", time.Minute), renew("two", 2*time.Hour), renew("one", time.Minute)); err != nil {
				o.T.Error(err)
			}
		},
		"one that waits for a leader": func(o *coretest.Harness, renew func(string, time.Duration) error) {
			late := false
			o.Ledger.Reject = func(b *fsm.Batch) error {
				if !late && b.Operations[0].Kind == fsm.OpRenewLease {
					late = true
					o.Advance(55 * time.Second)
				}
				return nil
			}
			if err := renew("one", 2*time.Hour); err != nil {
				o.T.Error(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			o, w := coretest.NewAccounts(t)
			made := o.Must(o.Root, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`)
			renew(o, func(key string, ttl time.Duration) error {
				_, err := core.Send[*conclavev1.RenewLeaseResponse](t.Context(), o.Pipeline, o.Root, &conclavev1.RenewLeaseRequest{Id: made.LeaseID,
					Ttl: durationpb.New(ttl), Write: &conclavev1.WriteOptions{IdempotencyKey: key}})
				return err
			})
			o.Ledger.Reject = nil
			const spare = 30 * time.Second // what engines add
			if until, ends := w.Accounts["pg/a"], o.LeaseExpiry(made.LeaseID); until.Add(spare).Before(ends) {
				t.Errorf("the account is good until %v, its lease until %v", until, ends)
			}
		})
	}
}

// A lease's maximum TTL counts from the creation of its credential.
func TestMaximumOfRenewals(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	w.AfterCreate = func() error { o.Advance(5 * time.Second); return nil }
	made := o.Must(o.Root, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`)
	began := o.Now()
	o.Must(o.Root, engine.VerbWrite, "sys/leases/renew", `{"lease_id": "`+made.LeaseID+`", "increment": "90h"}`)
	if lasts := o.LeaseExpiry(made.LeaseID).Sub(began); lasts > 2*time.Hour || lasts < 2*time.Hour-time.Second {
		t.Errorf("it lasts %v, want its maximum of 2h", lasts)
	}
	w.Mu.Lock()
	defer w.Mu.Unlock()
	if lasts := w.Accounts["pg/a"].Sub(began); lasts > 2*time.Hour {
		t.Errorf("the account is good for %v, want no longer than its lease", lasts)
	}
}

// If the commit of a credential's lease has an unknown outcome, nothing was created. The caller is told that, and retries.
func TestUnknownIntentsMakeNothing(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	o.Ledger.Reject = coretest.RejectKind(fsm.OpGrantLease, fsm.ErrUnknown)
	_, err := o.Send(o.Root, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`)
	var told *core.Error
	if !errors.As(err, &told) || told.Reason != conclavev1.Reason_REASON_NO_LEADER || told.Outcome != conclavev1.Outcome_OUTCOME_NOT_DONE ||
		len(w.AccountNames()) > 0 {
		t.Errorf("got %v, want that nothing was done; outside there is %q", err, w.AccountNames())
	}
}

// An engine may issue credentials to unauthenticated callers. They last as long as the engine says.
func TestCredentialsWithoutAToken(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	made := o.Must(core.Caller{}, engine.VerbWrite, "acct/open/pg", `{"name": "a"}`)
	w.AwaitAccounts(t, "pg/a")
	if made.LeaseDuration != time.Hour {
		t.Errorf("it lasts %v, want an hour", made.LeaseDuration)
	}
	o.StartRevoker()
	o.Must(o.Root, engine.VerbWrite, "sys/leases/revoke", `{"lease_id": "`+made.LeaseID+`"}`)
	w.AwaitAccounts(t)
}

// A credential expires with its token, and the response says so.
func TestCredentialsOfShortTokens(t *testing.T) {
	t.Parallel()
	o, _ := coretest.NewAccounts(t)
	for ttl, want := range map[string]time.Duration{"1m": time.Minute, "3h": time.Hour} {
		c, _ := o.CreateToken(`{"policies": ["root"], "ttl": "` + ttl + `"}`)
		if made := o.Must(c, engine.VerbWrite, "acct/creds/pg", ""); made.LeaseDuration != want {
			t.Errorf("a token of %s is given a credential for %v, want %v", ttl, made.LeaseDuration, want)
		}
	}
}

// Renewals wait for a slot at their system, in a queue of their own.
func TestCrowdsOfRenewalsWait(t *testing.T) {
	t.Parallel()
	const room = 32 // of engine.Intent
	o, w := coretest.NewAccounts(t)
	acting, goOn, answers := make(chan struct{}), make(chan struct{}), make(chan error)
	w.OnRenew = func() error { acting <- struct{}{}; <-goOn; return nil }
	var ids []string
	for range room + 1 {
		ids = append(ids, o.Must(o.Root, engine.VerbWrite, "acct/creds/pg", "").LeaseID)
	}
	for i, id := range ids {
		go func() {
			_, err := o.Send(o.Root, engine.VerbWrite, "sys/leases/renew", `{"lease_id": "`+id+`"}`)
			answers <- err
		}()
		if i < room {
			<-acting
		}
	}
	testwait.Until(t, "a request is queued", func() bool { return o.Pipeline.Queued() > 0 })
	close(goOn)
	<-acting // the last one, when another has left
	for range room + 1 {
		if err := <-answers; err != nil {
			t.Error(err)
		}
	}
}

func TestRenewalsDoNotWaitBehindNewCredentials(t *testing.T) {
	t.Parallel()
	const room = 32 // of engine.Intent
	o, w := coretest.NewAccounts(t)
	id := o.Must(o.Root, engine.VerbWrite, "acct/creds/pg", "").LeaseID
	goOn := make(chan struct{})
	w.BeforeCreate = func() { <-goOn }
	var burst sync.WaitGroup
	for range room + 1 {
		burst.Go(func() {
			if _, err := o.Send(o.Root, engine.VerbWrite, "acct/creds/pg", ""); err != nil {
				t.Error(err)
			}
		})
	}
	testwait.Until(t, "a request is queued", func() bool { return o.Pipeline.Queued() > 0 })
	if _, err := o.Send(o.Root, engine.VerbWrite, "sys/leases/renew", `{"lease_id": "`+id+`"}`); err != nil {
		t.Errorf("a renewal during the burst: %v", err)
	}
	close(goOn)
	burst.Wait()
}

// A token's last use gets no credential, because it would be revoked with the token.
func TestLastUsesGetNoCredentials(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	once, _ := o.CreateToken(`{"policies": ["root"], "num_uses": 1}`)
	_, err := o.Send(once, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
	if names := w.AccountNames(); len(names) != 0 {
		t.Errorf("outside there was made %q", names)
	}
}

// Whatever fails after the intent is committed, the caller gets an error and nothing is left behind.
func TestFailedIntentsLeaveNothing(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(o *coretest.Harness, w *coretest.External){
		"the system is down": func(_ *coretest.Harness, w *coretest.External) { w.SetDown("pg", true) },
		"it is refused": func(_ *coretest.Harness, w *coretest.External) {
			w.AfterCreate = func() error { return &engine.OutsideError{System: "pg", Why: "no such group", Refused: true} }
		},
		"half of it was done": func(_ *coretest.Harness, w *coretest.External) {
			w.AfterCreate = func() error { return errors.New("and then it broke") }
		},
		"the driver panics": func(_ *coretest.Harness, w *coretest.External) {
			w.AfterCreate = func() error { panic("a bug") }
		},
		"the confirmation is unknown": func(o *coretest.Harness, _ *coretest.External) {
			o.Ledger.Reject = coretest.RejectKind(fsm.OpConfirmLease, fsm.ErrUnknown)
		},
		"the confirmation is lost": func(o *coretest.Harness, _ *coretest.External) {
			o.Ledger.Reject = coretest.RejectKind(fsm.OpConfirmLease, fsm.ErrNotDone)
		},
		"its mount is disabled meanwhile": func(o *coretest.Harness, w *coretest.External) {
			w.AfterCreate = func() error { o.Must(o.Root, engine.VerbDelete, "sys/mounts/acct", ""); return nil }
		},
	} {
		t.Run(name, func(t *testing.T) {
			o, w := coretest.NewAccounts(t)
			fail(o, w)
			if made, err := o.Send(o.Root, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`); err == nil {
				t.Fatalf("answered %+v", made)
			}
			w.SetDown("pg", false)
			o.StartRevoker()
			w.AwaitAccounts(t)
			if name != "it is refused" { // otherwise it might still appear
				o.Advance(2 * time.Minute)
			}
			o.AwaitLeases(0)
		})
	}
}

// A request that waits for a busy system holds no lease, and is re-evaluated when it gets a slot.
func TestCrowdsWaitWithoutLeases(t *testing.T) {
	t.Parallel()
	const room = 32 // of engine.Intent
	o, w := coretest.NewAccounts(t)
	someone := o.Admin()
	acting, goOn := make(chan struct{}), make(chan struct{})
	w.BeforeCreate = func() { acting <- struct{}{}; <-goOn }
	answers := make(chan error)
	ask := func(c core.Caller, name string) {
		_, err := o.Send(c, engine.VerbWrite, "acct/creds/pg", `{"name": "`+name+`"}`)
		answers <- err
	}
	for i := range room {
		go ask(o.Root, fmt.Sprint(i))
		<-acting
	}
	go ask(someone, "late")
	testwait.Until(t, "a request is queued", func() bool { return o.Pipeline.Queued() > 0 })
	o.AwaitLeases(room)
	if _, err := o.Send(someone, engine.VerbWrite, "auth/token/revoke-self", ""); err != nil {
		t.Fatal(err)
	}
	close(goOn)
	refused := 0
	for range room + 1 {
		if err := <-answers; err != nil {
			coretest.WantReason(t, err, conclavev1.Reason_REASON_UNAUTHENTICATED)
			refused++
		}
	}
	if refused != 1 || slices.Contains(w.AccountNames(), "pg/late") {
		t.Errorf("%d were refused, and outside there is %q", refused, w.AccountNames())
	}
}

// If a process dies between the external action and its confirmation, only the lease remains. Its deadline triggers the
// revocation.
func TestDeadlinesUndo(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	o.Ledger.Reject = func(b *fsm.Batch) error {
		switch b.Operations[0].Kind {
		case fsm.OpConfirmLease:
			return fsm.ErrUnknown
		case fsm.OpRevokeLease:
			return fsm.ErrStopped // after any other error the node retries in the background, which a dead process cannot do
		}
		return nil
	}
	if _, err := o.Send(o.Root, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`); err == nil {
		t.Fatal("answered")
	}
	o.Ledger.Reject = nil
	o.StartRevoker()
	w.AwaitAccounts(t, "pg/a")
	o.Ledger.Ledger.(*ledgertest.Ledger).Advance(2 * time.Minute)
	w.AwaitAccounts(t)
	o.AwaitLeases(0)
}

// A token's credentials are revoked with it; if that happens mid-request, the caller gets nothing.
func TestEffectsGoWithTheirToken(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	c, auth := o.CreateToken(`{"policies": ["root"]}`)
	revoke := func() {
		o.Must(o.Root, engine.VerbWrite, "auth/token/revoke-accessor", `{"accessor": "`+auth.Token.Accessor+`"}`)
	}
	o.Must(c, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`)
	w.AfterCreate = func() error { revoke(); return nil }
	if made, err := o.Send(c, engine.VerbWrite, "acct/creds/pg", `{"name": "b"}`); err == nil {
		t.Errorf("answered %+v to a token that was revoked", made)
	}
	w.AwaitAccounts(t, "pg/a", "pg/b")
	o.StartRevoker()
	w.AwaitAccounts(t)
	o.Advance(2 * time.Minute)
	o.AwaitLeases(0)
}

// An account may appear after its lease was revoked, because its creation was slow or delayed. It is still removed.
func TestLateEffectsAreUndone(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	o.StartRevoker()
	w.BeforeCreate = func() {
		o.Must(o.Root, engine.VerbWrite, "sys/leases/revoke-prefix/acct", "")
		w.AwaitRevoked(t, 1)
	}
	if made, err := o.Send(o.Root, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`); err == nil {
		t.Errorf("answered %+v for a lease that was revoked", made)
	}
	o.Advance(2 * time.Minute)
	w.AwaitAccounts(t)
	o.AwaitLeases(0)
}

// A token's credentials are revoked even if the token is revoked without its children. A batch token's credentials go with its
// parent, or when it expires.
func TestEffectsOfTokensWithoutLeases(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		batch bool
		end   string
	}{
		"a token that leaves its children": {false, "revoke-orphan"},
		"the parent of a batch token":      {true, "revoke"},
	} {
		t.Run(name, func(t *testing.T) {
			o, w := coretest.NewAccounts(t)
			o.StartRevoker()
			c, auth := o.CreateToken(`{"policies": ["root"]}`)
			child := o.Must(c, engine.VerbWrite, "auth/token/create", `{"policies": ["root"], "ttl": "1h"}`).Auth
			if test.batch {
				o.PutPolicy("acct", `path "acct/*" { capabilities = ["update"] }`)
				c = coretest.CallerOf(o.Must(c, engine.VerbWrite, "auth/token/create", `{"policies": ["acct"], "type": "batch", "ttl": "1m"}`).Auth)
			}
			made := o.Must(c, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`)
			if test.batch && made.LeaseDuration > time.Minute {
				t.Errorf("a token of a minute is given %v", made.LeaseDuration)
			}
			o.Must(o.Root, engine.VerbWrite, "auth/token/"+test.end, `{"token": "`+string(auth.Text)+`"}`)
			w.AwaitAccounts(t)
			if _, err := o.Send(coretest.CallerOf(child), engine.VerbRead, "auth/token/lookup-self", ""); (err == nil) == test.batch {
				t.Errorf("the child: %v", err)
			}
		})
	}
}

// A wrapped response includes its lease.
func TestWrappedLeases(t *testing.T) {
	t.Parallel()
	o, _ := coretest.NewAccounts(t)
	q := core.Request{Verb: engine.VerbWrite, Path: "acct/creds/pg", WrapTTL: time.Hour}
	q.Input.Body = engine.Object{"name": json.RawMessage(`"a"`)}
	wrapped, err := o.Pipeline.Serve(t.Context(), o.Root, q)
	if err != nil {
		t.Fatal(err)
	}
	got := o.Must(core.Caller{Token: wrapped.Wrap.Token}, engine.VerbWrite, "sys/wrapping/unwrap", "")
	if !strings.HasPrefix(got.LeaseID, "acct/creds/pg/") || got.LeaseDuration != time.Hour || !got.Renewable {
		t.Errorf("unwrapped %+v", got.Answer)
	}
}

// An account that was created during a suspend is removed, although its lease is already gone.
func TestSleepersLeaveNothing(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewPausedNode(t)
	if made, err := o.Send(o.Root, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`); err == nil {
		t.Errorf("answered %+v for a lease that has ended", made)
	}
	o.Advance(2 * time.Minute)
	w.AwaitAccounts(t)
	o.AwaitLeases(0)
}

// The same, without a leader when the node wakes: only this node knows of the account.
func TestSleepersWithoutLeaderLeaveNothing(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewPausedNode(t)
	var mu sync.Mutex
	refusals := 4
	w.AfterCreate = func() error {
		o.Ledger.Reject = func(b *fsm.Batch) error {
			mu.Lock()
			defer mu.Unlock()
			if k := b.Operations[0].Kind; refusals > 0 && (k == fsm.OpConfirmLease || k == fsm.OpRevokeLease) {
				refusals--
				return fsm.ErrNotDone
			}
			return nil
		}
		return nil
	}
	if made, err := o.Send(o.Root, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`); err == nil {
		t.Errorf("answered %+v", made)
	}
	w.AwaitAccounts(t)
}

// The same, and the data key is replaced while the node records the account again.
func TestSleepersDuringARotationLeaveNothing(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewPausedNode(t)
	var rotated atomic.Bool
	w.AfterCreate = func() error {
		o.Ledger.Reject = func(b *fsm.Batch) error {
			if coretest.HasKind(b, fsm.OpGrantLease) && coretest.HasKind(b, fsm.OpRevokeLease) && rotated.CompareAndSwap(false, true) {
				o.Must(o.Root, write, "sys/rotate", "")
			}
			return nil
		}
		return nil
	}
	if made, err := o.Send(o.Root, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`); err == nil {
		t.Errorf("answered %+v", made)
	}
	w.AwaitAccounts(t)
	if !rotated.Load() {
		t.Error("the key was not replaced: the scene is wrong")
	}
}

// Of two concurrent renewals, one that fails after its external action shortens nothing, in either order.
func TestFailedRenewalsBesideOthers(t *testing.T) {
	t.Parallel()
	for name, other := range map[string]func(o *coretest.Harness, id string) error{
		"by path": func(o *coretest.Harness, id string) error {
			_, err := o.Send(o.Root, engine.VerbWrite, "sys/leases/renew", `{"lease_id": "`+id+`", "increment": "10m"}`)
			return err
		},
		"typed": func(o *coretest.Harness, id string) error {
			_, err := core.Send[*conclavev1.RenewLeaseResponse](o.T.Context(), o.Pipeline, o.Root,
				&conclavev1.RenewLeaseRequest{Id: id, Ttl: durationpb.New(10 * time.Minute)})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o, w := coretest.NewAccounts(t)
				made := o.Must(o.Root, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`)
				over := make(chan struct{})
				renewals := 0
				o.Ledger.Reject = func(b *fsm.Batch) error {
					if !slices.ContainsFunc(b.Operations, func(op fsm.Operation) bool { return op.Kind == fsm.OpRenewLease }) {
						return nil
					}
					switch renewals++; renewals {
					case 1:
						go func() {
							defer close(over)
							if other(o, made.LeaseID) == nil {
								t.Error("the other one did not fail")
							}
						}()
						select {
						case <-over:
						case <-time.After(time.Second): // it waits for its turn, as it should
						}
					case 2:
						return fsm.ErrNotDone
					}
					return nil
				}
				r := o.Must(o.Root, engine.VerbWrite, "sys/leases/renew", `{"lease_id": "`+made.LeaseID+`", "increment": "2h"}`)
				<-over
				w.Mu.Lock()
				defer w.Mu.Unlock()
				if left := w.Accounts["pg/a"].Sub(o.Now()); left < r.LeaseDuration-time.Minute {
					t.Errorf("the lease lasts %v, its account %v", r.LeaseDuration, left)
				}
			})
		})
	}
}

// The revoker may process other leases below the prefix meanwhile.
func TestForgettingBesideTheUndoer(t *testing.T) {
	t.Parallel()
	for range 3 {
		o, _ := coretest.NewAccounts(t)
		for i := range 300 {
			o.Must(o.Root, engine.VerbWrite, "acct/creds/pg", fmt.Sprintf(`{"name": "a%d"}`, i))
		}
		o.Must(o.Root, engine.VerbWrite, "sys/leases/revoke-prefix/acct/creds/pg", "")
		o.StartRevoker()
		if _, err := o.Send(o.Root, engine.VerbWrite, "sys/leases/revoke-force/acct/creds/pg", ""); err != nil {
			t.Error(err)
		}
	}
}

// Irrevocable leases can be removed by force, and only those below the prefix are.
func TestForgottenLeases(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	setStuck(w, &engine.OutsideError{System: "pg", Why: "DORP is no statement", Refused: true})
	const many = 300 // more than one commit removes
	for i := range many {
		o.Must(o.Root, engine.VerbWrite, "acct/creds/pg", fmt.Sprintf(`{"name": "stuck%d"}`, i))
	}
	other := o.Must(o.Root, engine.VerbWrite, "acct/creds/redis", `{"name": "a"}`)
	o.StartRevoker()
	o.Must(o.Root, engine.VerbWrite, "sys/leases/revoke-prefix/acct/creds/pg", "")
	o.AwaitLeases(many + 1)
	if answer := o.Must(o.Root, engine.VerbWrite, "sys/leases/revoke-force/acct/creds/pg", ""); len(answer.Warnings) == 0 {
		t.Error("it did not say what may be left")
	}
	o.AwaitLeases(1)
	if n := len(w.AccountNames()); n != many+1 {
		t.Errorf("%d accounts are there", n)
	}
	o.LeaseExpiry(other.LeaseID)
}

// Irrevocable accounts do not block others on their system, whether it rejects them individually or gives no reason.
func TestStuckEffectsKeepNobodyWaiting(t *testing.T) {
	t.Parallel()
	for name, stuck := range map[string]error{
		"refused":   &engine.OutsideError{System: "pg", Why: "it owns something", Refused: true},
		"no reason": errors.New("it broke"),
	} {
		t.Run(name, func(t *testing.T) {
			o, w := coretest.NewAccounts(t)
			for i := range 50 {
				o.Must(o.Root, engine.VerbWrite, "acct/creds/pg", fmt.Sprintf(`{"name": "stuck%d"}`, i))
			}
			for i := range 10 {
				o.Must(o.Root, engine.VerbWrite, "acct/creds/pg", fmt.Sprintf(`{"name": "a%d"}`, i))
			}
			w.RevokeErr = stuck
			o.StartRevoker()
			o.Must(o.Root, engine.VerbWrite, "sys/leases/revoke-prefix/acct", "")
			w.AwaitRevoked(t, 10)
			setStuck(w, nil)
			w.AwaitAccounts(t)
			o.AwaitLeases(0)
		})
	}
}

// A system that is down is retried until it returns, and does not delay others.
func TestSystemsAreUndoneApart(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	for i := range 30 {
		o.Must(o.Root, engine.VerbWrite, "acct/creds/pg", fmt.Sprintf(`{"name": "a%d"}`, i))
	}
	o.Must(o.Root, engine.VerbWrite, "acct/creds/redis", `{"name": "b"}`)
	w.SetDown("pg", true)
	u := o.StartRevoker()
	o.Must(o.Root, engine.VerbWrite, "sys/leases/revoke-prefix/acct", "")
	testwait.Until(t, "the healthy system's account is removed", func() bool { return len(w.AccountNames()) <= 30 })
	testwait.Until(t, "the other system counts as failing", func() bool { return u.Counts().Failing > 0 })
	w.SetDown("pg", false)
	w.AwaitAccounts(t)
	o.AwaitLeases(0)
	// A revocation is counted after its lease has gone.
	testwait.Until(t, "all revocations are counted", func() bool { return u.Counts().Undone >= 31 })
	if c := u.Counts(); c.Failed == 0 {
		t.Errorf("counted %+v", c)
	}
}

// A disabled mount disappears immediately, but keeps its data until all its credentials are revoked. Its path can be reused
// meanwhile.
func TestDisabledMountsUndoFirst(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	before := o.Rows()
	o.Must(o.Root, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`)
	w.SetDown("pg", true)
	o.Must(o.Root, engine.VerbDelete, "sys/mounts/acct", "")
	if _, err := o.Send(o.Root, engine.VerbWrite, "acct/creds/pg", `{"name": "b"}`); err == nil {
		t.Error("a disabled mount answers")
	}
	o.Must(o.Root, engine.VerbWrite, "sys/mounts/acct", `{"type": "agency"}`)
	o.Must(o.Root, engine.VerbWrite, "acct/creds/redis", `{"name": "c"}`)
	w.SetDown("pg", false)
	o.StartRevoker()
	w.AwaitAccounts(t, "redis/c")
	o.AwaitLeases(1)
	if now := o.Rows(); now != before {
		t.Errorf("%d rows, %d before", now, before)
	}
}

// A lease that was granted below a mount's path is revoked with the mount, and does not keep it alive.
func TestGrantsEndWithTheirMount(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	before := o.Rows()
	w.SetDown("pg", true)
	_, err := o.Send(o.Root, engine.VerbWrite, "acct/moves/pg", `{"name": "a"}`) // leaves a record in the mount
	coretest.WantReason(t, err, conclavev1.Reason_REASON_OUTSIDE)
	if _, err := core.Send[*conclavev1.GrantLeaseResponse](t.Context(), o.Pipeline, o.Root,
		&conclavev1.GrantLeaseRequest{Prefix: "acct/x", Ttl: durationpb.New(24 * time.Hour)}); err != nil {
		t.Fatal(err)
	}
	o.StartRevoker()
	o.Must(o.Root, engine.VerbDelete, "sys/mounts/acct", "")
	testwait.Equal(t, "the rows", before, o.Rows)
}

// An operation with two commits is one request: one token use, and one response, the last. An external action before a commit
// must succeed, and is repeated by the next request that finds it half done.
func TestRequestsOfTwoCommits(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	move := func(c core.Caller, name string) (*core.Reply, error) {
		return o.Send(c, engine.VerbWrite, "acct/moves/pg", `{"name": "`+name+`"}`)
	}
	w.SetDown("pg", true)
	before := o.Rows()
	_, err := move(o.Root, "a")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_OUTSIDE)
	if now := o.Rows(); now != before+1 {
		t.Errorf("%d rows, want %d: the first commit stands", now, before+1)
	}
	w.SetDown("pg", false)
	once, _ := o.CreateToken(`{"policies": ["root"], "num_uses": 1}`)
	made, err := move(once, "b")
	if err != nil || fmt.Sprintf("%s", made.Data) != `{"name":"a"}` {
		t.Fatalf("answered %+v, %v", made, err)
	}
	w.AwaitAccounts(t, "moved to a")
	if _, err := move(once, "c"); err == nil {
		t.Error("a token for one use has two")
	}
	twice, _ := o.CreateToken(`{"policies": ["root"], "num_uses": 2}`)
	for range 2 {
		if _, err := move(twice, "d"); err != nil {
			t.Errorf("a token for two uses: %v", err)
		}
	}
	// Neither happens when the commit before it fails.
	o.Ledger.Reject = coretest.RejectKind(fsm.OpPutRecord, fsm.ErrNotDone)
	if _, err := move(o.Root, "e"); err == nil {
		t.Error("answered without a commit")
	}
	w.AwaitAccounts(t, "moved to a", "moved to d")
}

// An external action has a timeout that never outlasts its lease. A late commit or a suspend leaves it less time, or none.
func TestEffectsHaveTheirTime(t *testing.T) {
	t.Parallel()
	for late, want := range map[time.Duration]time.Duration{0: 20 * time.Second, 5 * time.Second: 20 * time.Second,
		6 * time.Second: 19 * time.Second, 24 * time.Second: time.Second, 25 * time.Second: 0} {
		synctest.Test(t, func(t *testing.T) {
			var left time.Duration
			intent := engine.Intent{System: "pg", Undo: []byte("pg/a"), Within: 20 * time.Second, TTL: time.Hour, Act: func(ctx context.Context) error {
				end, _ := ctx.Deadline()
				left = max(0, time.Until(end))
				return ctx.Err()
			}}
			o := coretest.NewWith(t, map[string]engine.Backend{"sloppy": sloppy{coretest.AccountEngine{External: coretest.NewExternal()}, &intent}})
			o.Must(o.Root, write, "sys/mounts/s", `{"type": "sloppy"}`)
			o.Ledger.BeforePropose = func() { <-time.After(late) }
			_, err := o.Send(o.Root, write, "s/make", "")
			if left.Round(time.Millisecond) != want || (err == nil) != (want > 0) {
				t.Errorf("committed after %v, it has %v, want %v: %v", late, left, want, err)
			}
		})
	}
}

// An unconfirmed lease waits for as long as its external effect may still appear, and is then revoked.
func TestUnconfirmedLeasesWait(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	o.Ledger.Reject = func(b *fsm.Batch) error {
		if coretest.HasKind(b, fsm.OpConfirmLease) || coretest.HasKind(b, fsm.OpRevokeLease) {
			return fsm.ErrStopped // the node dies here
		}
		return nil
	}
	if made, err := o.Send(o.Root, write, "acct/creds/pg", `{"name": "a"}`); err == nil {
		t.Fatalf("answered %+v", made)
	}
	o.Ledger.Reject = nil
	const waits = time.Minute + 15*time.Second // the engine's timeout, 5 s to start, and 10 s in transit
	o.State().Advance(waits - 1)
	waiting := func() string {
		r, err := core.Send[*conclavev1.RemainingLeasesResponse](t.Context(), o.Pipeline, o.Root,
			&conclavev1.RemainingLeasesRequest{Prefix: "acct", GrantedUntil: o.Index()})
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprintf("%d alive, %d to be undone", r.Ending, r.Waiting)
	}
	if got := waiting(); got != "1 alive, 0 to be undone" {
		t.Errorf("a moment before its end: %s", got)
	}
	o.State().Advance(1)
	if got := waiting(); got != "0 alive, 1 to be undone" {
		t.Errorf("at its end: %s", got)
	}
	o.StartRevoker()
	w.AwaitAccounts(t)
	o.AwaitLeases(0)
}

// A system that has been down for hours is retried with a long backoff, which is reset once it works again.
func TestPausesBeginAnew(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o, w := coretest.NewAccounts(t)
		for _, name := range []string{"a", "b"} {
			o.Must(o.Root, write, "acct/creds/pg", `{"name": "`+name+`"}`)
		}
		back := time.Now().Add(10 * time.Hour)
		var first, second time.Time
		w.BeforeRevoke = func() error {
			switch now := time.Now(); {
			case now.Before(back), !first.IsZero() && now.Before(first.Add(5*time.Second)):
				return coretest.ErrDown
			case first.IsZero():
				first = now
			default:
				second = now
			}
			return nil
		}
		o.Must(o.Root, write, "sys/leases/revoke-prefix/acct", "")
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			duties.NewUndoer(o.Pipeline, o.Now, slog.New(slog.DiscardHandler),
				duties.Pace{Look: time.Minute, Parallel: 1, First: time.Second, Most: time.Hour}).Run(ctx)
		}()
		<-time.After(24 * time.Hour)
		stop()
		<-done
		if late := first.Sub(back); late < 0 || late > time.Hour {
			t.Errorf("the first was undone %v after the system was back, want an hour at most", late)
		}
		if late := second.Sub(first); late < 5*time.Second || late > 20*time.Second {
			t.Errorf("after a failure of five seconds, the second was undone after %v", late)
		}
	})
}

// One caller's external action does not block other writes to the same location.
func TestOutsideWorkHoldsNobodyUp(t *testing.T) {
	t.Parallel()
	entered, goOn := make(chan struct{}, 2), make(chan struct{})
	intent := engine.Intent{System: "pg", Undo: []byte("pg/a"), Within: time.Minute, TTL: time.Hour, Act: func(context.Context) error {
		entered <- struct{}{}
		<-goOn
		return nil
	}}
	o := coretest.NewWith(t, map[string]engine.Backend{"sloppy": sloppy{coretest.AccountEngine{External: coretest.NewExternal()}, &intent}})
	o.Must(o.Root, write, "sys/mounts/s", `{"type": "sloppy"}`)
	made := make(chan error)
	for range 2 {
		go func() {
			_, err := o.Send(o.Root, write, "s/make", "")
			made <- err
		}()
	}
	for n := range 2 {
		select {
		case <-entered:
		case <-time.After(testwait.Timeout):
			t.Errorf("%d work outside at once, want 2", n)
		}
	}
	close(goOn)
	if err := errors.Join(<-made, <-made); err != nil {
		t.Error(err)
	}
}

// The same, and the caller's token has expired during the suspend too.
func TestSleepersOfEndedTokensLeaveNothing(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewPausedNode(t)
	c, _ := o.CreateToken(`{"policies": ["root"], "ttl": "90s"}`)
	if made, err := o.Send(c, write, "acct/creds/pg", `{"name": "a"}`); err == nil {
		t.Errorf("answered %+v for a lease that has ended", made)
	}
	o.Advance(2 * time.Minute)
	w.AwaitAccounts(t)
	o.AwaitLeases(0)
}

// A system counts as failing until no revocation waits for it, even if they were removed by force.
func TestForgottenSystemsFailNoMore(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	o.Must(o.Root, write, "acct/creds/pg", `{"name": "a"}`)
	w.SetDown("pg", true)
	u := o.StartRevoker()
	failing := func() int { return u.Counts().Failing }
	o.Must(o.Root, write, "sys/leases/revoke-prefix/acct", "")
	testwait.Equal(t, "the failing systems", 1, failing)
	o.Must(o.Root, write, "sys/leases/revoke-force/acct", "")
	testwait.Equal(t, "the failing systems", 0, failing)
}
