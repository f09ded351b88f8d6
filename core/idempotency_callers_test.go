package core_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Two callers that unwrap responses may share an address and use the same idempotency key. Each gets its own response, also on a
// retry.
func TestOneKeyOpensNoAnswerOfOthers(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	var holders []core.Caller
	for _, secret := range []string{"first", "second"} {
		o.Must(o.Root, write, "secret/data/"+secret, fmt.Sprintf(`{"data": {"k": %q}}`, secret))
		c := Wrap(o, "secret/data/"+secret)
		c.Address = coretest.CallerAt("192.0.2.7").Address
		holders = append(holders, c)
	}
	for range 2 {
		for i, secret := range []string{"first", "second"} {
			r, err := o.SendOnce("k", holders[i], write, "sys/wrapping/unwrap", "")
			if err != nil {
				t.Fatal(err)
			}
			if got, ok := r.Data.(json.RawMessage); !ok || !coretest.Contains(got, `"k":"`+secret+`"`) {
				t.Errorf("whoever opens the %s answer gets %s", secret, got)
			}
		}
	}
}

// A limited-use token can revoke itself, even with its last use.
func TestTokensWithUsesEndThemselves(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"auth/token/revoke-self", "auth/token/revoke-orphan", "auth/token/revoke"} {
		for uses := 1; uses <= 3; uses++ {
			for _, key := range []string{"", "k"} {
				o := coretest.New(t)
				c, made := o.CreateToken(fmt.Sprintf(`{"policies": ["root"], "num_uses": %d}`, uses))
				body := fmt.Sprintf(`{"token": %q}`, made.Text)
				if _, err := o.SendOnce(key, c, write, path, body); err != nil {
					t.Errorf("%s with %d uses, key %q: %v", path, uses, key, err)
				}
				if o.TokenValid(c) {
					t.Errorf("%s with %d uses, key %q: it lives", path, uses, key)
				}
				if key == "" {
					continue
				}
				if _, err := o.SendOnce(key, c, write, path, body); err != nil {
					t.Errorf("%s with %d uses: sent again, it is answered with %v", path, uses, err)
				}
			}
		}
	}
}

// Without a policy, a token may revoke the leases that it owns, also through its children and its batch tokens, but never those
// of its parent, a sibling or another token.
func TestWhoOwnsALease(t *testing.T) {
	t.Parallel()
	o, _ := coretest.NewAccounts(t)
	o.PutPolicy("acct", `path "acct/creds/*" { capabilities = ["update"] }
path "auth/token/create" { capabilities = ["update"] }`)
	make := func(by core.Caller, body string) core.Caller {
		return coretest.CallerOf(o.Must(by, write, "auth/token/create", body).Auth)
	}
	const service, batch = `{"policies": ["acct", "default"]}`, `{"policies": ["acct", "default"], "type": "batch"}`
	parent := make(o.Root, service)
	all := map[string]core.Caller{"the parent": parent, "a child": make(parent, service), "another child": make(parent, service),
		"a batch token": make(parent, batch), "somebody else": make(o.Root, service)}
	all["a grandchild"] = make(all["a child"], service)
	owned := map[string][]string{
		"the parent":    {"the parent", "a child", "another child", "a grandchild", "a batch token"},
		"a child":       {"a child", "a grandchild"},
		"another child": {"another child"}, "a grandchild": {"a grandchild"}, "somebody else": {"somebody else"},
		"a batch token": {}, // it owns nothing
	}
	for owner, c := range all {
		for who, by := range all {
			lease := o.Must(c, write, "acct/creds/pg", "").LeaseID
			if _, err := o.Send(by, write, "sys/leases/revoke-own/"+lease, ""); (err == nil) != slices.Contains(owned[who], owner) {
				t.Errorf("%s revokes the lease of %s: %v", who, owner, err)
			}
		}
	}
}

