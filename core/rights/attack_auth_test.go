package rights_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/internal/ledgertest"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

func newWhole(t *testing.T, log func(*seal.Barrier) (core.Recorder, error)) *coretest.Full {
	t.Helper()
	o := &coretest.Harness{T: t, Ledger: &coretest.Ledger{Ledger: ledgertest.New(t)}, Audit: &coretest.AuditLog{}}
	if log == nil {
		log = func(*seal.Barrier) (core.Recorder, error) { return o.Audit, nil }
	}
	catalog := catalogue.Builtin(catalogue.Limits{})
	gate := core.NewGate(rand.Reader, catalog, log)
	f, err := core.Found(rand.Reader, time.Unix(1_767_225_600, 0), "n1", catalog, 1, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	if r, err := o.Ledger.Propose(t.Context(), f.Batch); err != nil || r.Code != fsm.Applied {
		t.Fatalf("founding: %+v %v", r, err)
	}
	o.Gate = gate
	o.Pipeline = core.NewPipeline(core.Options{Gate: gate, Ledger: o.Ledger, Clock: &ledgertest.Clock{}, Rand: rand.Reader,
		Writable: func() error { return nil }})
	o.Root = core.Caller{Token: f.RootToken}
	if _, err := gate.Submit(f.Config, f.Shares[0], netip.Addr{}); err != nil {
		t.Fatal(err)
	}
	w := &coretest.Full{Harness: o, Founding: f, Catalog: catalog}
	populate(w)
	return w
}

func populate(w *coretest.Full) {
	w.T.Helper()
	for _, kind := range []string{"userpass", "approle", "jwt"} {
		w.Must(w.Root, write, "sys/auth/"+kind, `{"type": "`+kind+`"}`)
	}
	w.Must(w.Root, write, "auth/userpass/users/ann", `{"password": "cAnArY-password", "token_policies": "team"}`)
	w.Must(w.Root, write, "auth/approle/role/ci", `{"token_policies": "team", "secret_id_num_uses": 3}`)
	w.RoleID = coretest.Data(w.T, w.Must(w.Root, read, "auth/approle/role/ci/role-id", ""))["role_id"].(string)
	w.SecretID = coretest.Data(w.T, w.Must(w.Root, write, "auth/approle/role/ci/secret-id", ""))["secret_id"].(string)
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		w.T.Fatal(err)
	}
	der, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		w.T.Fatal(err)
	}
	w.JWTKey = private
	w.ConfigureJWT(string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})))
	w.Must(w.Root, write, "auth/jwt/role/dev", `{"user_claim": "sub", "bound_audiences": "us", "token_policies": "team", "claim_mappings": {"team": "team"}}`)
}

