package integration_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// The list of accessors has every valid token, and no other.
func TestAccessorsAreListed(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	accessor := func(c core.Caller) string {
		t.Helper()
		return coretest.Data(t, o.Must(c, read, "auth/token/lookup-self", ""))["accessor"].(string)
	}
	want := []string{accessor(o.Root)}
	for range 3 {
		c, _ := o.CreateToken(`{"policies": ["default"]}`)
		want = append(want, accessor(c))
	}
	ended, _ := o.CreateToken(`{"policies": ["default"]}`)
	o.Must(ended, write, "auth/token/revoke-self", "")
	var got []string
	for _, name := range coretest.Data(t, o.Must(o.Root, engine.VerbList, "auth/token/accessors", ""))["keys"].([]any) {
		got = append(got, name.(string))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A batch token is not stored, so it cannot have properties that would need storage.
func TestLimitsOfBatchTokens(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	for _, more := range []string{`"num_uses": 2`, `"period": "1h"`, `"id": "chosen-by-somebody"`, `"policies": ["root"]`} {
		_, err := o.Send(o.Root, write, "auth/token/create", `{"type": "batch", "ttl": "1h", `+more+`}`)
		if err == nil {
			t.Errorf("there is a batch token with %s", more)
			continue
		}
		coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
	}
	if c, _ := o.CreateToken(`{"type": "batch", "ttl": "1h", "policies": ["default"]}`); !o.TokenValid(c) {
		t.Error("a plain one does not work")
	}
}

// Revoking a prefix revokes the logins below it, even by force, and no others.
func TestForcedEndOfLogins(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	logins := map[string]core.Caller{}
	for _, name := range []string{"people/ann", "people/bob", "others/ann"} {
		mount, user := name[:6], name[7:]
		if _, there := logins[mount+"/ann"]; !there {
			o.Must(o.Root, write, "sys/auth/"+mount, `{"type": "userpass"}`)
		}
		o.Must(o.Root, write, "auth/"+mount+"/users/"+user, `{"password": "correct horse"}`)
		made := o.Must(core.Caller{}, write, "auth/"+mount+"/login/"+user, `{"password": "correct horse"}`)
		logins[name] = core.Caller{Token: redact.New(made.Auth.Text)}
	}
	for _, step := range []struct {
		prefix string
		alive  string
	}{{"auth/people/login/ann", "[others/ann people/bob]"}, {"auth/people", "[others/ann]"}} {
		o.Must(o.Root, write, "sys/leases/revoke-force/"+step.prefix, "")
		var alive []string
		for name, c := range logins {
			if o.TokenValid(c) {
				alive = append(alive, name)
			}
		}
		slices.Sort(alive)
		if fmt.Sprint(alive) != step.alive {
			t.Errorf("after %s: %v live, want %s", step.prefix, alive, step.alive)
		}
	}
}

// A batch token has at most 4096 characters, and one of exactly that length works.
func TestLongestBatchToken(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.PutPolicy("any", `path "auth/token/lookup-self" { capabilities = ["read"] }`)
	long, longest := strings.Repeat("x", 512), 0
	var last core.Caller
	for n := range 513 {
		c, err := o.Send(o.Root, write, "auth/token/create",
			fmt.Sprintf(`{"type": "batch", "policies": ["any"], "meta": {"a": %[1]q, "b": %[1]q, "c": %[1]q, "d": %[1]q, "e": %[1]q, "f": %[2]q}}`,
				long, long[:n]))
		if err != nil {
			coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
			break
		}
		last, longest = coretest.CallerOf(c.Auth), len(c.Auth.Text)
	}
	if longest != 4096 || !o.TokenValid(last) {
		t.Errorf("the longest has %d characters, want 4096, and it works: %v", longest, o.TokenValid(last))
	}
}

// A token that is bound to its login's address needs a known address. Without one the login fails, instead of issuing an unbound
// token.
func TestTokensBoundToAnUnknownAddress(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.RaiseLevel()
	o.Must(o.Root, write, "sys/auth/people", `{"type": "userpass"}`)
	o.Must(o.Root, write, "auth/people/users/ann", `{"password": "x", "token_strictly_bind_ip": true}`)
	_, err := o.Send(core.Caller{}, write, "auth/people/login/ann", `{"password": "x"}`)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
	c := coretest.CallerOf(o.Must(coretest.CallerAt("192.0.2.7"), write, "auth/people/login/ann", `{"password": "x"}`).Auth)
	for address, good := range map[string]bool{"192.0.2.7": true, "192.0.2.8": false} {
		c.Address = coretest.CallerAt(address).Address
		if o.TokenValid(c) != good {
			t.Errorf("at %s the token works: %v, want %v", address, !good, good)
		}
	}
}

// If an auth method has no renewal check, only its mount's limits apply.
func TestRenewalsWithoutAnOpinion(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "sys/auth/door", `{"type": "door"}`)
	c := coretest.CallerOf(o.Must(core.Caller{}, write, "auth/door/login/ann", `{"policies": "default", "ttl": "1h"}`).Auth)
	o.State().Advance(50 * time.Minute)
	if got := o.Must(c, write, "auth/token/renew-self", "").Auth.TTL; got != time.Hour {
		t.Errorf("renewed for %v, want an hour", got)
	}
	o.State().Advance(50 * time.Minute)
	if !o.TokenValid(c) {
		t.Error("a renewed token has ended early")
	}
}