// A request may revoke its own token's ancestors. They and the token are revoked together with the request, not before it
// completes.
func TestCleaningUpOnesOwnParents(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.PutPolicy("all", `path "*" { capabilities = ["create", "read", "update", "delete", "list", "sudo"] }`)
	line := []core.Caller{o.Root}
	for range 3 {
		line = append(line, coretest.CallerOf(o.Must(line[len(line)-1], write, "auth/token/create", `{"policies": "all", "ttl": "1h"}`).Auth))
	}
	beside := coretest.CallerOf(o.Must(line[1], write, "auth/token/create", `{"policies": "all", "ttl": "1h"}`).Auth)
	if _, err := o.Send(line[2], write, "sys/leases/revoke-prefix/auth/token/create", ""); err != nil {
		t.Errorf("it ends with %v", err)
	}
	for i, c := range append(line, beside) {
		if o.TokenValid(c) != (i == 0) {
			t.Errorf("token %d lives: %v", i, o.TokenValid(c))
		}
	}
}

// The remaining leases of a revoked prefix are counted up to an index: a lease granted at that index counts, and a newer one does
// not.
func TestRemainingLeasesUpToAnIndex(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	var granted []uint64
	for range 3 {
		r, err := core.Send[*conclavev1.GrantLeaseResponse](t.Context(), o.Pipeline, o.Root,
			&conclavev1.GrantLeaseRequest{Prefix: "jobs/a", Ttl: durationpb.New(time.Hour)})
		if err != nil {
			t.Fatal(err)
		}
		granted = append(granted, r.Index)
	}
	for i, index := range granted {
		for late, want := range []int{i, i + 1} {
			until := index - 1 + uint64(late)
			r, err := core.Send[*conclavev1.RemainingLeasesResponse](t.Context(), o.Pipeline, o.Root,
				&conclavev1.RemainingLeasesRequest{Prefix: "jobs", GrantedUntil: until})
			if err != nil || int(r.Ending) != want {
				t.Errorf("up to index %d of %d, %d are left, %v; want %d", until, granted, r.GetEnding(), err, want)
			}
		}
	}
}

// A batch token issued at the very moment of a suspension is not valid after the suspension is lifted.
func TestBatchTokensOfTheMomentOfTheEnd(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.RaiseLevel()
	o.Must(o.Root, write, "sys/auth/staff", `{"type": "userpass"}`)
	o.Must(o.Root, write, "auth/staff/users/bob", `{"password": "p", "token_type": "batch"}`)
	in := func() core.Caller {
		return coretest.CallerOf(o.Must(coretest.CallerAt("192.0.2.7"), write, "auth/staff/login/bob", `{"password": "p"}`).Auth)
	}
	last := in() // cluster time does not advance
	o.Must(o.Root, write, "sys/identity/off/bob", "")
	o.State().Advance(time.Minute)
	o.Must(o.Root, engine.VerbDelete, "sys/identity/off/bob", "")
	if next := in(); o.TokenValid(last) || !o.TokenValid(next) {
		t.Errorf("the last token before lives: %v, the first one after: %v", o.TokenValid(last), o.TokenValid(next))
	}
}

// A credential lasts no longer than the least of the engine's, the mount's and the token's limits, however often it is renewed.
func TestCredentialsKeepToAllLimits(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		mount, token string
		first, most  time.Duration
	}{
		"the engine's limits":               {`{}`, `{"ttl": "9h"}`, time.Hour, 2 * time.Hour},
		"a mount with a lower maximum":      {`{"default_lease_ttl": "1h", "max_lease_ttl": "90m"}`, `{"ttl": "9h"}`, time.Hour, 90 * time.Minute},
		"a mount with a very low maximum":   {`{"default_lease_ttl": "1m", "max_lease_ttl": "30m"}`, `{"ttl": "9h"}`, 30 * time.Minute, 30 * time.Minute},
		"a mount that allows more":          {`{"default_lease_ttl": "1h", "max_lease_ttl": "5h"}`, `{"ttl": "9h"}`, time.Hour, 2 * time.Hour},
		"a token that ends earlier":         {`{}`, `{"ttl": "20m"}`, 20 * time.Minute, 20 * time.Minute},
		"a batch token that ends earlier":   {`{}`, `{"ttl": "20m", "type": "batch"}`, 20 * time.Minute, 20 * time.Minute},
		"a batch token that ends meanwhile": {`{}`, `{"ttl": "100m", "type": "batch"}`, time.Hour, 100 * time.Minute},
		"a batch token that lives longer":   {`{}`, `{"ttl": "9h", "type": "batch"}`, time.Hour, 2 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			o, _ := coretest.NewAccounts(t)
			o.Must(o.Root, write, "sys/mounts/acct/tune", c.mount)
			o.PutPolicy("acct", `path "acct/creds/*" { capabilities = ["update"] }`)
			holder, _ := o.CreateToken(strings.Replace(c.token, "{", `{"policies": ["acct"], `, 1))
			began := o.Now()
			made := o.Must(holder, write, "acct/creds/pg", "")
			if made.LeaseDuration != c.first || o.LeaseExpiry(made.LeaseID).Sub(began) != c.first {
				t.Errorf("it is told to last %v, and lasts %v, want %v", made.LeaseDuration, o.LeaseExpiry(made.LeaseID).Sub(began), c.first)
			}
			o.State().Advance(c.first - time.Minute)
			if _, err := o.RenewLease(made.LeaseID, 9*time.Hour); err != nil {
				t.Fatal(err)
			}
			if got := o.LeaseExpiry(made.LeaseID).Sub(began); got != c.most {
				t.Errorf("renewed for long, it lasts %v in all, want %v", got, c.most)
			}
		})
	}
}