func devToken(w *coretest.Full) string {
	return w.SignJWT(map[string]any{"sub": "dev-1", "aud": "us", "team": "red", "iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix()})
}

// allLogins returns one login for each auth method.
func allLogins(w *coretest.Full) map[string][2]string {
	return map[string][2]string{
		"userpass": {"auth/userpass/login/ann", `{"password": "cAnArY-password"}`},
		"approle":  {"auth/approle/login", fmt.Sprintf(`{"role_id": %q, "secret_id": %q}`, w.RoleID, w.SecretID)},
		"jwt":      {"auth/jwt/login", fmt.Sprintf(`{"role": "dev", "jwt": %q}`, devToken(w))},
	}
}

// A login commits only if everything that it depends on is unchanged. Otherwise it fails, or reflects the new state.
func TestAttackLoginRaces(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	type change struct {
		method, what string
		do           func(w *coretest.Full)
		// after checks the result against the new state; nil: the login must fail.
		after func(a *core.Auth) bool
	}
	request := func(verb engine.Verb, path, body string) func(*coretest.Full) {
		return func(w *coretest.Full) { w.Must(w.Root, verb, path, body) }
	}
	has := func(policy string) func(a *core.Auth) bool {
		return func(a *core.Auth) bool { return fmt.Sprint(a.Token.Policies) == "[default "+policy+"]" }
	}
	for _, c := range []change{
		{"userpass", "the mount goes", request(engine.VerbDelete, "sys/auth/userpass", ""), nil},
		{"userpass", "the mount moves", request(write, "sys/remount", `{"from": "auth/userpass", "to": "auth/people"}`), nil},
		{"userpass", "the user goes", request(engine.VerbDelete, "auth/userpass/users/ann", ""), nil},
		{"userpass", "the password changes", request(write, "auth/userpass/users/ann/password", `{"password": "other"}`), nil},
		{"userpass", "the policies change", request(write, "auth/userpass/users/ann/policies", `{"policies": "less"}`), has("less")},
		{"userpass", "addresses are bound", request(write, "auth/userpass/users/ann", `{"token_bound_cidrs": "10.0.0.0/8"}`), nil},
		{"userpass", "the name is locked", func(w *coretest.Full) {
			for range 5 {
				w.MustFail(core.Caller{}, write, "auth/userpass/login/ANN", `{"password": "guess"}`)
			}
		}, nil},
		{"approle", "the mount goes", request(engine.VerbDelete, "sys/auth/approle", ""), nil},
		{"approle", "the role goes", request(engine.VerbDelete, "auth/approle/role/ci", ""), nil},
		{"approle", "the role id changes", request(write, "auth/approle/role/ci/role-id", `{"role_id": "other"}`), nil},
		{"approle", "the secret id goes", func(w *coretest.Full) {
			w.Must(w.Root, write, "auth/approle/role/ci/secret-id/destroy", `{"secret_id": "`+w.SecretID+`"}`)
		}, nil},
		{"approle", "the secret id is used up", func(w *coretest.Full) {
			for range 3 {
				w.Must(core.Caller{}, write, "auth/approle/login", allLogins(w)["approle"][1])
			}
		}, nil},
		{"approle", "the policies change", request(write, "auth/approle/role/ci/policies", `{"policies": "less"}`), has("less")},
		{"approle", "addresses are bound", request(write, "auth/approle/role/ci/secret-id-bound-cidrs", `{"secret_id_bound_cidrs": "10.0.0.0/8"}`), nil},
		{"jwt", "the mount goes", request(engine.VerbDelete, "sys/auth/jwt", ""), nil},
		{"jwt", "the role goes", request(engine.VerbDelete, "auth/jwt/role/dev", ""), nil},
		{"jwt", "the key changes", func(w *coretest.Full) {
			public, _, err := ed25519.GenerateKey(rand.Reader)
			if err != nil {
				t.Fatal(err)
			}
			der, err := x509.MarshalPKIXPublicKey(public)
			if err != nil {
				t.Fatal(err)
			}
			w.ConfigureJWT(string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})))
		}, nil},
		{"jwt", "the subject is bound", request(write, "auth/jwt/role/dev", `{"bound_subject": "somebody"}`), nil},
		{"jwt", "the policies change", request(write, "auth/jwt/role/dev", `{"token_policies": "less"}`), has("less")},
	} {
		for _, kind := range []string{"default", "batch"} { // a batch token commits only what else the login stages
			t.Run(c.method+": "+c.what+", "+kind, func(t *testing.T) {
				w := newWhole(t, nil)
				w.Must(w.Root, write, "sys/auth/"+c.method+"/tune", `{"token_type": "`+strings.Replace(kind, "default", "default-service", 1)+`"}`)
				login := allLogins(w)[c.method]
				raced := false
				stale, err := w.State().View()
				if err != nil {
					t.Fatal(err)
				}
				if kind == "batch" { // there may be no commit to race with, so make the node lag instead
					c.do(w)
					w.State().Stale(stale)
					raced = true
				} else {
					if err := stale.Close(); err != nil {
						t.Fatal(err)
					}
					w.Ledger.BeforePropose = func() { raced = true; c.do(w) }
				}
				r, err := w.Send(core.Caller{}, write, login[0], login[1])
				switch {
				case !raced:
					t.Fatal("nothing was ordered")
				case err == nil && c.after == nil:
					t.Errorf("the login gives %v", r.Auth.Token.Policies)
				case err == nil && !c.after(r.Auth):
					t.Errorf("the login gives %v", r.Auth.Token.Policies)
				case err != nil && c.after != nil:
					t.Errorf("the login ends with %v", err)
				}
			})
		}
	}
}

