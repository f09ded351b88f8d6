package leases_test

import (
	"context"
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
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// removalWait is the default of core.Options.RemovalWait.
const removalWait = 5 * time.Second

// A credentialOwner has logged in, and has a credential below role.
type credentialOwner struct {
	core.Caller
	role, lease, tokenLease string
}

// revocations has each request that revokes a lease. It returns the response's warnings.
var revocations = map[string]func(o *coretest.Harness, c credentialOwner) []string{
	"revoke": func(o *coretest.Harness, c credentialOwner) []string {
		return o.Must(o.Root, write, "sys/leases/revoke", `{"lease_id": "`+c.lease+`", "sync": true}`).Warnings
	},
	"revoke by path":      revokeAt(func(c credentialOwner) string { return "sys/leases/revoke/" + c.lease }),
	"older revoke":        revokeAt(func(c credentialOwner) string { return "sys/revoke/" + c.lease }),
	"revoke-prefix":       revokeAt(func(c credentialOwner) string { return "sys/leases/revoke-prefix/" + c.role }),
	"older revoke-prefix": revokeAt(func(c credentialOwner) string { return "sys/revoke-prefix/" + c.role }),
	"the token's lease":   revokeAt(func(c credentialOwner) string { return "sys/leases/revoke/" + c.tokenLease }),
	"the auth method":     revokeAt(func(credentialOwner) string { return "sys/leases/revoke-prefix/auth/door" }),
	"the token store":     revokeAt(func(credentialOwner) string { return "sys/leases/revoke-prefix/auth/token/create" }),
	"revoke-own": func(o *coretest.Harness, c credentialOwner) []string {
		return o.Must(c.Caller, write, "sys/leases/revoke-own/"+c.lease, "").Warnings
	},
	"gRPC": func(o *coretest.Harness, c credentialOwner) []string {
		return revokeTyped(o, &conclavev1.RevokeLeaseRequest{Id: c.lease, Sync: true})
	},
	"gRPC prefix": func(o *coretest.Harness, c credentialOwner) []string {
		return revokeTyped(o, &conclavev1.RevokeLeaseRequest{Id: c.role, Prefix: true, Sync: true})
	},
}

func revokeAt(path func(credentialOwner) string) func(*coretest.Harness, credentialOwner) []string {
	return func(o *coretest.Harness, c credentialOwner) []string {
		return o.Must(o.Root, write, path(c), "").Warnings
	}
}

func revokeTyped(o *coretest.Harness, r *conclavev1.RevokeLeaseRequest) []string {
	got, err := core.Send[*conclavev1.RevokeLeaseResponse](o.T.Context(), o.Pipeline, o.Root, r)
	if err != nil {
		o.T.Fatal(err)
	}
	if want := r.Sync && len(got.Warnings) == 0; got.Removed != want {
		o.T.Errorf("removed is %v, with the warnings %q", got.Removed, got.Warnings)
	}
	return got.Warnings
}

// withWait replaces the node with one whose revocations wait; 0: as long as in production.
func withWait(o *coretest.Harness, wait time.Duration) {
	o.RemovalWait = wait
	o.Pipeline = o.NewNode()
}

func enableLogins(o *coretest.Harness) {
	o.Must(o.Root, write, "sys/auth/door", `{"type": "door"}`)
	o.PutPolicy("app", `path "+/creds/*" { capabilities = ["read", "update"] } path "auth/token/create" { capabilities = ["update"] }`)
}

// logIn returns the child of a login's token, so that a revocation of the login has to follow two owners.
func logIn(o *coretest.Harness, role string) credentialOwner {
	login := o.Must(core.Caller{}, write, "auth/door/login/ann", `{"policies": ["app"]}`).Auth
	child := o.Must(core.Caller{Token: redact.New(login.Text)}, write, "auth/token/create", "").Auth
	return credentialOwner{
		Caller:     core.Caller{Token: redact.New(child.Text)},
		role:       role,
		tokenLease: "auth/door/login/ann/" + login.Token.Accessor,
	}
}

// As soon as any revocation has succeeded, PostgreSQL rejects the login.
func TestRevocationWaitsForPostgres(t *testing.T) {
	t.Parallel()
	b := coretest.NewPostgres(t)
	withWait(b.Harness, testwait.Timeout)
	enableLogins(b.Harness)
	b.StartRevoker()
	for name, revoke := range revocations {
		owner := logIn(b.Harness, "db/creds/"+b.RoleName)
		user := coretest.DBUserOf(t, b.Must(owner.Caller, read, owner.role, ""))
		owner.lease = user.Lease
		b.WantLogin(user, true)
		if warnings := revoke(b.Harness, owner); len(warnings) > 0 {
			t.Errorf("%s warns: %q", name, warnings)
		}
		if err := b.Server.Login(t.Context(), user.Name, user.Password); err == nil {
			t.Errorf("%s has succeeded, and the user still logs in", name)
		}
	}
}

// A hungSystem holds accounts, and does not respond to their removal until it is resumed.
type hungSystem struct {
	*coretest.Harness
	external *coretest.External
	resume   func()
	owner    credentialOwner
}

func withHungSystem(t *testing.T, test func(*testing.T, hungSystem)) {
	synctest.Test(t, func(t *testing.T) {
		o, w := coretest.NewAccounts(t)
		o.MaxInFlight = 16
		withWait(o, 0)
		enableLogins(o)
		resumed := make(chan struct{})
		s := hungSystem{Harness: o, external: w, resume: sync.OnceFunc(func() { close(resumed) }), owner: logIn(o, "acct/creds/pg")}
		w.BeforeRevoke = func() error {
			<-resumed
			return nil
		}
		s.owner.lease = o.Must(s.owner.Caller, write, s.owner.role, `{"name": "a"}`).LeaseID
		o.StartRevoker()
		defer s.resume()
		test(t, s)
	})
}

// wantStillValid fails the test unless a revocation warns of the account after the given time.
func wantStillValid(t *testing.T, after time.Duration, advice string, revoke func() []string) {
	t.Helper()
	began := time.Now()
	warnings := strings.Join(revoke(), "\n")
	if took := time.Since(began); took != after {
		t.Errorf("it has responded after %v, want %v", took, after)
	}
	coretest.WantText(t, warnings, "a revoked credential of acct/ is still valid", advice, "conclave lease list acct")
}

const checkTheSystem = "check that system, or remove the credential there"

func TestRevocationWarnsOfAHungSystem(t *testing.T) {
	t.Parallel()
	for name, revoke := range revocations {
		t.Run(name, func(t *testing.T) {
			withHungSystem(t, func(t *testing.T, s hungSystem) {
				wantStillValid(t, removalWait, checkTheSystem, func() []string { return revoke(s.Harness, s.owner) })
				s.resume()
				s.external.AwaitAccounts(t)
			})
		})
	}
}

// A retry does not get the first response, because the credential may have been removed since, or may still be valid.
func TestRepeatedRevocationWaitsAgain(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"", "the same key"} {
		withHungSystem(t, func(t *testing.T, s hungSystem) {
			revoke := func() []string {
				reply, err := s.SendOnceTo(s.NewNode(), key, 0, s.Root, write, "sys/leases/revoke/"+s.owner.lease, "")
				if err != nil {
					t.Fatal(err)
				}
				return reply.Warnings
			}
			wantStillValid(t, removalWait, checkTheSystem, revoke)
			wantStillValid(t, removalWait, checkTheSystem, revoke)
			time.AfterFunc(time.Second, s.resume)
			if warnings := revoke(); len(warnings) > 0 || len(s.external.AccountNames()) > 0 {
				t.Errorf("got the warnings %q and the accounts %q, want none", warnings, s.external.AccountNames())
			}
		})
	}
}