// A revoked lease can own nothing new, even while its external revocation is pending.
func TestEndingLeasesOwnNothingNew(t *testing.T) {
	t.Parallel()
	o, _ := coretest.NewAccounts(t)
	id := o.Must(o.Root, write, "acct/creds/pg", "").LeaseID
	if _, err := o.GrantLease(&conclavev1.GrantLeaseRequest{Ttl: durationpb.New(time.Hour), Owner: id}); err != nil {
		t.Fatal(err)
	}
	o.Must(o.Root, write, "sys/leases/revoke", `{"lease_id": "`+id+`"}`) // no revoker is running yet
	if o.LookupLease(id).GetState() != "revoking" {
		t.Fatalf("it is %v", o.LookupLease(id))
	}
	if l, err := o.GrantLease(&conclavev1.GrantLeaseRequest{Ttl: durationpb.New(time.Hour), Owner: id}); err == nil {
		t.Errorf("it owns %v", l)
	} else {
		t.Log(err)
	}
	_, err := o.RenewLease(id, time.Hour)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_LEASE_EXPIRED)
}

// A renewal consumes a use of a limited-use token, even if its holder's identity has changed since.
func TestRenewalsAreUses(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.RaiseLevel()
	o.Must(o.Root, write, "sys/auth/approle", `{"type": "approle"}`)
	o.Must(o.Root, write, "auth/approle/role/web",
		`{"role_id": "web", "bind_secret_id": false, "secret_id_bound_cidrs": "192.0.2.0/24", "token_num_uses": 3, "token_period": "1h"}`)
	c := coretest.CallerOf(o.Must(coretest.CallerAt("192.0.2.7"), write, "auth/approle/login", `{"role_id": "web"}`).Auth)
	for n := range 3 {
		o.Must(o.Root, write, "auth/approle/role/web", fmt.Sprintf(`{"alias_metadata": {"team": "%d"}}`, n))
		o.Must(c, write, "auth/token/renew-self", "")
	}
	if o.TokenValid(c) {
		t.Error("after three renewals, a token for three uses lives")
	}
}

// Renewals queue for a busy external system like any other request: at its concurrency limit, the next one waits.
func TestRenewalsWaitForCrowdedSystems(t *testing.T) {
	t.Parallel()
	const room = 32 // of engine.Intent
	o, w := coretest.NewAccounts(t)
	var ids []string
	for range room + 1 {
		ids = append(ids, o.Must(o.Root, write, "acct/creds/pg", "").LeaseID)
	}
	entered, goOn := make(chan struct{}, room+1), make(chan struct{})
	w.OnRenew = func() error {
		entered <- struct{}{}
		<-goOn
		return nil
	}
	renewed := make(chan error)
	renew := func(id string) {
		_, err := o.Send(o.Root, write, "sys/leases/renew", `{"lease_id": "`+id+`"}`)
		renewed <- err
	}
	for _, id := range ids[:room] {
		go renew(id)
		<-entered
	}
	go renew(ids[room])
	testwait.Until(t, "the last renewal arrives", func() bool { return o.Pipeline.Queued() > 0 || len(entered) > 0 })
	if len(entered) > 0 {
		t.Errorf("%d renewals are at work outside at once, want %d", room+1, room)
	}
	close(goOn)
	for range ids {
		if err := <-renewed; err != nil {
			t.Error(err)
		}
	}
}