// A limited-use secret id works exactly that many times, even with concurrent callers and stale views.
func TestAttackSecretIDs(t *testing.T) {
	t.Parallel()
	w := newWhole(t, nil)
	var (
		wait sync.WaitGroup
		mu   sync.Mutex
		in   int
	)
	for range 12 {
		stale, err := w.State().View()
		if err != nil {
			t.Fatal(err)
		}
		w.State().Stale(stale)
		wait.Go(func() {
			login := allLogins(w)["approle"]
			if _, err := w.Send(core.Caller{}, write, login[0], login[1]); err == nil {
				mu.Lock()
				in++
				mu.Unlock()
			}
		})
	}
	wait.Wait()
	if in != 3 {
		t.Errorf("%d logins with 3 uses", in)
	}
}

// Narrowing a role narrows what its secret ids grant.
func TestAttackWideSecretIDs(t *testing.T) {
	t.Parallel()
	w := newWhole(t, nil)
	made := coretest.Data(t, w.Must(w.Root, write, "auth/approle/role/ci/secret-id", `{"token_bound_cidrs": "10.0.0.0/8"}`))
	w.Must(w.Root, write, "auth/approle/role/ci/token-bound-cidrs", `{"token_bound_cidrs": "10.1.0.0/16,192.0.2.0/24"}`)
	inside := core.Caller{Address: netip.MustParseAddr("10.1.2.3")}
	body := fmt.Sprintf(`{"role_id": %q, "secret_id": %q}`, w.RoleID, made["secret_id"])
	a := w.Must(inside, write, "auth/approle/login", body).Auth
	if got := fmt.Sprint(a.Token.BoundCidrs); got != "[10.1.0.0/16]" {
		t.Errorf("the token can be used from %s", got)
	}
	for _, address := range []string{"10.2.0.1", "192.0.2.1", "::ffff:10.2.0.1"} {
		w.MustFail(core.Caller{Address: netip.MustParseAddr(address)}, write, "auth/approle/login", body)
	}
	w.Must(w.Root, write, "auth/approle/role/ci/token-bound-cidrs", `{"token_bound_cidrs": "192.0.2.0/24"}`)
	w.MustFail(inside, write, "auth/approle/login", body)
}

// A lockout applies to every spelling of a name, and to no other name or mount.
func TestAttackLockout(t *testing.T) {
	t.Parallel()
	w := newWhole(t, nil)
	w.Must(w.Root, write, "auth/userpass/users/bob", `{"password": "b"}`)
	w.Must(w.Root, write, "sys/auth/second", `{"type": "userpass"}`)
	w.Must(w.Root, write, "auth/second/users/ann", `{"password": "second"}`)
	for _, name := range []string{"ann", "ANN", "aNn", "Ann", "anN", "AnN"} {
		w.MustFail(core.Caller{}, write, "auth/userpass/login/"+name, `{"password": "guess"}`)
	}
	for _, name := range []string{"ann", "ANN"} {
		_, err := w.Send(core.Caller{}, write, "auth/userpass/login/"+name, `{"password": "cAnArY-password"}`)
		coretest.WantReason(t, err, conclavev1.Reason_REASON_DENIED)
	}
	w.Must(core.Caller{}, write, "auth/userpass/login/bob", `{"password": "b"}`)
	w.Must(core.Caller{}, write, "auth/second/login/ann", `{"password": "second"}`)
	for range 16 {
		w.State().Advance(time.Minute)
	}
	w.Must(core.Caller{}, write, "auth/userpass/login/ann", `{"password": "cAnArY-password"}`)
}

