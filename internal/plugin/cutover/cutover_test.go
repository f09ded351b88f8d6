package cutover_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/approle"
	"github.com/conclave-secrets/conclave/auth/authtest"
	"github.com/conclave-secrets/conclave/auth/userpass"
	"github.com/conclave-secrets/conclave/engine"
)

// These tests need control over time and faults, so their source is a stand-in. The differential suite uses the real Vault.

const (
	credential = "the-old-credential"
	accessor   = "old-accessor"
)

var (
	write  = authtest.Write
	remove = authtest.Delete
)

// A rig is a mount in a cut-over, with the user or role "app". The source accepts credential for ever, even after a destroy.
type rig struct {
	*authtest.Mount
	t             *testing.T
	start, create authtest.Request
	login         authtest.Request
	dice          atomic.Uint32

	secret                    string // further fields of the source's description of the secret id
	down, replaced, noDestroy atomic.Bool
	checks, destroyed         atomic.Int32
	fixed                     atomic.Pointer[response] // replaces each response below auth/
}

type response struct {
	status int
	body   string
}

func (r *rig) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	var body map[string]string
	if q.Method == http.MethodPost && json.NewDecoder(q.Body).Decode(&body) != nil {
		r.t.Errorf("%s has no JSON body", q.URL.Path)
	}
	switch route := path.Base(q.URL.Path); {
	case r.down.Load(), route == "destroy" && r.noDestroy.Load():
		w.WriteHeader(http.StatusServiceUnavailable)
	case route == "seal-status":
		fmt.Fprintf(w, `{"cluster_id":"%t"}`, r.replaced.Load())
	case r.fixed.Load() != nil:
		w.WriteHeader(r.fixed.Load().status)
		fmt.Fprint(w, r.fixed.Load().body)
	case route == "lookup-self", route == "revoke-self":
		fmt.Fprint(w, `{}`)
	case q.URL.Query().Has("list"):
		fmt.Fprintf(w, `{"data":{"keys":["z-unused",%q]}}`, accessor)
	case route == "destroy":
		r.destroyed.Add(1)
		w.WriteHeader(http.StatusNoContent)
	case body["password"] == credential || body["secret_id"] == credential:
		r.checks.Add(1)
		fmt.Fprintf(w, `{"auth":{"client_token":"t","policies":["admin"]},"data":{"secret_id_accessor":%q%s}}`, accessor, r.secret)
	default:
		r.checks.Add(1)
		http.Error(w, `{"errors":["invalid"]}`, http.StatusBadRequest)
	}
}

func newRig(t *testing.T, b engine.Backend, token string, create, login authtest.Request) *rig {
	r := &rig{Mount: authtest.NewMount(t, b, nil), t: t, create: create, login: login}
	source := httptest.NewServer(r)
	t.Cleanup(source.Close)
	r.start = write("cutover", fmt.Sprintf(`{"address":%q,"token":%q,"ttl":"24h"}`, source.URL, token))
	r.must(r.start, r.create)
	return r
}

func newUser(t *testing.T) *rig {
	return newRig(t, userpass.New(), "", write("users/app", `{"cutover":true,"token_policies":"own"}`), write("login/app", `{"password":"`+credential+`"}`))
}

func newRole(t *testing.T, secret string) *rig {
	r := newRig(t, approle.Backend{}, "source-token", write("role/app", `{"cutover":true,"token_policies":"own","role_id":"r"}`),
		write("login", `{"role_id":"r","secret_id":"`+credential+`"}`))
	r.secret = secret
	return r
}

func (r *rig) do(q authtest.Request) (engine.Answer, error) {
	return r.Do(q, authtest.Dice(byte(r.dice.Add(1))))
}

func (r *rig) must(all ...authtest.Request) (last engine.Answer) {
	r.t.Helper()
	for _, q := range all {
		last = r.Must(r.t, authtest.Dice(byte(r.dice.Add(1))), q)
	}
	return last
}