// A root token without a TTL is not renewed, because that would give it one.
func TestEndlessTokensAreNotRenewed(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	c, made := o.CreateToken(`{"policies": ["root"]}`)
	if made.Renewable || made.TTL != 0 {
		t.Errorf("it is told to live for %v, renewable %v", made.TTL, made.Renewable)
	}
	for _, ask := range []string{`{"increment": "1h"}`, ""} {
		_, err := o.Send(c, write, "auth/token/renew-self", ask)
		coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
	}
	o.State().Advance(99 * 365 * 24 * time.Hour)
	if !o.TokenValid(c) {
		t.Error("it has ended")
	}
}

// All AppRole logins of a mount share one display name, so the audit log also names their role.
func TestTheLogNamesApplications(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "sys/auth/apps", `{"type": "approle"}`)
	for _, name := range []string{"web", "db"} {
		o.Must(o.Root, write, "auth/apps/role/"+name, fmt.Sprintf(`{"role_id": %q, "bind_secret_id": false, "secret_id_bound_cidrs": "192.0.2.0/24"}`, name))
		c := coretest.CallerOf(o.Must(coretest.CallerAt("192.0.2.7"), write, "auth/apps/login", fmt.Sprintf(`{"role_id": %q}`, name)).Auth)
		o.Must(c, read, "auth/token/lookup-self", "")
		if who := o.Audit.Last().Auth.DisplayName; !strings.HasSuffix(who, "-"+name) {
			t.Errorf("the log calls %s %q", name, who)
		}
	}
}

// Time may pass between a credential's external renewal and the commit of its lease. The credential may expire slightly before
// its lease, by no more than the slack that engines allow for.
func TestLateRenewalsActAgain(t *testing.T) {
	t.Parallel()
	const slack = 20 * time.Second // see engine.Effects
	for _, late := range []time.Duration{0, slack - 1, slack, slack + time.Second, 30 * time.Minute} {
		o, w := coretest.NewAccounts(t)
		id := o.Must(o.Root, write, "acct/creds/pg", `{"name": "a"}`).LeaseID
		o.Ledger.BeforePropose = func() { o.State().Advance(late) }
		o.Must(o.Root, write, "sys/leases/renew", `{"lease_id": "`+id+`", "increment": "1h"}`)
		w.Mu.Lock()
		until := w.Accounts["pg/a"]
		w.Mu.Unlock()
		if early := o.LeaseExpiry(id).Sub(until); early > slack {
			t.Errorf("committed %v late, the account ends %v before its lease", late, early)
		}
	}
}

// Two callers renew a lease concurrently. The second renewal is evaluated on the result of the first, and its response shows
// that.
func TestRenewalsAtTheSameTime(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	l, err := o.GrantLease(&conclavev1.GrantLeaseRequest{Ttl: durationpb.New(time.Hour)})
	if err != nil {
		t.Fatal(err)
	}
	other := o.NewNode() // on one node they would be serialized
	o.Ledger.BeforePropose = func() {
		r := &conclavev1.RenewLeaseRequest{Id: l.Id, Ttl: durationpb.New(3 * time.Hour)}
		if _, err := core.Send[*conclavev1.RenewLeaseResponse](t.Context(), other, o.Root, r); err != nil {
			t.Error(err)
		}
	}
	told, err := o.RenewLease(l.Id, 0)
	if now := o.LookupLease(l.Id); err != nil || told.GetGeneration() != now.Generation || told.GetTtl().AsDuration() != now.Ttl.AsDuration() {
		t.Errorf("told %v, %v, and it is %v", told, err, now)
	}
}

// A forced revocation removes all leases below a prefix, with or without external effects, and no others.
func TestForgettingLeasesOfAllKinds(t *testing.T) {
	t.Parallel()
	o, _ := coretest.NewAccounts(t)
	grant := func(prefix string) {
		t.Helper()
		if _, err := core.Send[*conclavev1.GrantLeaseResponse](t.Context(), o.Pipeline, o.Root,
			&conclavev1.GrantLeaseRequest{Prefix: prefix, Ttl: durationpb.New(time.Hour)}); err != nil {
			t.Fatal(err)
		}
	}
	grant("acct/creds/by-hand")
	grant("other")
	o.Must(o.Root, write, "acct/creds/pg", "")
	o.Must(o.Root, write, "sys/leases/revoke-force/acct", "")
	if left := o.ListLeases("by id", "", 0).Leases; len(left) != 1 || !strings.HasPrefix(left[0].Id, "other/") {
		t.Errorf("left are %v, want the one of another prefix", left)
	}
}