// A caller without permissions learns nothing: every denied path responds the same, whether or not it exists and whatever is
// wrong with the request. Any token may call a route that consists of parts, so its errors may say more, but not what exists.
func TestAttackWhatIsThere(t *testing.T) {
	t.Parallel()
	if testenv.Short(t) {
		t.Skip("a long sweep of requests, one at a time")
	}
	w := newWhole(t, nil)
	w.Must(w.Root, write, "secret/data/there", `{"data": {"k": "v"}}`)
	w.Must(w.Root, write, "sys/mounts/old", `{"type": "kv"}`)
	w.Must(w.Root, write, "old/there", `{"k": "v"}`)
	w.Must(w.Root, write, "auth/token/roles/there", `{}`)
	w.Must(w.Root, write, "sys/projects/there", `{"environments": ["there"]}`)
	w.Must(w.Root, write, "secret/data/there/there/K", `{"data": {"value": "v"}}`)
	w.PutPolicy("there", `path "a" { capabilities = ["read"] }`)
	w.PutPolicy("nothing", `path "nowhere" { capabilities = ["read"] }`)
	nothing, _ := w.CreateToken(`{"policies": "nothing", "no_default_policy": true}`)
	bodies := []string{"", `{}`,
		`{"data": 1, "options": [], "ttl": "x", "versions": "x", "policies": {}, "type": 1, "token_num_uses": "x", "meta": 7, "cas": -1, "num_uses": "x"}`,
		`{"role_id": "x", "policy": "path", "password": "p", "user_claim": "sub", "token": "x", "paths": "x", "bound_audiences": "x"}`}
	ofParts := regexp.MustCompile(`^sys/(environments|variables|change-requests|references|revert-fields)/`)
	tried := 0
	for _, m := range catalogue.Entries(catalogue.Limits{}) {
		routes, err := m.Backend.Routes(m.Options)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range routes {
			if r.Open {
				continue
			}
			for _, name := range []string{"there", "ann", "ci", "dev", "nosuch", "a..b", "-", strings.Repeat("x", 300)} {
				var segments []string
				for s := range strings.SplitSeq(r.Path, "/") {
					if strings.HasPrefix(s, "{") {
						s = name
					}
					segments = append(segments, s)
				}
				path := m.Path + strings.Join(segments, "/")
				for _, body := range bodies {
					for _, wrap := range []time.Duration{0, time.Hour} {
						q := core.Request{Verb: r.Verb, Path: path, WrapTTL: wrap, Raw: []byte(body)}
						if body != "" {
							if err := json.Unmarshal([]byte(body), &q.Input.Body); err != nil {
								t.Fatal(err)
							}
						}
						for who, c := range map[conclavev1.Reason]core.Caller{conclavev1.Reason_REASON_DENIED: nothing,
							conclavev1.Reason_REASON_UNAUTHENTICATED: {}} {
							if r.Anonymous && c.Token.Len() == 0 {
								continue
							}
							_, err := w.Pipeline.Serve(t.Context(), c, q)
							var e *core.Error
							if r.Filtered && ofParts.MatchString(path) && c.Token.Len() > 0 {
								absent := q
								absent.Path = strings.ReplaceAll(path, "there", "nosuch")
								if _, same := w.Pipeline.Serve(t.Context(), c, absent); err == nil || same == nil ||
									name == "there" && err.Error() != strings.ReplaceAll(same.Error(), "nosuch", name) {
									t.Errorf("%v %.80s %s: %v, but for what does not exist: %v", r.Verb, path, body, err, same)
								}
							} else if !errors.As(err, &e) || e.Reason != who || e.RetryAfter != 0 || e.CurrentVersion != 0 ||
								e.Message != "permission denied" && e.Message != "no token was sent" {
								t.Errorf("%v %.80s %s: %v", r.Verb, path, body, err)
							}
							tried++
						}
					}
				}
			}
		}
	}
	if tried < 10_000 {
		t.Errorf("only %d requests were tried", tried)
	}
}

// canary is in every value that the requests below send.
const canary = "cAnArY"