func (r *rig) rejected(when string) {
	r.t.Helper()
	if _, err := r.do(r.login); !errors.As(err, new(*auth.CredentialError)) {
		r.t.Errorf("%s: the login returns %v, want a rejection", when, err)
	}
}

func (r *rig) unavailable(when string) {
	r.t.Helper()
	if _, err := r.do(r.login); !errors.As(err, new(*auth.UnavailableError)) {
		r.t.Errorf("%s: the login returns %v, want an unavailable source", when, err)
	}
}

func eachMethod(t *testing.T, test func(*testing.T, *rig)) {
	t.Run("userpass", func(t *testing.T) { test(t, newUser(t)) })
	t.Run("approle", func(t *testing.T) { test(t, newRole(t, "")) })
}

// A credential is verified once, gets only our own policies, and outlives the cut-over.
func TestVerifiedOnce(t *testing.T) {
	eachMethod(t, func(t *testing.T, r *rig) {
		if l := r.must(r.login, r.login, remove("cutover"), r.login).Login; fmt.Sprint(l.Token.Policies) != "[own]" || r.checks.Load() != 1 {
			t.Errorf("policies %v after %d checks at the source, want [own] after 1", l.Token.Policies, r.checks.Load())
		}
	})
}

// Outside the period, the source is not queried.
func TestOnlyDuringThePeriod(t *testing.T) {
	eachMethod(t, func(t *testing.T, r *rig) {
		r.Store.Advance(24 * time.Hour)
		r.rejected("after the period")
		if shown := authtest.Data(t, r.must(authtest.Read("cutover"))); shown["active"] != false || strings.Contains(fmt.Sprint(shown), "source-token") {
			t.Errorf("a read shows %v", shown)
		}
		r.must(r.start, remove("cutover"))
		r.rejected("after the end")
		if r.checks.Load() != 0 {
			t.Error("the source was queried")
		}
		r.must(r.start, r.login)
	})
}

// What was revoked or changed here never returns: not after it has moved, not before, and not after another migration.
func TestRevokedNeverReturns(t *testing.T) {
	role := func(t *testing.T) *rig { return newRole(t, "") }
	byID := `{"secret_id":"` + credential + `"}`
	for name, c := range map[string]struct {
		rig    func(*testing.T) *rig
		revoke authtest.Request
	}{
		"password set":        {newUser, write("users/app/password", `{"password":"a new password"}`)},
		"user written":        {newUser, write("users/app", `{"password":"a new password","cutover":true}`)},
		"password changed":    {newUser, write("password/app", `{"password":"`+credential+`","new_password":"a new password"}`)},
		"user deleted":        {newUser, remove("users/app")},
		"secret id destroyed": {role, write("role/app/secret-id/destroy", byID)},
		"from a file":         {role, write("role/app/secret-id/destroy", `{"secret_id":"`+credential+`\r\n"}`)},
		"accessor destroyed":  {role, write("role/app/secret-id-accessor/destroy", `{"secret_id_accessor":"`+accessor+`"}`)},
		"role deleted":        {role, remove("role/app")},
	} {
		for _, moved := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", moved ", moved), func(t *testing.T) {
				r := c.rig(t)
				if moved {
					r.must(r.login)
				}
				r.must(c.revoke)
				r.rejected("at once")
				r.must(remove("cutover"), r.start, r.create)
				r.rejected("after another migration")
				r.must(remove(r.create.Path), r.create)
				r.rejected("after the name was created again")
			})
		}
	}
}

// The flag can be set only at creation, and clearing it is permanent.
func TestFlag(t *testing.T) {
	eachMethod(t, func(t *testing.T, r *rig) {
		r.must(write(r.create.Path, `{"cutover":false}`), r.create)
		r.rejected("after cutover=false")
		other := r.create.Path + "2"
		r.must(write(other, `{"password":"a new password"}`), write(other, `{"cutover":true}`))
		if shown := authtest.Data(t, r.must(authtest.Read(other))); shown["cutover"] != nil {
			t.Errorf("an update has set the flag: %v", shown)
		}
	})
}

