package integration_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
)

// gate is a way to get a renewable token with the policies a and b, as the user that the record at its path defines.
type gate struct {
	name, record string
	build        func(o *coretest.Harness)
	pass         func(o *coretest.Harness, c core.Caller) *core.Auth
}

// enter sets up the gate and logs in from an unknown address.
func (g gate) enter(o *coretest.Harness) *core.Auth {
	g.build(o)
	return g.pass(o, core.Caller{})
}

var gates = []gate{
	{"a user", "auth/userpass/users/ann", func(o *coretest.Harness) {
		o.Must(o.Root, write, "sys/auth/userpass", `{"type": "userpass"}`)
		o.Must(o.Root, write, "auth/userpass/users/ann", `{"password": "x", "token_policies": "a,b"}`)
	}, func(o *coretest.Harness, c core.Caller) *core.Auth {
		return o.Must(c, write, "auth/userpass/login/ann", `{"password": "x"}`).Auth
	}},
	{"an approle", "auth/approle/role/ci", func(o *coretest.Harness) {
		o.Must(o.Root, write, "sys/auth/approle", `{"type": "approle"}`)
		o.Must(o.Root, write, "auth/approle/role/ci", `{"token_policies": "a,b", "role_id": "ci"}`)
	}, func(o *coretest.Harness, c core.Caller) *core.Auth {
		id := coretest.Data(o.T, o.Must(o.Root, write, "auth/approle/role/ci/secret-id", ""))["secret_id"]
		return o.Must(c, write, "auth/approle/login", fmt.Sprintf(`{"role_id": "ci", "secret_id": %q}`, id)).Auth
	}},
	{"a token role", "auth/token/roles/ci", func(o *coretest.Harness) {
		o.Must(o.Root, write, "auth/token/roles/ci", `{"allowed_policies": "a,b"}`)
	}, func(o *coretest.Harness, _ core.Caller) *core.Auth {
		return o.Must(o.Root, write, "auth/token/create/ci", `{"ttl": "1h"}`).Auth
	}},
}

// A renewal rechecks the login: a token is renewed only while its user would still get one with the same permissions.
func TestRenewalsAskTheLogin(t *testing.T) {
	t.Parallel()
	for _, g := range gates {
		for _, c := range []struct {
			what   string
			change func(o *coretest.Harness)
			why    string // "": the token is renewed
		}{
			{"nothing happened", func(*coretest.Harness) {}, ""},
			{"it was given more", func(o *coretest.Harness) {
				o.Must(o.Root, write, g.record, `{"token_policies": "a,b,c", "allowed_policies": "a,b,c"}`)
			}, ""},
			{"it lost a policy", func(o *coretest.Harness) {
				o.Must(o.Root, write, g.record, `{"token_policies": "a", "allowed_policies": "a"}`)
			}, `policy "b"`},
			{"it was bound to addresses", func(o *coretest.Harness) { o.Must(o.Root, write, g.record, `{"token_bound_cidrs": "192.0.2.0/24"}`) }, "addresses"},
			{"its tokens may be used once", func(o *coretest.Harness) { o.Must(o.Root, write, g.record, `{"token_num_uses": 1}`) }, "uses"},
			{"it was deleted", func(o *coretest.Harness) { o.Must(o.Root, engine.VerbDelete, g.record, "") }, "does not exist"},
		} {
			t.Run(g.name+"/"+c.what, func(t *testing.T) {
				o := coretest.New(t)
				a := g.enter(o)
				c.change(o)
				_, err := o.Send(coretest.CallerOf(a), write, "auth/token/renew-self", "")
				if _, byAccessor := o.Send(o.Root, write, "auth/token/renew-accessor",
					fmt.Sprintf(`{"accessor": %q}`, a.Token.Accessor)); (byAccessor == nil) != (err == nil) {
					t.Errorf("by the token: %v, by its accessor: %v", err, byAccessor)
				}
				if c.why == "" && err != nil || c.why != "" && (err == nil || !strings.Contains(err.Error(), c.why)) {
					t.Errorf("the renewal ends with %v, want %q", err, c.why)
				}
			})
		}
	}
}