// The audit log shows who requested what, and never a value, for any request, caller and outcome.
func TestAttackCanariesInTheLog(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.log")
	var log *audit.Log
	w := newWhole(t, func(b *seal.Barrier) (_ core.Recorder, err error) {
		hash, err := core.AuditHasher(b)
		if err != nil {
			return nil, err
		}
		log, err = audit.Open(audit.Options{Path: path, Node: "n1", Cluster: "c1", Hash: hash})
		return log, err
	})
	secrets := map[string]bool{canary: true, w.SecretID: true, string(w.Root.Token.Expose()): true, devToken(w): true}
	keep := func(r *core.Reply) {
		if r == nil {
			return
		}
		if r.Auth != nil && r.Auth.Text != nil {
			secrets[string(r.Auth.Text)] = true
			if a := r.Auth.Token.Accessor; a != "" {
				secrets[a] = true
			}
		}
		if r.Wrap != nil {
			secrets[string(r.Wrap.Token.Expose())], secrets[r.Wrap.Accessor] = true, true
		}
		if raw, ok := r.Data.(json.RawMessage); ok {
			var d map[string]any
			if json.Unmarshal(raw, &d) == nil {
				for _, name := range []string{"secret_id", "secret_id_accessor", "role_id", "id", "accessor"} {
					if s, ok := d[name].(string); ok && len(s) > 15 {
						secrets[s] = true
					}
				}
			}
		}
	}
	w.Must(w.Root, write, "sys/mounts/old", `{"type": "kv"}`)
	made := w.Must(w.Root, write, "auth/token/create", `{"policies": "default"}`).Auth
	powerless := coretest.CallerOf(made)
	keep(&core.Reply{Auth: made})
	batch := w.Must(w.Root, write, "auth/token/create-orphan", `{"policies": "default", "type": "batch"}`).Auth
	keep(&core.Reply{Auth: batch})
	v := `"` + canary + `-%d"`
	deep := strings.Repeat(`{"x":`, 30) + `"` + canary + `"` + strings.Repeat(`}`, 30)
	value := 0
	fresh := func(body string) string { // each value is distinct
		for strings.Contains(body, "VALUE") {
			value++
			body = strings.Replace(body, "VALUE", fmt.Sprintf(v, value), 1)
		}
		return body
	}
	token := fmt.Sprintf("%q", made.Text)
	requests := []struct {
		verb       engine.Verb
		path, body string
	}{
		{write, "secret/data/name", `{"data": {"k": VALUE, "list": [VALUE, {"x": VALUE}], "deep": ` + deep + `}, "options": {"cas": 0}}`},
		{write, "secret/data/name", `{"data": {"k": VALUE}, "options": {"cas": 0}}`}, {write, "secret/data/name",
			`{"data": VALUE}`}, {write, "secret/data/name", `{"other": VALUE}`},
		{engine.VerbPatch, "secret/data/name", `{"data": {"k": VALUE}}`}, {read, "secret/data/name", ""}, {read,
			"secret/metadata/name", ""}, {read, "secret/subkeys/name", ""},
		{write, "secret/metadata/name", `{"custom_metadata": {"m": VALUE}}`}, {engine.VerbPatch, "secret/metadata/name", `{"custom_metadata": {"m": VALUE}}`},
		{write, "secret/delete/name", `{"versions": VALUE}`}, {write, "old/name", `{"k": VALUE, "ttl": VALUE}`}, {read, "old/name", ""}, {enumerate, "old", ""},
		{write, "cubbyhole/name", `{"k": VALUE}`}, {read, "cubbyhole/name", ""}, {write, "sys/wrapping/wrap", `{"k": VALUE}`},
		{write, "auth/userpass/users/bob", `{"password": VALUE, "token_ttl": VALUE}`}, {write, "auth/userpass/users/bob", `{"password": VALUE}`},
		{write, "auth/userpass/users/bob/password", `{"password": VALUE}`}, {write, "auth/userpass/login/bob",
			`{"password": VALUE}`}, {write, "auth/userpass/login/nosuch", `{"password": VALUE}`},
		{write, "auth/approle/role/ci/custom-secret-id", `{"secret_id": VALUE, "metadata": {"m": VALUE}}`}, {write,
			"auth/approle/role/ci/secret-id", `{"metadata": {"m": VALUE}}`},
		{write, "auth/approle/role/ci/role-id", `{"role_id": VALUE}`}, {read, "auth/approle/role/ci/role-id", ""}, {write,
			"auth/approle/login", `{"role_id": VALUE, "secret_id": VALUE}`},
		{write, "auth/approle/role/ci/secret-id/lookup", `{"secret_id": VALUE}`}, {write, "auth/approle/role/ci/secret-id-accessor/lookup",
			`{"secret_id_accessor": VALUE}`},
		{write, "auth/jwt/login", `{"role": "dev", "jwt": VALUE}`}, {write, "auth/jwt/login", `{"role": "dev", "jwt": "` + devToken(w) + `"}`},
		{write, "auth/jwt/config", `{"jwt_validation_pubkeys": VALUE}`},
		{write, "auth/jwt/role/other", `{"user_claim": VALUE, "bound_claims": {"c": VALUE}, "token_ttl": VALUE}`},
		{write, "auth/token/create", `{"policies": "default", "meta": {"m": VALUE}}`}, {write, "auth/token/create",
			`{"id": VALUE}`}, {write, "auth/token/create", `{"ttl": VALUE, "policies": VALUE}`},
		{write, "auth/token/lookup", `{"token": ` + token + `}`}, {write, "auth/token/lookup", `{"token": VALUE}`}, {write,
			"auth/token/renew", `{"token": ` + token + `}`},
		{write, "auth/token/lookup-accessor", `{"accessor": "` + made.Token.Accessor + `"}`}, {read, "auth/token/lookup-self",
			""}, {enumerate, "auth/token/accessors", ""},
		{write, "sys/capabilities", `{"token": ` + token + `, "paths": "secret/data/name"}`}, {write, "sys/policies/explain",
			`{"token": ` + token + `, "capability": "read", "path": "secret/data/name"}`},
		{write, "sys/policies/explain",
			`{"policies": "default", "capability": "read", "path": "secret/data/name", "parameters": {"p": VALUE}, "reason": VALUE}`},
		{write, "sys/leases/renew", `{"lease_id": VALUE}`}, {write, "sys/wrapping/unwrap", `{"token": VALUE}`}, {write,
			"sys/wrapping/lookup", `{"token": VALUE}`},
		{write, "sys/mounts/x", `{"type": "kv", "options": {"version": VALUE}}`}, {write, "sys/auth/userpass/tune",
			`{"token_type": VALUE}`}, {write, "nosuch/x", `{"k": VALUE}`},
		{write, "auth/token/revoke", `{"token": VALUE}`},
	}
	for _, r := range requests {
		for _, c := range []core.Caller{w.Root, powerless, coretest.CallerOf(batch), {}, {Token: redact.New([]byte(canary + "-token"))}} {
			for _, wrap := range []time.Duration{0, time.Hour} {
				body := fresh(r.body)
				q := core.Request{Verb: r.verb, Path: r.path, Raw: []byte(body), WrapTTL: wrap,
					Input: engine.Input{Query: url.Values{"extra": {canary + "-query"}}}}
				if body != "" {
					if err := json.Unmarshal([]byte(body), &q.Input.Body); err != nil {
						t.Fatal(r, err)
					}
				}
				reply, err := w.Pipeline.Serve(t.Context(), c, q)
				if err != nil && strings.Contains(err.Error(), canary) {
					t.Errorf("%s: the error shows a value: %v", r.path, err)
				}
				keep(reply)
				if reply != nil && reply.Wrap != nil {
					opened, err := w.Send(core.Caller{Token: reply.Wrap.Token}, write, "sys/wrapping/unwrap", "")
					if err != nil {
						t.Fatal(err)
					}
					keep(opened)
				}
			}
		}
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if len(secrets) < 50 {
		t.Fatalf("only %d secrets were seen", len(secrets))
	}
	for line := range strings.Lines(string(text)) {
		var record map[string]any
		if err := json.Unmarshal([]byte(line), &record); err != nil {
			t.Fatalf("a line is no record: %v", err)
		}
		for secret := range secrets {
			for _, spelled := range []string{secret, base64.StdEncoding.EncodeToString([]byte(secret)), base64.RawURLEncoding.EncodeToString([]byte(secret))} {
				if i := strings.Index(line, spelled); i >= 0 {
					t.Errorf("%v %v shows a secret: …%s…", record["operation"], record["path"], line[max(0, i-60):min(len(line), i+40)])
				}
			}
		}
	}
	for _, name := range []string{`"path":"secret/data/name"`, `"custom_metadata"`, `"password"`, `"role_id"`, `"jwt"`} {
		if !strings.Contains(string(text), name) {
			t.Errorf("the log does not name %s", name)
		}
	}
}

// Caller-controlled text stays in its own field of one record, on one line.
func TestAttackForgedRecords(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.log")
	var log *audit.Log
	w := newWhole(t, func(b *seal.Barrier) (_ core.Recorder, err error) {
		hash, err := core.AuditHasher(b)
		if err != nil {
			return nil, err
		}
		log, err = audit.Open(audit.Options{Path: path, Node: "n1", Cluster: "c1", Hash: hash})
		return log, err
	})
	w.Must(w.Root, write, "auth/jwt/role/dev", `{"user_claim": "sub", "bound_audiences": "us"}`)
	before, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	evil := "x\"}\n{\"seq\":1,\"type\":\"access\",\"path\":\"forged\"}\r\n\u2028\u202e\x1b[2J"
	c := core.Caller{Token: w.Root.Token, Reason: evil}
	requests := 0
	for _, path := range []string{"secret/data/" + evil, evil, "secret/data/x"} {
		for _, caller := range []core.Caller{c, w.Root, {}} {
			for _, verb := range []engine.Verb{read, write, enumerate, engine.VerbDelete} {
				_, _ = w.Pipeline.Serve(t.Context(), caller,
					core.Request{Verb: verb, Path: path, Input: engine.Input{Body: engine.Object{evil: json.RawMessage(`{}`)}},
						Raw: []byte("{" + fmt.Sprintf("%q", "k") + ":1}")})
				requests++
			}
		}
	}
	said, err := json.Marshal(map[string]string{"role": "dev", "jwt": w.SignJWT(map[string]any{"sub": evil, "aud": "us", "iat": time.Now().Unix()})})
	if err != nil {
		t.Fatal(err)
	}
	in := w.Must(core.Caller{}, write, "auth/jwt/login", string(said)).Auth
	w.Must(coretest.CallerOf(in), read, "auth/token/lookup-self", "")
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	after, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	records := 0
	for line := range strings.Lines(string(after[len(before):])) {
		var r struct {
			Path string `json:"path"`
			Seq  uint64 `json:"seq"`
		}
		if err := json.Unmarshal([]byte(line), &r); err != nil || r.Path == "forged" {
			t.Errorf("a line is no record, or forged: %q", line)
		}
		if strings.ContainsAny(strings.TrimSuffix(line, "\n"), "\r\x1b\u2028\u202e") {
			t.Errorf("a line has what moves a cursor: %q", line)
		}
		records++
	}
	if records < requests {
		t.Errorf("%d requests have %d records", requests, records)
	}
}

// A node that read the seal configuration before a rotation can be unsealed after it, so permission to rotate and seal cannot
// lock a node permanently.
func TestAttackRotationAndSeal(t *testing.T) {
	t.Parallel()
	var log *audit.Log
	w := newWhole(t, func(b *seal.Barrier) (_ core.Recorder, err error) {
		hash, err := core.AuditHasher(b)
		if err != nil {
			return nil, err
		}
		log, err = audit.Open(audit.Options{Path: filepath.Join(t.TempDir(), "audit.log"), Node: "n1", Cluster: "c1", Hash: hash})
		return log, err
	})
	t.Cleanup(func() {
		if err := log.Close(); err != nil {
			t.Error(err)
		}
	})
	w.Must(w.Root, write, "sys/rotate", "")
	w.Must(w.Root, write, "secret/data/x", `{"data": {"k": "v"}}`)
	if err := (&duties.Anchors{Cluster: w.Pipeline, Node: "n1", Head: func() (audit.Head, bool) { return log.Head(), true }, Now: time.Now}).Note(
		t.Context()); err != nil {
		t.Fatal(err)
	}
	var found audit.Head
	gate := core.NewGate(rand.Reader, w.Catalog, func(b *seal.Barrier) (_ core.Recorder, err error) {
		view, err := w.Ledger.View()
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, view.Close()) }()
		found, err = core.LastAnchor(view, b, "n1")
		return w.Audit, err
	})
	if _, err := gate.Submit(w.Founding.Config, w.Founding.Shares[0], netip.Addr{}); err != nil || gate.Sealed() { // the configuration as it was
		t.Fatalf("the node stays sealed: %v", err)
	}
	if found == (audit.Head{}) {
		t.Error("the anchor was not found")
	}
}