// A secret id that was used up or has expired here stays invalid, whether it moved or was registered manually.
func TestSpentNeverReturns(t *testing.T) {
	r := newRole(t, `,"secret_id_num_uses":2`)
	r.must(r.login, r.login)
	r.rejected("after the last use")

	r = newRole(t, fmt.Sprintf(`,"expiration_time":%q`, time.Now().Add(time.Hour).Format(time.RFC3339)))
	r.must(r.login)
	r.Store.Advance(50 * time.Minute)
	r.must(r.login)
	r.Store.Advance(10 * time.Minute)
	r.rejected("after the expiry")

	r = newRole(t, "")
	r.must(write("role/app/custom-secret-id", `{"secret_id":"`+credential+`","num_uses":1}`), r.login)
	r.rejected("after the last use of a custom secret id")
}

// Both the source's limits and the role's apply.
func TestLimits(t *testing.T) {
	for _, secret := range []string{`,"cidr_list":["10.0.0.0/8"]`, `,"token_bound_cidrs":["10.0.0.1"]`, `,"cidr_list":["nonsense"]`,
		fmt.Sprintf(`,"expiration_time":%q`, time.Now().Add(-time.Second).Format(time.RFC3339))} {
		r := newRole(t, secret+`,"secret_id_num_uses":1`)
		r.rejected(secret)
		if r.destroyed.Load() != 0 {
			t.Errorf("%s: a rejected login has destroyed the secret id at the source", secret)
		}
	}
	r := newRole(t, "")
	r.must(write("role/app", `{"secret_id_num_uses":5,"secret_id_ttl":"10m"}`), r.login)
	got := authtest.Data(t, r.must(write("role/app/secret-id/lookup", `{"secret_id":"`+credential+`"}`)))
	if end := authtest.StartOfTime.Add(10 * time.Minute).Format(time.RFC3339); got["secret_id_num_uses"] != 4.0 || got["expiration_time"] != end {
		t.Errorf("an unlimited secret id of a limited role: %v", got)
	}
}

// Concurrent first logins share the remaining uses, and none is spent before the source has lost them.
func TestUsesAreExact(t *testing.T) {
	r := newRole(t, `,"secret_id_num_uses":3`)
	r.noDestroy.Store(true)
	r.unavailable("while the source cannot destroy it")
	r.noDestroy.Store(false)
	for _, r := range []*rig{r, newRole(t, `,"secret_id_num_uses":3`)} {
		var group sync.WaitGroup
		var accepted atomic.Int32
		for range 16 {
			group.Go(func() {
				if a, err := r.do(r.login); err == nil && a.Login != nil {
					accepted.Add(1)
				}
			})
		}
		group.Wait()
		if accepted.Load() != 3 || r.destroyed.Load() == 0 {
			t.Errorf("%d logins, and %d destroys at the source; want 3, and at least 1", accepted.Load(), r.destroyed.Load())
		}
	}
}

// Wrong passwords lock the name, and then the source gets no more guesses.
func TestLockout(t *testing.T) {
	r := newUser(t)
	right := r.login
	r.login = write("login/app", `{"password":"wrong"}`)
	for range 7 {
		r.rejected("a wrong password")
	}
	r.login = right
	r.rejected("locked")
	if r.checks.Load() != 5 {
		t.Errorf("the source got %d guesses, want 5", r.checks.Load())
	}
}

// An outage locks nobody out, unless it would allow unlimited guesses at a stored password.
func TestOutage(t *testing.T) {
	eachMethod(t, func(_ *testing.T, r *rig) {
		r.down.Store(true)
		for range 6 {
			r.unavailable("during the outage")
		}
		r.down.Store(false)
		r.must(r.login)
	})
	r := newUser(t)
	r.must(write("users/both", `{"cutover":true,"password":"a stored password"}`))
	r.login.Path = "login/both"
	r.down.Store(true)
	for range 5 {
		r.unavailable("during the outage")
	}
	r.rejected("after five guesses")
}

