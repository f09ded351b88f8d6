package core_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// Wrap reads a path with response wrapping, and returns a caller with the wrapping token.
func Wrap(o *coretest.Harness, path string) core.Caller {
	o.T.Helper()
	r, err := o.Pipeline.Serve(o.T.Context(), o.Root, core.Request{Verb: read, Path: path, WrapTTL: 24 * time.Hour})
	if err != nil {
		o.T.Fatal(err)
	}
	return core.Caller{Token: redact.New(r.Wrap.Token.Expose())}
}

// A restore brings back stored data, but nothing that was revoked since: no token, no unwrapped response, and no suspended
// identity. What is still valid stays valid.
func TestGoingBackRevivesNothing(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.RaiseLevel()
	o.Must(o.Root, write, "secret/data/a", `{"data": {"v": "old"}}`)
	o.Must(o.Root, write, "sys/auth/people", `{"type": "userpass"}`)
	for _, name := range []string{"ann", "bob", "eve"} {
		o.Must(o.Root, write, "auth/people/users/"+name, `{"password": "correct horse"}`)
	}
	o.Must(o.Root, write, "sys/identity/off/eve", `{}`)
	kept, opened, rewrapped := Wrap(o, "secret/data/a"), Wrap(o, "secret/data/a"), Wrap(o, "secret/data/a")
	lives, _ := o.CreateToken(`{"policies": ["default"]}`)
	ends, _ := o.CreateToken(`{"policies": ["default"]}`)
	image := o.Snapshot()

	o.Must(o.Root, write, "secret/data/a", `{"data": {"v": "new"}}`)
	o.Must(o.Root, write, "secret/data/b", `{"data": {"v": "new"}}`)
	if !o.Unwrap(opened) {
		t.Fatal("a wrapped answer cannot be opened")
	}
	o.Must(rewrapped, write, "sys/wrapping/rewrap", "")
	o.Must(ends, write, "auth/token/revoke-self", "")
	o.Must(o.Root, write, "sys/identity/off/bob", `{}`)
	o.Must(o.Root, engine.VerbDelete, "sys/identity/off/eve", "")
	o.Restore(image)

	if got := coretest.Data(t, o.Must(o.Root, read, "secret/data/a", "")); fmt.Sprint(got["data"]) != "map[v:old]" {
		t.Errorf("the secret is %v", got)
	}
	if r, err := o.Send(o.Root, read, "secret/data/b", ""); err == nil && !r.Missing {
		t.Error("a secret that is newer than the snapshot is there")
	}
	for name, c := range map[string]struct{ got, want bool }{
		"a wrapped answer that nobody has opened": {o.Unwrap(kept), true},
		"one that was opened since":               {o.Unwrap(opened), false},
		"one that got another token":              {o.Unwrap(rewrapped), false},
		"a token that lives":                      {o.TokenValid(lives), true},
		"a token that was revoked since":          {o.TokenValid(ends), false},
		"a login of ann":                          {canLogIn(o, "ann"), true},
		"one of bob, who was switched off since":  {canLogIn(o, "bob"), false},
		"one of eve, who was switched on since":   {canLogIn(o, "eve"), true},
	} {
		if c.got != c.want {
			t.Errorf("%s: works %v, want %v", name, c.got, c.want)
		}
	}
	if o.Unwrap(kept) {
		t.Error("a wrapped answer was opened twice")
	}
}

// A restore does not roll back external accounts: each keeps its current lease, even if its owner is newer than the snapshot.
// Nothing is revoked twice, and pending revocations still happen.
func TestGoingBackKeepsWhatIsOutside(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	o.RaiseLevel()
	make := func(c core.Caller, system, name string) (id string) {
		t.Helper()
		return o.Must(c, write, "acct/creds/"+system, fmt.Sprintf(`{"name": %q}`, name)).LeaseID
	}
	revoke := func(id string) {
		t.Helper()
		o.Must(o.Root, write, "sys/leases/revoke", fmt.Sprintf(`{"lease_id": %q}`, id))
	}
	lives, removed, waits := make(o.Root, "pg", "lives"), make(o.Root, "pg", "removed"), make(o.Root, "redis", "waits")
	image := o.Snapshot()

	newer := make(o.Root, "pg", "newer")
	member, _ := o.CreateToken(`{"policies": ["root"]}`)
	make(member, "pg", "of a newer token")
	o.Must(o.Root, write, "sys/leases/renew", fmt.Sprintf(`{"lease_id": %q, "increment": "90m"}`, lives))
	w.SetDown("redis", true)
	o.StartRevoker()
	revoke(removed)
	revoke(waits)
	w.AwaitAccounts(t, "pg/lives", "pg/newer", "pg/of a newer token", "redis/waits")
	o.AwaitLeases(4)
	if err := w.Change("pg", func() { w.Accounts["pg/removed"] = time.Time{} }); err != nil { // a third party creates an account of that name
		t.Fatal(err)
	}
	ends := o.LeaseExpiry(lives)
	o.Restore(image)

	o.AwaitLeases(4)
	if got := o.LeaseExpiry(lives); !got.Equal(ends) {
		t.Errorf("a lease that was renewed since ends at %v, want %v", got, ends)
	}
	w.SetDown("redis", false)
	w.AwaitAccounts(t, "pg/lives", "pg/newer", "pg/of a newer token", "pg/removed")
	revoke(newer)
	w.AwaitAccounts(t, "pg/lives", "pg/of a newer token", "pg/removed")
	o.State().Advance(time.Hour + time.Minute)
	w.AwaitAccounts(t, "pg/lives", "pg/removed") // the lease of the first was renewed
	o.State().Advance(time.Hour)
	w.AwaitAccounts(t, "pg/removed")
	o.AwaitLeases(0)
}

func canLogIn(o *coretest.Harness, name string) bool {
	o.T.Helper()
	_, err := o.Send(core.Caller{}, write, "auth/people/login/"+name, `{"password": "correct horse"}`)
	return err == nil
}

// A restore brings back a deleted static role. Its users have another owner by now, so it waits until somebody rotates it.
func TestRolesThatComeBackArePaused(t *testing.T) {
	t.Parallel()
	o, s := coretest.NewWebhookStaticRole(t, "")
	o.RaiseLevel()
	image := o.Snapshot()
	o.Must(o.Root, engine.VerbDelete, "db/static-roles/two", "")
	s.Mu.Lock()
	s.Users["v-a"], s.Users["v-b"] = "by hand", "by hand"
	s.Mu.Unlock()
	o.Restore(image)
	o.StartRevoker()
	testwait.Until(t, "the role is paused", func() bool {
		o.Advance(time.Second)
		_, err := o.Send(o.Root, read, "db/static-creds/two", "")
		return strings.Contains(fmt.Sprint(err), "it is paused")
	})
	if s.Password("v-a") != "by hand" || s.Password("v-b") != "by hand" {
		t.Error("the role has changed the passwords of the new owner")
	}
	o.Must(o.Root, engine.VerbWrite, "db/rotate-role/two", "")
	if now := o.StaticCredential(o.Root); s.Password(now.Username) != now.Password {
		t.Errorf("readers get %+v, and the passwords are %q and %q", now, s.Password("v-a"), s.Password("v-b"))
	}
}