// A batch token is issued on the current state, although it needs no commit, whatever staleness the caller accepts and however
// far the node lags.
func TestAttackStaleBatchLogin(t *testing.T) {
	t.Parallel()
	w := newWhole(t, nil)
	w.Must(w.Root, write, "sys/auth/approle/tune", `{"token_type": "batch"}`)
	w.Must(w.Root, write, "auth/approle/role/ci/secret-id-num-uses", `{"secret_id_num_uses": 0}`)
	id := coretest.Data(t, w.Must(w.Root, write, "auth/approle/role/ci/secret-id", ""))["secret_id"]
	login := core.Request{Verb: write, Path: "auth/approle/login", Read: &conclavev1.ReadOptions{Consistency: conclavev1.Consistency_CONSISTENCY_LOCAL}}
	body, err := json.Marshal(map[string]any{"role_id": w.RoleID, "secret_id": id})
	if err != nil {
		t.Fatal(err)
	}
	if login.Input.Body, err = engine.ParseBody(body); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Pipeline.Serve(t.Context(), core.Caller{}, login); err != nil {
		t.Fatal(err)
	}
	old := func() *fsm.View {
		view, err := w.Ledger.View()
		if err != nil {
			t.Fatal(err)
		}
		return view
	}
	views := []*fsm.View{old(), old()}
	w.Must(w.Root, write, "auth/approle/role/ci/secret-id/destroy", fmt.Sprintf(`{"secret_id": %q}`, id))
	gate := core.NewGate(rand.Reader, w.Catalog, func(*seal.Barrier) (core.Recorder, error) { return w.Audit, nil })
	if _, err := gate.Submit(w.Founding.Config, w.Founding.Shares[0], netip.Addr{}); err != nil {
		t.Fatal(err)
	}
	// This one has seen no mount yet, so it treats the login as a read.
	cold := core.NewPipeline(core.Options{Gate: gate, Ledger: w.Ledger, Clock: &ledgertest.Clock{}, Rand: rand.Reader, Writable: func() error { return nil }})
	for i, p := range []*core.Pipeline{w.Pipeline, cold} {
		w.State().Stale(views[i])
		if r, err := p.Serve(t.Context(), core.Caller{}, login); err == nil {
			t.Errorf("a secret id that was destroyed gives a token that lives: %v", w.TokenValid(coretest.CallerOf(r.Auth)))
		}
	}
}

