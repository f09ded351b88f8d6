package conformance_test

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth/jose/josetest"
	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/internal/keyholders"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/internal/testkit/testfault"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// browserLogin is an SSO login of a member of the group admins. Each attempt needs a new state, so it has no fixed request.
func browserLogin(w *world) subject {
	const redirect = "http://localhost:8250/oidc/callback"
	signer := josetest.NewSigner("RS256", "one")
	var issuer string
	issuer = w.serve(func(out http.ResponseWriter, r *http.Request) {
		response := fields{"issuer": issuer, "authorization_endpoint": issuer + "/ask", "token_endpoint": issuer + "/token", "jwks_uri": issuer + "/keys",
			"id_token_signing_alg_values_supported": []string{"RS256"}}
		out.Header().Set("Content-Type", "application/json")
		switch r.URL.Path {
		case "/keys":
			fmt.Fprintf(out, "%s", josetest.Set(signer.JWK()))
			return
		case "/token": // the code is the nonce
			claims := fields{"iss": issuer, "aud": "client", "sub": "bob", "groups": []string{"admins"}, "nonce": r.FormValue("code"),
				"iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix()}
			response = fields{"access_token": "x", "token_type": "Bearer", "id_token": signer.Token(w.T, claims)}
		}
		fmt.Fprint(out, w.json(response))
	})
	w.set("config", `{"oidc_discovery_url": %q, "oidc_client_id": "client", "oidc_client_secret": "cAnArY"}`, issuer)
	w.set("role/people", `{"role_type": "oidc", "user_claim": "sub", "groups_claim": "groups", "allowed_redirect_uris": %q}`, redirect)
	s := w.logIn("bob", "oidc/callback", nil, "role/people")
	s.begin = func() request {
		begun, err := w.send(core.Caller{}, request{write, "oidc/auth_url", w.json(fields{"role": "people", "redirect_uri": redirect})})
		w.must(err)
		link, err := url.Parse(begun.text("auth_url"))
		w.must(err)
		return request{read, "oidc/callback", w.json(fields{"state": link.Query().Get("state"), "code": link.Query().Get("nonce")})}
	}
	return s
}

const (
	administration = `path "sys/policies/acl/*" { capabilities = ["create", "update"] }`
	reading        = `path "sys/policies/acl/*" { capabilities = ["read"] }`
)

// grant gives the fixture's login a policy, in place of the last one.
func (w *world) grant(policy string) {
	w.T.Helper()
	field, named := map[string]string{"auth/token/": "allowed_policies", "auth/ldap/": "policies", "auth/github/": "value"}[w.entry.Path]
	if !named {
		field = "token_policies"
	}
	w.set(w.access[0], `{%q: %q}`, field, policy)
}

// can reports whether a login has given a token that may use the policy named probe with a verb.
func (w *world) can(login credential, verb engine.Verb) bool {
	w.T.Helper()
	if login.Auth == nil {
		return false
	}
	w.PutPolicy("probe", reading)
	_, err := w.send(coretest.CallerOf(login.Auth), request{verb, "/sys/policies/acl/probe", w.json(fields{"policy": reading})})
	return err == nil
}

func (w *world) wantMFA() {
	w.T.Helper()
	login, err := w.try()
	w.must(err)
	if login.Auth != nil || login.Demand == nil {
		w.T.Fatal("an administrator logs in without MFA")
	}
}

func (w *world) wantAdministratorWithoutMFA() {
	w.T.Helper()
	if !w.can(w.obtain(), write) {
		w.T.Fatal("the login is no administrator")
	}
}

func (w *world) requireMFAAtMount() {
	w.T.Helper()
	w.set("/identity/mfa/method/totp", `{"method_name": "totp", "issuer": "test", "enable_self_enrollment": true}`)
	w.set("/identity/mfa/login-enforcement/all", `{"mfa_method_ids": "totp", "auth_method_accessors": "m"}`)
}

func personNeedsMFA(w *world, name string) {
	w.PutPolicy("admin", administration)
	w.wantState(name, safeguard.OK)
	w.grant("admin")
	w.wantState(name, safeguard.Open) // before anybody has logged in
	w.wantAdministratorWithoutMFA()
	w.must(w.enforceOnly(name))
	w.wantMFA()
	w.wantState(name, safeguard.OK)
}

func unknownAdministratorIsNotExamined(w *world, name string) {
	w.PutPolicy("admin", administration)
	w.must(w.enforceOnly(name))
	w.wantState(name, safeguard.OK)
	w.grant("admin")
	w.wantAdministratorWithoutMFA()
	exception := name + ":" + w.path + w.access[0]
	w.wantState(name, safeguard.NotExamined, "--except "+exception)
	w.must(w.enforceOnly(name, exception))
	w.wantState(name, safeguard.OK)

	w.must(w.enforceOnly(name))
	w.grant("other")
	w.set("/identity/entity/id/"+w.obtain().Auth.Token.EntityID, `{"policies": "admin"}`)
	w.wantAdministratorWithoutMFA()
	w.wantState(name, safeguard.NotExamined, "--except "+exception)
	w.requireMFAAtMount()
	w.wantMFA()
	w.wantState(name, safeguard.OK)
}

func personGetsShortTokens(w *world, name string) {
	old := w.obtain()
	if old.Auth.TTL <= safeguard.Lifetime {
		w.T.Fatalf("the token lasts only %v", old.Auth.TTL)
	}
	w.wantState(name, safeguard.Open)
	w.must(w.enforceOnly(name))
	short := w.obtain()
	w.wantState(name, safeguard.Open, old.Auth.Token.Accessor, "!"+short.Auth.Token.Accessor)
	w.Advance(safeguard.Lifetime + time.Minute)
	if !w.works(old) || w.works(short) {
		w.T.Fatalf("after a day, the old token works: %v; the new one: %v", w.works(old), w.works(short))
	}
	w.replace(old)
	w.wantState(name, safeguard.OK)
}

func machineKeepsLongTokens(w *world, name string) {
	w.must(w.enforceOnly(name))
	if ttl := w.obtain().Auth.TTL; ttl <= safeguard.Lifetime {
		w.T.Fatalf("a machine's token lasts only %v", ttl)
	}
	w.wantState(name, safeguard.OK)
}

func demotedTokenIsNamed(w *world, name string) {
	w.PutPolicy("reader", reading)
	w.grant("reader")
	old := w.obtain()
	w.wantState(name, safeguard.OK)
	w.grant("other")
	demoted := w.obtain()
	if !w.can(old, read) || w.can(demoted, read) {
		w.T.Fatalf("the old token can read: %v; the new one: %v", w.can(old, read), w.can(demoted, read))
	}
	w.wantState(name, safeguard.Open, old.Auth.Token.Accessor, "!"+demoted.Auth.Token.Accessor)
	w.replace(old)
	w.wantState(name, safeguard.OK)
}

func oldSecretIDIsNamed(w *world, name string) {
	w.wantState(name, safeguard.Open)
	w.set("role/web", `{"secret_id_ttl": "24h"}`)
	w.must(w.enforceOnly(name))
	w.Advance(2 * safeguard.MaxSecretIDLifetime)
	w.obtain()
	listed, err := w.send(w.Root, request{engine.VerbList, "role/web/secret-id/", ""})
	w.must(err)
	accessor := strings.Trim(listed.text("keys"), "[]")
	short := w.set("role/web/secret-id", "").text("secret_id_accessor")
	w.set("role/once", `{"secret_id_num_uses": 1}`)
	w.set("role/once/secret-id", "")
	w.wantState(name, safeguard.Open, "auth/m/role/web ("+accessor+")", "!"+short, "!role/once")
	w.set("role/web/secret-id-accessor/destroy", `{"secret_id_accessor": %q}`, accessor)
	if _, err := w.try(); err == nil {
		w.T.Fatal("a destroyed secret ID still works")
	}
	w.wantState(name, safeguard.OK)
}

// store changes the world's mount as an earlier release would have.
func (w *world) store(change func(engine.Tx) error) {
	w.T.Helper()
	w.must(w.Pipeline.Commit(w.ctx, func(t *upkeep.Tx) error {
		table, err := t.Leases.Mounts.Table()
		if err != nil {
			return err
		}
		m, _ := table.Find(w.path)
		return change(t.Engines.Enter(m.ID))
	}))
}

func secretIDWithoutRequester(w *world, name string) {
	w.wantState(name, safeguard.OK)
	w.store(func(tx engine.Tx) error {
		var role struct{ UID string }
		if _, err := engine.GetJSON(tx, engine.Path{"role", "web"}, &role); err != nil {
			return err
		}
		return engine.PutJSON(tx, engine.Path{"secret", role.UID, "hash"}, fields{"accessor": "old"})
	})
	w.wantState(name, safeguard.Open, "auth/m/role/web (old)")
}

func oldRecord(path string, value fields) safeguardTrial {
	return func(w *world, name string) {
		w.wantState(name, safeguard.OK)
		w.store(func(tx engine.Tx) error { return engine.PutJSON(tx, engine.Path{path}, value) })
		w.wantState(name, safeguard.Open, w.path+path)
	}
}

func oldPolicy(policy, text string) safeguardTrial {
	return func(w *world, name string) {
		w.wantState(name, safeguard.OK)
		stored := &storev1.Policy{Name: policy, Text: text, ReviewedOn: "0.4.0"}
		w.must(w.Pipeline.Commit(w.ctx, func(t *upkeep.Tx) error { return t.PutNamed(txn.SpacePolicy, stored, policy) }))
		w.wantState(name, safeguard.Open)
	}
}

func oldRekey(w *world, name string) {
	w.wantState(name, safeguard.OK)
	w.must(w.Pipeline.Commit(w.ctx, func(t *upkeep.Tx) error { return t.Put(keyholders.LegacyRekeyKey, nil, nil) }))
	w.wantState(name, safeguard.Open)
}

func weakPassword(w *world, name string) {
	w.set("users/cat", `{"password": "cat"}`)
	w.set("login/cat", `{"password": "cat"}`)
	w.wantState(name, safeguard.Open, "users/cat")
	w.must(w.enforceOnly(name))
	w.wantRejection(name, "users/dan", `{"password": "dan"}`)
}

func (w *world) wantRejection(name, path, body string) {
	w.T.Helper()
	coretest.WantText(w.T, fmt.Sprint(w.do(write, path, "%s", body)), "--except "+name)
}

// unsafeSetting is the trial of a record that the strict profile rejects.
func unsafeSetting(path, body string) safeguardTrial {
	return func(w *world, name string) {
		w.wantState(name, safeguard.OK)
		w.must(w.enforceOnly(name))
		w.wantRejection(name, path, body)
		w.set("/"+safeguard.ProfilePath, `{"profile": "standard"}`)
		w.set(path, "%s", body)
		w.wantState(name, safeguard.Open, w.path+path)
	}
}

func lacksAfter(path, body string) safeguardTrial {
	return func(w *world, name string) {
		w.set(path, "%s", body)
		w.wantState(name, safeguard.Open)
	}
}

func lacksAtFirst(w *world, name string) { w.wantState(name, safeguard.Open) }

func lacksUntilStrict(w *world, name string) {
	w.wantState(name, safeguard.Open)
	w.must(w.enforceOnly(name))
	w.wantState(name, safeguard.OK)
}

func wildcardIsIssued(role, settings, issue, request string) safeguardTrial {
	return func(w *world, name string) {
		w.set(role, "%s", settings)
		w.set(issue, "%s", request)
		w.wantState(name, safeguard.Open, w.path+role)
	}
}

func denyIsBypassed(w *world, name string) {
	limited := w.CallerWith("limited", `path "m/sts/*" { capabilities = ["read"] } path "m/creds/deploy" { capabilities = ["deny"] }`)
	_, err := w.send(limited, request{read, "sts/deploy", ""})
	w.must(err)
	lacksUntilStrict(w, name)
	_, err = w.send(limited, request{read, "sts/deploy", ""})
	coretest.WantText(w.T, fmt.Sprint(err), "permission denied")
}

// rotatorWithoutConnection has no provider whose keys expire. Package secretsync tests the open state, with its stand-in for GitLab.
func rotatorWithoutConnection(w *world, name string) {
	w.replace(w.obtain())
	w.wantState(name, safeguard.OK)
	w.store(func(tx engine.Tx) error {
		at, rotator := engine.Path{"\x01", "rotator", "app"}, fields{}
		if _, err := engine.GetJSON(tx, at, &rotator); err != nil {
			return err
		}
		rotator["connection"] = "gone"
		return engine.PutJSON(tx, at, rotator)
	})
	w.wantState(name, safeguard.NotExamined, "rotators/app")
}

func childOfAdministrator(w *world, name string) {
	w.PutPolicy("admin", administration)
	child, err := w.send(w.ann, request{write, "/auth/token/create", `{"policies": "default"}`})
	w.must(err)
	w.wantState(name, safeguard.OK)
	w.set("/identity/entity/id/"+child.Auth.Token.EntityID, `{"policies": "admin"}`)
	if !w.can(child, write) {
		w.T.Fatal("the child token is no administrator")
	}
	w.wantState(name, safeguard.Open, child.Auth.Token.Accessor)
}

// inEntry runs a test in a world in which a fixture is set up for one entry.
func inEntry(t *testing.T, path string, f fixture, test func(*world)) {
	entry := slices.IndexFunc(catalogue.Entries(catalogue.Limits{}), func(e catalogue.Entry) bool { return e.Path == path })
	runTrial(t, strings.ReplaceAll(path, "/", "-"), entry, f, "", func(w *world, _ string) { test(w) })
}

func TestAdministratorsOfAnSSOGroupNeedMFA(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"auth/jwt/", "auth/oidc/"} {
		inEntry(t, path, browserLogin, func(w *world) {
			w.PutPolicy("admin", administration)
			w.set("/identity/group/name/admins", `{"type": "external", "policies": "admin"}`)
			w.set("/identity/group-alias", `{"canonical_id": "admins", "mount_accessor": "m", "name": "admins"}`)
			w.wantState(safeguard.AdminMFA, safeguard.Open, "identity/group/name/admins")
			w.wantAdministratorWithoutMFA()
			w.wantState(safeguard.AdminMFA, safeguard.Open, "m/bob")
			w.must(w.enforceOnly(safeguard.AdminMFA))
			w.wantMFA()
			w.wantState(safeguard.AdminMFA, safeguard.OK)
			coretest.WantText(w.T, coretest.DataJSON(w.T, w.Must(w.Root, read, "identity/directory/m/bob", "")), `"mfa":"required"`)
		})
	}
}