// A token with bound CIDRs is renewed only while a login would allow all of them.
func TestRenewalsCompareAddresses(t *testing.T) {
	t.Parallel()
	for _, g := range gates {
		for now, renewed := range map[string]bool{
			"192.0.2.0/24":                  true,
			"192.0.0.0/16":                  true,
			"":                              true,
			"192.0.2.0/25":                  false, // the caller's address is still allowed
			"192.0.2.7/32":                  false,
			"192.0.2.0/25, 198.51.100.0/24": false,
			"198.51.100.0/24":               false,
		} {
			t.Run(g.name+"/"+now, func(t *testing.T) {
				o := coretest.New(t)
				g.build(o)
				o.Must(o.Root, write, g.record, `{"token_bound_cidrs": "192.0.2.0/24"}`)
				c := coretest.CallerAt("192.0.2.7")
				c.Token = coretest.CallerOf(g.pass(o, c)).Token
				o.Must(o.Root, write, g.record, `{"token_bound_cidrs": "`+now+`"}`)
				if _, err := o.Send(c, write, "auth/token/renew-self", ""); (err == nil) != renewed {
					t.Errorf("renewed: %v, want %v", err, renewed)
				}
			})
		}
	}
}

// A new user with the same name does not inherit the previous user's tokens.
func TestRenewalsKnowNamesakes(t *testing.T) {
	t.Parallel()
	for _, g := range gates[:2] {
		o := coretest.New(t)
		a := g.enter(o)
		o.Must(o.Root, engine.VerbDelete, g.record, "")
		o.State().Advance(time.Second)
		o.Must(o.Root, write, g.record, `{"password": "y", "token_policies": "a,b", "role_id": "ci"}`)
		if _, err := o.Send(coretest.CallerOf(a), write, "auth/token/renew-self", ""); err == nil {
			t.Errorf("%s: the token of a deleted one is renewed for its namesake", g.name)
		}
	}
}

// Renewals follow the current TTL settings of the login and of the mount.
func TestRenewalsKeepToTheTimesOfNow(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		first, path, now string
		want             time.Duration // 0: no renewal
	}{
		{`{"token_ttl": "1h"}`, "auth/userpass/users/ann", `{"token_ttl": "10m"}`, 10 * time.Minute},
		{`{"token_ttl": "1h"}`, "auth/userpass/users/ann", `{"token_max_ttl": "90m"}`, 30 * time.Minute},
		{`{"token_ttl": "1h", "token_max_ttl": "90m"}`, "auth/userpass/users/ann", `{"token_max_ttl": "9h"}`, 30 * time.Minute}, // its own maximum stays
		{`{"token_ttl": "2h"}`, "auth/userpass/users/ann", `{"token_ttl": "10m", "token_max_ttl": "30m"}`, 0},
		{`{"token_period": "2h"}`, "auth/userpass/users/ann", `{"token_period": "10m"}`, 10 * time.Minute},
		{`{"token_period": "2h"}`, "auth/userpass/users/ann", `{"token_period": 0, "token_max_ttl": "30m"}`, 0},
		{`{"token_ttl": "2h"}`, "sys/auth/userpass/tune", `{"default_lease_ttl": "1h", "max_lease_ttl": "90m"}`, 30 * time.Minute},
		{`{"token_period": "2h"}`, "sys/auth/userpass/tune", `{"default_lease_ttl": "1h", "max_lease_ttl": "90m"}`, 90 * time.Minute},
	} {
		o := coretest.New(t)
		o.Must(o.Root, write, "sys/auth/userpass", `{"type": "userpass"}`)
		o.Must(o.Root, write, "auth/userpass/users/ann", `{"password": "x"}`)
		o.Must(o.Root, write, "auth/userpass/users/ann", c.first)
		a := o.Must(core.Caller{}, write, "auth/userpass/login/ann", `{"password": "x"}`).Auth
		o.State().Advance(time.Hour - time.Minute)
		o.Must(o.Root, write, c.path, c.now)
		r, err := o.Send(coretest.CallerOf(a), write, "auth/token/renew-self", "")
		switch {
		case c.want == 0 && err == nil:
			t.Errorf("%s, then %s: renewed for %v", c.first, c.now, r.Auth.TTL)
		case c.want > 0 && err != nil:
			t.Errorf("%s, then %s: %v", c.first, c.now, err)
		case c.want > 0 && (r.Auth.TTL < c.want || r.Auth.TTL > c.want+time.Minute):
			t.Errorf("%s, then %s: renewed for %v, want %v", c.first, c.now, r.Auth.TTL, c.want)
		}
	}
}