// Names that are case-folded are folded for rules too, in any script.
func TestAttackSpellings(t *testing.T) {
	t.Parallel()
	w := newWhole(t, nil)
	w.Must(w.Root, write, "auth/token/roles/kim", `{"allowed_policies": "web"}`)
	w.Must(w.Root, write, "auth/userpass/users/kin", `{"password": "x"}`)
	w.PutPolicy("kpi", `path "a" { capabilities = ["read"] }`)
	w.PutPolicy("wide", `path "auth/*" { capabilities = ["create", "read", "update", "delete", "sudo"] }
path "sys/*" { capabilities = ["create", "read", "update", "delete", "sudo"] }
path "auth/token/create/kim" { capabilities = ["deny"] }
path "auth/userpass/users/kin" { capabilities = ["deny"] }
path "sys/policies/acl/kpi" { capabilities = ["deny"] }
path "sys/auth/userpass/tune" { capabilities = ["deny"] }
path "sys/rotate/keyring" { capabilities = ["deny"] }`)
	wide, _ := w.CreateToken(`{"policies": "wide"}`)
	body := `{"policy": "path \"b\" { capabilities = [\"read\"] }", "password": "y"}`
	for _, path := range []string{"auth/token/create/kim", "auth/token/create/\u212Aim", "auth/token/create/K\u0130M",
		"auth/token/create/kim/", "auth/userpass/users/KIN",
		"auth/userpass/users/\u212A\u0130n", "auth/userpass/users/kin/", "sys/policies/acl/\u212AP\u0130", "sys/policy/\u212Api", "sys/policies/acl/kpi/",
		"sys/mounts/auth/userpass/tune", "sys/rotate"} {
		_, err := w.Send(wide, write, path, body)
		coretest.WantReason(t, err, conclavev1.Reason_REASON_DENIED)
	}
	w.Must(wide, write, "auth/userpass/users/other", body)
}

// A token that is revoked while creating a child creates none.
func TestAttackMakingTokensTooLate(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.PutPolicy("maker", `path "auth/token/*" { capabilities = ["update", "read"] }`)
	for _, body := range []string{`{}`, `{"type": "batch"}`} {
		for _, path := range []string{"create", "create-orphan"} {
			c, a := o.CreateToken(`{"policies": "maker"}`)
			stale, err := o.State().View()
			if err != nil {
				t.Fatal(err)
			}
			o.Must(o.Root, write, "auth/token/revoke-accessor", `{"accessor": "`+a.Token.Accessor+`"}`)
			o.State().Stale(stale)
			if r, err := o.Send(c, write, "auth/token/"+path, body); err == nil {
				t.Errorf("%s %s makes a token that lives: %v", path, body, o.TokenValid(coretest.CallerOf(r.Auth)))
			}
		}
	}
}