func TestRevocationWarnsBeforeItsDeadline(t *testing.T) {
	t.Parallel()
	withHungSystem(t, func(t *testing.T, s hungSystem) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		wantStillValid(t, 1500*time.Millisecond, checkTheSystem, func() []string {
			reply, err := s.Pipeline.Serve(ctx, s.Root, core.Request{Verb: write, Path: "sys/leases/revoke/" + s.owner.lease})
			if err != nil {
				t.Fatal(err)
			}
			return reply.Warnings
		})
	})
}

func TestRevocationAtARestoredCopyWarnsAtOnce(t *testing.T) {
	t.Parallel()
	withHungSystem(t, func(t *testing.T, s hungSystem) {
		s.BecomeCopy()
		wantStillValid(t, 0, "conclave operator adopt", func() []string { return revocations["revoke"](s.Harness, s.owner) })
	})
}

func TestRevocationFollowsAMovedMount(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"revoke-prefix/moved/creds", "revoke/moved/ID"} {
		withHungSystem(t, func(t *testing.T, s hungSystem) {
			s.RaiseLevel()
			s.Must(s.Root, write, "sys/remount", `{"from": "acct", "to": "moved"}`)
			path := strings.Replace(path, "ID", strings.TrimPrefix(s.owner.lease, "acct/"), 1)
			warnings := s.Must(s.Root, write, "sys/leases/"+path, "").Warnings
			coretest.WantText(t, strings.Join(warnings, "\n"), "a revoked credential of moved/ is still valid")
		})
	}
}