// A renewal grants the requested increment, or the token's initial TTL. A periodic token always gets its full period.
func TestHowLongRenewalsLast(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		made, asked string
		want        time.Duration
	}{
		{`{"ttl": "1h"}`, ``, time.Hour}, {`{"ttl": "1h"}`, `{"increment": "30m"}`, 30 * time.Minute}, {`{"ttl": "1h"}`, `{"increment": "2h"}`, 2 * time.Hour},
		{`{"ttl": "1h", "explicit_max_ttl": "90m"}`, `{"increment": "2h"}`, 80 * time.Minute},
		{`{"period": "1h"}`, ``, time.Hour}, {`{"period": "1h"}`, `{"increment": "10m"}`, time.Hour}, {`{"period": "1h"}`, `{"increment": "2h"}`, time.Hour},
	} {
		o := coretest.New(t)
		token, _ := o.CreateToken(c.made)
		o.State().Advance(10 * time.Minute)
		if got := o.Must(token, write, "auth/token/renew-self", c.asked).Auth.TTL; got != c.want {
			t.Errorf("%s, renewed with %q: it lives for %v, want %v", c.made, c.asked, got, c.want)
		}
		o.State().Advance(c.want - 1)
		if !o.TokenValid(token) {
			t.Errorf("%s, renewed with %q: it ends too early", c.made, c.asked)
		}
		o.State().Advance(1)
		if o.TokenValid(token) {
			t.Errorf("%s, renewed with %q: it lives too long", c.made, c.asked)
		}
	}
}

// Deleting a user can immediately revoke its tokens and everything that they own. By default they stay valid until they expire.
func TestDeletingANameEndsItsTokens(t *testing.T) {
	t.Parallel()
	for _, g := range gates {
		o := coretest.New(t)
		o.PutPolicy("a", `path "auth/token/create" { capabilities = ["update"] }`)
		a := g.enter(o)
		child := coretest.CallerOf(o.Must(coretest.CallerOf(a), write, "auth/token/create", `{}`).Auth)
		other, _ := o.CreateToken(`{"policies": ["a"]}`)
		o.Must(o.Root, engine.VerbDelete, g.record, "")
		o.Must(coretest.CallerOf(a), read, "auth/token/lookup-self", "")
		o.Must(o.Root, engine.VerbDelete, g.record, `{"revoke_tokens": true}`) // even if the user is already gone
		for name, c := range map[string]core.Caller{"token": coretest.CallerOf(a), "token's child": child} {
			if _, err := o.Send(c, read, "auth/token/lookup-self", ""); err == nil {
				t.Errorf("%s: the %s lives on", g.name, name)
			}
		}
		o.Must(other, read, "auth/token/lookup-self", "")
	}
}

// Credentials are not renewed if their role is gone, or may no longer create them.
func TestRenewalsAskTheRoleOfADatabase(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		verb       engine.Verb
		path, body string
	}{{engine.VerbDelete, "db/roles/r", ""}, {write, "db/config/hook", `{"allowed_roles": "other"}`}} {
		o, _, _ := coretest.NewWebhook(t)
		body := fmt.Sprintf(`{"lease_id": %q}`, o.Must(o.Root, read, "db/creds/r", "").LeaseID)
		o.Must(o.Root, write, "sys/leases/renew", body)
		o.Must(o.Root, c.verb, c.path, c.body)
		if _, err := o.Send(o.Root, write, "sys/leases/renew", body); err == nil || !strings.Contains(err.Error(), "cannot be renewed") {
			t.Errorf("after %v %s the renewal ends with %v", c.verb, c.path, err)
		}
		o.Must(o.Root, write, "sys/leases/revoke", body)
	}
}
