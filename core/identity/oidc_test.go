package identity_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/identity"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

const (
	oidc        = "identity/oidc/"
	read, write = engine.VerbRead, engine.VerbWrite
)

// An issuing cluster has the key k, the role app, and the user ann, who may get tokens.
type issuing struct {
	coretest.Org
	ann core.Caller
}

func newIssuing(t *testing.T) issuing {
	t.Parallel()
	f := coretest.NewOrg(t)
	f.PutPolicy("tokens", `path "identity/oidc/token/*" { capabilities = ["read"] }`)
	f.AdminWrite("auth/userpass/users/ann", `{"token_policies": "tokens"}`)
	f.AdminWrite(oidc+"config", `{"issuer": "https://conclave.example.com"}`)
	f.AdminWrite(oidc+"key/k", `{"algorithm": "ES256", "allowed_client_ids": "*", "rotation_period": "1h", "verification_ttl": "2h"}`)
	f.AdminWrite(oidc+"role/app", `{"key": "k", "client_id": "cloud", "ttl": "2h"}`)
	return issuing{f, coretest.CallerOf(f.LoginAnn())}
}

func (f issuing) token(role string) string {
	f.T.Helper()
	return coretest.Data(f.T, f.Must(f.ann, read, oidc+"token/"+role, ""))["token"].(string)
}

func published(o *coretest.Harness) (set jose.JSONWebKeySet) {
	o.T.Helper()
	_, body := o.SendHTTP(core.Caller{}, "GET", "/v1/"+oidc+".well-known/keys", "", "")
	if err := json.Unmarshal([]byte(body), &set); err != nil || slices.ContainsFunc(set.Keys, func(k jose.JSONWebKey) bool { return !k.IsPublic() }) {
		o.T.Fatalf("the key set is damaged, or has a private key: %v", err)
	}
	return set
}

// claimsOf returns nil unless a key of the set verifies the token.
func claimsOf(token string, set jose.JSONWebKeySet) (claims map[string]any) {
	parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{jose.RS256, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA})
	if err != nil || parsed.Claims(set, &claims) != nil {
		return nil
	}
	return claims
}

func (f issuing) introspect(token, want string) {
	f.T.Helper()
	got := coretest.Data(f.T, f.Must(f.Root, write, oidc+"introspect", fmt.Sprintf(`{"token": %q}`, token)))
	if why, _ := got["error"].(string); got["active"] != (want == "") || !strings.Contains(why, want) {
		f.T.Errorf("introspection returns %v, want the error %q", got, want)
	}
}

func rejected(t *testing.T, err error, words string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), words) {
		t.Errorf("got %v, want an error with %q", err, words)
	}
}

// awaitRotation waits for the leader's job to replace a version.
func (f issuing) awaitRotation(key, id string) {
	f.T.Helper()
	testwait.Until(f.T, "the key is rotated", func() bool { return f.Field(oidc+"key/"+key, "key_id") != id })
}

// A verifier that fetched the keys before a rotation accepts later tokens, and one that fetches them later accepts earlier tokens.
func TestKeysOutlastTheirTokens(t *testing.T) {
	f := newIssuing(t)
	f.StartRevoker()
	early, cached, id := f.token("app"), published(f.Harness), f.Field(oidc+"key/k", "key_id")
	f.AdminWrite(oidc+"role/app", `{"ttl": "1m"}`)
	f.AdminWrite(oidc+"key/k", `{"verification_ttl": "1m"}`)
	f.Advance(time.Hour + time.Second)
	f.awaitRotation("k", id)
	if claimsOf(f.token("app"), cached) == nil {
		t.Error("the new key was not published before it signed")
	}
	f.Advance(58 * time.Minute)
	f.introspect(early, "")
	f.Advance(3 * time.Minute)
	f.introspect(early, "expired")
	f.Advance(2 * time.Hour)
	f.introspect(early, "no published key")

	for _, algorithm := range []string{"EdDSA", "ES384", "ES512"} {
		before := f.token("app")
		f.AdminWrite(oidc+"key/k", `{"algorithm": %q}`, algorithm)
		f.introspect(before, "")
		f.introspect(f.token("app"), "")
	}
	leaked := f.token("app")
	f.AdminWrite(oidc+"key/k/rotate", `{"verification_ttl": 0}`)
	if len(published(f.Harness).Keys) != 2 {
		t.Error("an earlier key is still published")
	}
	f.introspect(leaked, "no published key")
}