// Nothing waits for a hung system unless it asks to, and has revoked a credential there.
func TestRevocationsThatDoNotWait(t *testing.T) {
	t.Parallel()
	withHungSystem(t, func(t *testing.T, s hungSystem) {
		job, err := s.GrantLease(&conclavev1.GrantLeaseRequest{Prefix: "jobs", Ttl: durationpb.New(time.Hour)})
		if err != nil {
			t.Fatal(err)
		}
		body := `{"lease_id": "` + s.owner.lease + `", "sync": false}`
		began := time.Now()
		warnings := slices.Concat(
			s.Must(s.owner.Caller, write, "sys/leases/revoke-own", body).Warnings,
			s.Must(s.Root, write, "sys/leases/revoke", body).Warnings,
			s.Must(s.Root, write, "sys/leases/revoke-prefix/acct", `{"sync": false}`).Warnings,
			revokeTyped(s.Harness, &conclavev1.RevokeLeaseRequest{Id: s.owner.lease}),
			s.Must(s.owner.Caller, write, "auth/token/revoke-self", "").Warnings,
			s.Must(s.Root, write, "sys/leases/revoke/"+job.Id, "").Warnings,
			s.Must(s.Root, write, "sys/leases/revoke/acct/creds/pg/none", "").Warnings,
			s.Must(s.Root, write, "sys/leases/revoke-prefix/acct/creds/redis", "").Warnings,
		)
		if took := time.Since(began); took > 0 || len(warnings) > 0 {
			t.Errorf("they have taken %v, with the warnings %q", took, warnings)
		}
	})
}

func TestRevocationOfAPrefixIgnoresLaterLeases(t *testing.T) {
	t.Parallel()
	withHungSystem(t, func(t *testing.T, s hungSystem) {
		var request sync.WaitGroup
		request.Go(func() {
			if warnings := revocations["revoke-prefix"](s.Harness, s.owner); len(warnings) > 0 {
				t.Errorf("it warns: %q", warnings)
			}
		})
		synctest.Wait()
		for i := range 20 { // their keys are random, so some follow that of the revoked lease
			s.Must(s.Root, write, s.owner.role, fmt.Sprintf(`{"name": "later%d"}`, i))
		}
		s.resume()
		request.Wait()
	})
}

// The state machine revokes a limited number of leases in each entry, and here no further entry comes.
func TestRevocationOfAPrefixWarnsOfValidLeases(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	for range 600 {
		if _, err := o.GrantLease(&conclavev1.GrantLeaseRequest{Prefix: "jobs", Ttl: durationpb.New(time.Hour)}); err != nil {
			t.Fatal(err)
		}
	}
	warnings := o.Must(o.Root, write, "sys/leases/revoke-prefix/jobs", "").Warnings
	coretest.WantText(t, strings.Join(warnings, "\n"), "some of the leases are still valid")
}

func TestRevocationOfALargeTreeSaysThatItHasNotChecked(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	enableLogins(o)
	token := o.Must(core.Caller{}, write, "auth/door/login/ann", "").Auth.Token
	for n := range 100 {
		var batch fsm.Batch
		for i := range 200 {
			key := fsm.Key{byte(txn.SpaceLease), byte(n), byte(i)}
			grant := fsm.Operation{Kind: fsm.OpGrantLease, Key: key, Lease: token.LeaseKey, TTL: time.Hour, State: fsm.LeaseActive}
			batch.Operations = append(batch.Operations, grant)
		}
		if result, err := o.Ledger.Propose(t.Context(), &batch); err != nil || result.Code != fsm.Applied {
			t.Fatalf("%+v, %v", result, err)
		}
	}
	warnings := o.Must(o.Root, write, "sys/leases/revoke-prefix/auth/door", "").Warnings
	coretest.WantText(t, strings.Join(warnings, "\n"), "too many leases to check")
}

// Requests that wait for one hung system hold at most half of a node's slots, and no write lock. The others are committed, and warn at once.
func TestWaitingRevocationsAreLimited(t *testing.T) {
	t.Parallel()
	withHungSystem(t, func(t *testing.T, s hungSystem) {
		const sent = 30
		var requests sync.WaitGroup
		var responded atomic.Int64
		for range sent {
			requests.Go(func() {
				warnings := revocations["revoke"](s.Harness, s.owner)
				coretest.WantText(t, strings.Join(warnings, "\n"), "is still valid")
				responded.Add(1)
			})
			synctest.Wait()
		}
		if waiting := sent - responded.Load(); waiting != int64(s.MaxInFlight/2) {
			t.Errorf("%d requests wait, want %d", waiting, s.MaxInFlight/2)
		}
		s.Must(s.Root, write, "acct/creds/redis", `{"name": "b"}`)
		requests.Wait()
		wantStillValid(t, removalWait, checkTheSystem, func() []string { return revocations["revoke"](s.Harness, s.owner) })
	})
}

// A client that revokes leases one by one does not wait for the leader's next poll each time.
func TestSuccessiveRevocationsAreFast(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o, _ := coretest.NewAccounts(t)
		withWait(o, 0)
		var ids []string
		for range 50 {
			ids = append(ids, o.Must(o.Root, write, "acct/creds/pg", "").LeaseID)
		}
		ctx, stop := context.WithCancel(t.Context())
		var leader sync.WaitGroup
		defer leader.Wait()
		defer stop()
		leader.Go(func() { duties.NewUndoer(o.Pipeline, o.Now, slog.New(slog.DiscardHandler), duties.Pace{}).Run(ctx) })
		began := time.Now()
		for _, id := range ids {
			o.Must(o.Root, write, "sys/leases/revoke/"+id, "")
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("%d revocations have taken %v, want at most a second", len(ids), took)
		}
	})
}