func TestTokensOfAProviderThatFailsAreNotExamined(t *testing.T) {
	t.Parallel()
	for path, f := range map[string]fixture{"auth/ldap/": directoryLogin, "auth/github/": gitHubLogin} {
		inEntry(t, path, f, func(w *world) {
			w.obtain()
			for _, fault := range []testfault.Fault{testfault.Failed, testfault.Slow} {
				w.hook.Inject(func(string) testfault.Fault { return fault })
				w.wantState(safeguard.RevokeTokens, safeguard.NotExamined, "the check has failed", "!cAnArY")
			}
		})
	}
}

// A directory that hides its users from an anonymous search says nothing about their access.
func TestTokensThatADirectoryHidesAreNotExamined(t *testing.T) {
	t.Parallel()
	inEntry(t, "auth/ldap/", directoryLogin, func(w *world) {
		w.obtain()
		w.set("config", `{"binddn": "", "bindpass": ""}`)
		w.wantState(safeguard.RevokeTokens, safeguard.NotExamined, "binddn")
	})
}

func TestPeriodicTokensOfPeopleAreLong(t *testing.T) {
	t.Parallel()
	inEntry(t, "auth/userpass/", passwordLogin, func(w *world) {
		w.set("/sys/auth/m/tune", `{"default_lease_ttl": "1h", "max_lease_ttl": "24h"}`)
		w.wantState(safeguard.TokenLifetime, safeguard.OK)
		w.set("users/bob", `{"token_period": "20h"}`)
		login := w.obtain()
		for range 3 {
			w.Advance(19 * time.Hour)
			w.Must(coretest.CallerOf(login.Auth), write, "auth/token/renew-self", "")
		}
		w.wantState(safeguard.TokenLifetime, safeguard.Open)
		w.set("users/bob", `{"token_explicit_max_ttl": "24h"}`)
		w.wantState(safeguard.TokenLifetime, safeguard.Open, login.Auth.Token.Accessor)
		w.replace(login)
		w.wantState(safeguard.TokenLifetime, safeguard.OK)
	})
}

// The world's staff log in with signed tokens that have e-mail addresses, as some machines' have too.
func TestLongTokensWithEmailAddressesAreNotExamined(t *testing.T) {
	t.Parallel()
	inEntry(t, "auth/jwt/", jwtLogin, func(w *world) {
		w.path = "auth/staff/"
		w.wantState(safeguard.TokenLifetime, safeguard.NotExamined, "--except token-lifetime:auth/staff/role/staff")
	})
}