// A restore keeps the issuer and the keys, brings back no deleted key, and rotation goes on. Roles are restored.
func TestRestoreKeepsKeys(t *testing.T) {
	f := newIssuing(t)
	f.AdminWrite(oidc+"key/leaked", `{"algorithm": "ES256"}`)
	image := f.Snapshot()
	f.Must(f.Root, engine.VerbDelete, oidc+"key/leaked", "")
	f.AdminWrite(oidc+"config", `{"issuer": "https://new.example.com"}`)
	f.AdminWrite(oidc+"key/k/rotate", `{}`)
	f.AdminWrite(oidc+"key/k/rotate", `{}`)
	f.AdminWrite(oidc+"role/later", `{"key": "k", "ttl": "1h"}`)
	token, id := f.token("app"), f.Field(oidc+"key/k", "key_id")
	if _, err := f.RestoreWith(f.Root, image, core.RestoreOptions{KeepAccess: true}); err != nil {
		t.Fatal(err)
	}
	f.Must(f.Root, read, oidc+"role/later", "")
	f.Restore(image)
	f.introspect(token, "")
	f.MustFail(f.Root, read, oidc+"key/leaked", "")
	f.MustFail(f.Root, read, oidc+"role/later", "")
	f.StartRevoker()
	f.Advance(time.Hour + time.Second)
	f.awaitRotation("k", id)
}

func TestSuspendedUsers(t *testing.T) {
	f := newIssuing(t)
	token := f.token("app")
	f.Must(f.ann, write, "auth/token/revoke-self", "")
	f.introspect(token, "") // although nothing stored refers to the entity any more
	f.ann = coretest.CallerOf(f.LoginAnn())
	entity := "identity/entity/id/" + claimsOf(token, published(f.Harness))["sub"].(string)
	f.AdminWrite(entity, `{"disabled": true}`)
	f.MustFail(f.ann, read, oidc+"token/app", "")
	f.introspect(token, "disabled")
	f.AdminWrite(entity, `{"disabled": false}`)
	f.introspect(token, "")
	f.AdminWrite("sys/identity/off/userpass/ann", `{}`)
	f.MustFail(f.ann, read, oidc+"token/app", "")
	f.introspect(token, "suspended")
	if strings.Contains(f.Audit.Text(), token) {
		t.Error("the audit log has a token")
	}
}