// A response that is not Vault's, such as a proxy's, neither rejects a credential nor shortens a list.
func TestMalformedResponse(t *testing.T) {
	user, role := newUser(t), newRole(t, "")
	list := authtest.Request{Verb: engine.VerbList, Path: "role/app/secret-id"}
	for _, fixed := range []response{{200, "null"}, {200, "{}"}, {200, `{"data":null}`}, {200, `{"data":{}}`}, {200, "<html>"}, {204, ""},
		{400, "<html>"}, {403, "<html>"}, {404, "<html>"}, {404, ""}, {404, `{"message":"no route"}`}, {405, `{"errors":[]}`}} {
		user.fixed.Store(&fixed)
		role.fixed.Store(&fixed)
		user.unavailable(fmt.Sprint("a password with ", fixed))
		if fixed.status != http.StatusNoContent { // Vault's response for an unknown secret id
			role.unavailable(fmt.Sprint("a secret id with ", fixed))
		}
		if _, err := role.do(list); !errors.As(err, new(*auth.UnavailableError)) {
			t.Errorf("the list with %v returns %v, want an unavailable source", fixed, err)
		}
	}
	for _, fixed := range []response{{204, ""}, {404, `{"errors":[]}`}, {404, `{"data":{"error":"failed to find accessor entry"}}`}} {
		role.fixed.Store(&fixed)
		role.rejected(fmt.Sprint("Vault's ", fixed))
	}
	for _, r := range []*rig{user, role} {
		r.fixed.Store(nil)
		r.must(r.login)
	}
}

// No password goes to another cluster that has taken over the source's address.
func TestAddressTakenOver(t *testing.T) {
	r := newUser(t)
	r.replaced.Store(true)
	r.unavailable("with another cluster at the address")
	if r.checks.Load() != 0 {
		t.Error("the password was sent")
	}
}

// A cut-over is limited in time, and sends credentials only over TLS or loopback.
func TestInvalidSettings(t *testing.T) {
	eachMethod(t, func(t *testing.T, r *rig) {
		for field, value := range map[string]string{"ttl": "721h", "address": "ftp://127.0.0.1", "mount": "../sys", "ca_cert": "none", "namespace": "a\nb"} {
			var body map[string]any
			if err := json.Unmarshal([]byte(r.start.Body), &body); err != nil {
				t.Fatal(err)
			}
			body[field] = value
			if _, err := r.do(authtest.WriteFields("cutover", body)); !errors.As(err, new(*engine.InvalidError)) || !strings.Contains(err.Error(), field) {
				t.Errorf("%s=%q: %v", field, value, err)
			}
		}
	})
}

// A role's list has each secret id that can log in, whether it has moved or not, and no other.
func TestListIncludesWaiting(t *testing.T) {
	list := authtest.Request{Verb: engine.VerbList, Path: "role/app/secret-id"}
	lists := func(r *rig, page, want string) {
		t.Helper()
		q := list
		q.Body = page
		if got := fmt.Sprint(r.must(q).Data); got != "&{["+want+"]}" {
			t.Errorf("page %s: got %s, want %s", page, got, want)
		}
	}
	byValue := write("role/app/secret-id/destroy", `{"secret_id":"`+credential+`"}`)
	byAccessor := write("role/app/secret-id-accessor/destroy", `{"secret_id_accessor":"`+accessor+`"}`)
	for _, destroy := range []authtest.Request{byValue, byAccessor} {
		for _, moved := range []bool{false, true} {
			r := newRole(t, "")
			if moved {
				r.must(r.login)
			}
			lists(r, `{}`, accessor+" z-unused")
			lists(r, `{"limit":1}`, accessor)
			lists(r, `{"after":"`+accessor+`"}`, "z-unused")
			r.must(destroy)
			lists(r, `{}`, "z-unused")
			r.rejected("after it was destroyed")
		}
	}
	r := newRole(t, "")
	r.down.Store(true)
	if _, err := r.do(list); !errors.As(err, new(*auth.UnavailableError)) {
		t.Errorf("while the source is down, the list returns %v, want an unavailable source", err)
	}
	r.must(byValue)
	r.down.Store(false)
	r.rejected("after it was destroyed while the source was down")
}