// Some login paths do not name the user. Revoking one such login by its path is rejected, so that the caller does not believe
// that it worked.
func TestLoginsWithoutANameInTheirPath(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "sys/auth/apps", `{"type": "approle"}`)
	o.Must(o.Root, write, "auth/apps/role/web", `{"role_id": "web", "bind_secret_id": false, "secret_id_bound_cidrs": "192.0.2.0/24"}`)
	web := coretest.CallerOf(o.Must(coretest.CallerAt("192.0.2.7"), write, "auth/apps/login", `{"role_id": "web"}`).Auth)
	for _, how := range []string{"revoke-prefix", "revoke-force"} {
		o.MustFail(o.Root, write, "sys/leases/"+how+"/auth/apps/login/web", "")
		if !o.TokenValid(web) {
			t.Fatalf("%s was refused, and has ended the login", how)
		}
	}
	o.Must(o.Root, write, "sys/leases/revoke-prefix/auth/apps/login", "")
	if o.TokenValid(web) {
		t.Error("the login lives after all of its mount have ended")
	}
}

// Batch tokens are not recorded, but their credentials are still revoked when their auth method is disabled.
func TestCredentialsOfBatchTokensEndWithTheirLogin(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	o.StartRevoker()
	o.PutPolicy("acct", `path "acct/creds/*" { capabilities = ["update"] }`)
	for _, mount := range []string{"door", "gate"} {
		o.Must(o.Root, write, "sys/auth/"+mount, `{"type": "door"}`)
		c := coretest.CallerOf(o.Must(core.Caller{}, write, "auth/"+mount+"/login/ann", `{"policies": ["acct"], "type": "batch"}`).Auth)
		o.Must(c, write, "acct/creds/pg", `{"name": "`+mount+`"}`)
	}
	w.AwaitAccounts(t, "pg/door", "pg/gate")
	o.Must(o.Root, engine.VerbDelete, "sys/auth/door", "")
	w.AwaitAccounts(t, "pg/gate")
}

// A rate-limited request costs nothing: no token use, and no time, since no quorum has to confirm it.
func TestRatesCostNoUses(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.PutPolicy("reader", `path "secret/*" { capabilities = ["read", "create", "update"] }`)
	c, _ := o.CreateToken(`{"policies": ["reader"], "num_uses": 2}`)
	o.Must(o.Root, write, "sys/quotas/rate-limit/slow", `{"path": "secret", "rate": 1, "interval": "1m", "group_by": "none"}`)
	put := func() error { _, err := o.Send(c, write, "secret/data/x", `{"data": {"k": "v"}}`); return err }
	if err := put(); err != nil {
		t.Fatal(err)
	}
	o.Ledger.ReadIndexErr = fsm.ErrNotDone // there is no leader
	for range 3 {
		coretest.WantReason(t, put(), conclavev1.Reason_REASON_QUOTA)
	}
	o.Ledger.ReadIndexErr = nil
	o.Advance(2 * time.Minute)
	if err := put(); err != nil {
		t.Errorf("the second use, in time: %v", err)
	}
	if o.TokenValid(c) {
		t.Error("after its uses, the token lives")
	}
}

// A caller with a missing or invalid reason is told that the path needs one. A caller without any permission is not.
func TestWhoIsAskedForAReason(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	c := o.CallerWith("asks", `path "secret/data/any" { capabilities = ["read"] required_reason = true }
path "secret/data/ticket" { capabilities = ["read"] required_reason = true required_reason_pattern = "^T-[0-9]+$" }`)
	for _, ask := range []struct {
		path, reason string
		asked, good  bool
	}{
		{"any", "", true, false}, {"any", "because", false, true}, {"ticket", "", true, false}, {"ticket", "because", true, false},
		{"ticket", "T-7", false, true}, {"other", "", false, false}, {"other", "T-7", false, false},
	} {
		c.Reason = ask.reason
		_, err := o.Send(c, read, "secret/data/"+ask.path, "")
		var told *core.Error
		if !errors.As(err, &told) || (told.Reason == conclavev1.Reason_REASON_NOT_FOUND) != ask.good || strings.Contains(told.Hint, "--reason") != ask.asked {
			t.Errorf("%s, for the reason %q: %v, want it read: %v, asked for a reason: %v", ask.path, ask.reason, err, ask.good, ask.asked)
		}
	}
}