func TestSubjectsAndTemplates(t *testing.T) {
	f := newIssuing(t)
	claims := func(role string) map[string]any {
		f.AdminWrite(oidc+"role/app", "%s", role)
		return claimsOf(f.token("app"), published(f.Harness))
	}
	id := claims(`{}`)["sub"].(string)
	if got := claims(`{"subject": "role"}`)["sub"]; got != "role:app" {
		t.Errorf("the subject is %v", got)
	}
	f.AdminWrite(oidc+"role/app", `{"subject": "entity_name"}`)
	_, err := f.Send(f.ann, read, oidc+"token/app", "")
	rejected(t, err, "create an entity")
	const hostile = `x", "admin": true, "y": "`
	f.AdminWrite("identity/entity/id/"+id, `{"name": "connection:prod", "metadata": {"team": %q, "claim": "SUB"}}`, hostile)
	got := claims(`{"template": "{\"team\": {{identity.entity.metadata.team}}, \"a\": {\"b\": {{ identity.entity.groups.names }}}}"}`)
	if got["sub"] != "role:app:entity:connection:prod" || got["team"] != hostile || got["admin"] != nil || fmt.Sprint(got["a"]) != "map[b:[]]" {
		t.Errorf("the claims are %v", got)
	}
	f.AdminWrite(oidc+"role/app", `{"template": "{ {{identity.entity.metadata.claim}}: \"connection:prod\"}"}`)
	_, err = f.Send(f.ann, read, oidc+"token/app", "")
	rejected(t, err, "must not set")
	for body, words := range map[string]string{
		`{"template": "{\"sub\": \"connection:prod\"}"}`:                  "must not set",
		`{"template": "{\"ſub\": \"connection:prod\"}"}`:                  "must not set",
		`{"template": "{\"a\": \"{{identity.entity.name}}\"}"}`:           "unquoted",
		`{"template": "{\"a\": {{identity.entity.nmae}}}"}`:               "unknown parameter",
		`{"template": "{\"a\": {{time.now.plus.soon}}}"}`:                 "unknown parameter",
		`{"template": "", "subject": "connection:prod"}`:                  "subject must be",
		`{"template": "", "key": "absent"}`:                               "key write absent",
		`{"template": "", "ttl": "3h"}`:                                   "verification_ttl",
		`{"template": "{\"a\": \"` + strings.Repeat("a", 1<<14) + `\"}"}`: "16 KiB",
	} {
		_, err := f.Send(f.Root, write, oidc+"role/app", body)
		rejected(t, err, words)
	}
}

// signing is an engine whose read-only route returns a token of the cluster.
type signing struct{}

func (signing) Type() string    { return "signing" }
func (signing) Summary() string { return "for tests" }

func (signing) Routes(map[string]string) ([]engine.Route, error) {
	type subject struct {
		Text string `json:"subject"`
	}
	return []engine.Route{engine.NewRoute(engine.Route{Verb: write, Path: "token", Summary: "Sign"}, func(c *engine.Call, q *subject) (*subject, error) {
		sign, err := c.Tx.(connection.TokenIssuer).ClusterToken(cmp.Or(q.Text, "connection:prod"), "cloud")
		if err != nil {
			return nil, err
		}
		token, err := sign()
		return &subject{token}, err
	})}, nil
}

func TestClusterTokens(t *testing.T) {
	t.Parallel()
	o := coretest.NewWith(t, map[string]engine.Backend{"identity": identity.Backend{}, "signing": signing{}})
	_, err := o.Send(o.Root, write, oidc+"config", `{"issuer": "https://conclave.example.com"}`)
	rejected(t, err, "upgrade all nodes")
	o.RaiseLevel()
	o.Must(o.Root, write, "sys/mounts/signing", `{"type": "signing"}`)
	for _, step := range [][3]string{
		{"conclave token identity config write", "config", `{"issuer": "https://conclave.example.com"}`},
		{"conclave token identity key write default", "key/default", `{"algorithm": "ES256"}`},
		{"does not allow the audience cloud", "key/default", `{"allowed_client_ids": "cloud"}`},
	} {
		_, err := o.Send(o.Root, write, "signing/token", `{}`)
		rejected(t, err, step[0])
		o.Must(o.Root, write, oidc+step[1], step[2])
	}
	claims := claimsOf(coretest.Data(t, o.Must(o.Root, write, "signing/token", `{}`))["subject"].(string), published(o))
	if claims["sub"] != "connection:prod" || claims["iss"] != "https://conclave.example.com/v1/identity/oidc" || claims["exp"] != claims["iat"].(float64)+600 {
		t.Errorf("the claims are %v", claims)
	}
	o.MustFail(o.Root, write, "signing/token", `{"subject": "role:app"}`)
	o.MustFail(o.Root, write, "signing/token", `{"subject": "5ff3f1b0-0000-4000-8000-000000000000"}`)
}