// A request for a credential is retried at another node while the first node is about to issue one. The first credential stays
// valid, and the retry gets the same one.
func TestRepetitionTakesNothingBack(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	o.StartRevoker()
	if _, err := o.SendOnce("warm", o.Root, write, "secret/data/x", `{"data": {}}`); err != nil { // grants the lease for idempotency records
		t.Fatal(err)
	}
	ask := func(p *core.Pipeline) string {
		r, err := o.SendOnceTo(p, "k", 0, o.Root, write, "acct/creds/pg", `{}`)
		if err != nil {
			t.Error(err)
			return ""
		}
		return "pg/" + fmt.Sprint(coretest.Data(t, r)["name"])
	}
	decided, told, second, other := make(chan struct{}), make(chan struct{}), make(chan string, 1), o.NewNode()
	var again, late sync.Once
	w.AfterCreate = func() error {
		again.Do(func() {
			go func() { second <- ask(other) }()
			<-decided
		})
		return nil
	}
	o.Ledger.Reject = func(b *fsm.Batch) error {
		if coretest.HasKind(b, fsm.OpGrantLease) && coretest.HasKind(b, fsm.OpRevokeLease) { // it would replace the first one
			late.Do(func() {
				close(decided)
				<-told
			})
		}
		return nil
	}
	first := ask(o.Pipeline)
	close(told)
	if got := <-second; got != first {
		t.Errorf("the first caller got %q, the second %q", first, got)
	}
	o.State().Advance(2 * time.Minute) // past all deadlines
	w.AwaitAccounts(t, first)
}

// A caller with an invalid token is told only that, whatever it sent earlier under the same key.
func TestEndedTokensHearNothingOfTheirPast(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	c, made := o.CreateToken(`{"policies": ["root"]}`)
	if _, err := o.SendOnce("k", c, write, "secret/data/x", `{"data": {}}`); err != nil {
		t.Fatal(err)
	}
	o.Must(o.Root, write, "auth/token/revoke-accessor", `{"accessor": "`+made.Token.Accessor+`"}`)
	for _, path := range []string{"secret/data/x", "secret/data/other"} {
		_, err := o.SendOnce("k", c, write, path, `{"data": {}}`)
		coretest.WantReason(t, err, conclavev1.Reason_REASON_UNAUTHENTICATED)
	}
}

// The audit log may drop some of many unauthenticated failures, but records every login whose credential was checked.
func TestCheckedLoginsAreAllRecorded(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "sys/auth/people", `{"type": "userpass"}`)
	o.Must(o.Root, write, "auth/people/users/ann", `{"password": "p"}`)
	o.Must(o.Root, write, "sys/auth/apps", `{"type": "approle"}`)
	o.Must(o.Root, write, "auth/apps/role/web", `{"role_id": "web"}`)
	for _, login := range []struct{ path, body string }{{"people/login/ann", `{"password": "guess"}`}, {"people/login/nobody", `{"password": "guess"}`},
		{"apps/login", `{"role_id": "web", "secret_id": "guess"}`}, {"apps/login", `{"role_id": "guess", "secret_id": "guess"}`}} {
		if _, err := o.Send(coretest.CallerAt("192.0.2.7"), write, "auth/"+login.path, login.body); err == nil {
			t.Errorf("%s %s is let in", login.path, login.body)
		}
		if e := o.Audit.Last(); e.Stranger || e.Outcome != audit.OutcomeDenied || e.Remote != "192.0.2.7" {
			t.Errorf("%s %s: recorded as that of a stranger: %v, %s from %q", login.path, login.body, e.Stranger, e.Outcome, e.Remote)
		}
	}
}

// A system fails while creating an account, with an unknown outcome. The account is removed immediately, and again at the
// deadline, because the request may have been delayed.
func TestAccountsThatAppearAfterAFailure(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	o.StartRevoker()
	w.AfterCreate = onceFailing()
	if _, err := o.Send(o.Root, write, "acct/creds/pg", `{"name": "a"}`); err == nil {
		t.Fatal("the failure is not told")
	}
	w.AwaitRevoked(t, 1)
	if err := w.Change("pg", func() { w.Accounts["pg/a"] = time.Time{} }); err != nil {
		t.Fatal(err)
	}
	o.State().Advance(2 * time.Minute)
	w.AwaitAccounts(t)
	o.AwaitLeases(0)
}

// A resumed watch first reports exactly what it missed, even if the secret has been deleted since.
func TestWatchesTellWhatWasMissed(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	put := func() uint64 { return o.Must(o.Root, write, "secret/data/x", `{"data": {"k": "v"}}`).Index }
	first := put()
	done := errors.New("it was told")
	missed := func(after uint64) (seen *core.Change) {
		t.Helper()
		ending := make(chan struct{})
		err := o.Pipeline.Watch(t.Context(), o.Root, core.Request{Verb: read, Path: "secret/data/x"}, after, core.Listener{Ending: ending,
			Begun:  func() error { close(ending); return nil }, // so it ends instead of waiting
			Change: func(c core.Change) error { seen = &c; return done }})
		if (seen != nil) != errors.Is(err, done) {
			t.Error(err)
		}
		return seen
	}
	if c := missed(first); c != nil {
		t.Errorf("nothing has changed, and it tells of %+v", c)
	}
	second := put()
	if c := missed(first); c == nil || c.Gone {
		t.Errorf("after a new version, it tells of %+v", c)
	}
	o.Must(o.Root, engine.VerbDelete, "secret/metadata/x", "")
	if c := missed(second); c == nil || !c.Gone {
		t.Errorf("after the secret was removed, it tells of %+v", c)
	}
}

// alarm is an engine that is woken a minute after a request.
type alarm struct {
	coretest.AccountEngine
	rung *atomic.Int32
}

func (a alarm) Routes(options map[string]string) ([]engine.Route, error) {
	routes, err := a.AccountEngine.Routes(options)
	return append(routes, engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "set", Writes: true, Summary: "set the alarm"},
		func(c *engine.Call, _ *struct{}) (*coretest.Account, error) {
			c.Wake(engine.Wake{System: "bell", For: "ring", In: time.Minute})
			return &coretest.Account{}, nil
		})), err
}

// Wake signals outside the transaction, before it commits.
func (a alarm) Wake(c *engine.Call, _ string) error {
	c.Before(func(context.Context) error { a.rung.Add(1); return nil })
	return nil
}

func (a alarm) WakeFailed(*engine.Call, string, string) error { return nil }

// A disabled mount's scheduled work does not run, although the mount is kept until its accounts are removed.
func TestDisabledMountsAreNotWoken(t *testing.T) {
	t.Parallel()
	for _, disabled := range []bool{false, true} {
		var rung atomic.Int32
		w := coretest.NewExternal()
		o := coretest.NewWith(t, map[string]engine.Backend{"alarm": alarm{coretest.AccountEngine{External: w}, &rung}})
		o.Must(o.Root, write, "sys/mounts/a", `{"type": "alarm"}`)
		o.Must(o.Root, write, "a/creds/pg", `{"name": "stays"}`)
		o.Must(o.Root, write, "a/set", "")
		w.SetDown("pg", true)
		if disabled {
			o.Must(o.Root, engine.VerbDelete, "sys/mounts/a", "")
		}
		o.StartRevoker()
		o.State().Advance(2 * time.Minute)
		testwait.Until(t, "no wake-up is left", func() bool {
			view, err := o.State().View()
			if err != nil {
				t.Fatal(err)
			}
			keys, err := view.Keys(fsm.Leases, fsm.Key{byte(txn.SpaceWake)})
			if err != nil {
				t.Fatal(err)
			}
			waits := keys.Next()
			if err := errors.Join(keys.Close(), view.Close()); err != nil {
				t.Fatal(err)
			}
			return !waits
		})
		if got := rung.Load(); (got > 0) == disabled {
			t.Errorf("disabled %v: it was woken %d times", disabled, got)
		}
	}
}
