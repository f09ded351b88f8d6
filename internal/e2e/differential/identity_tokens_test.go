package differential

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

const oidc = "identity/oidc/"

// bare returns the status and the body of a response that has no envelope.
func (s server) bare(method, path string, body object) (status int, out object) {
	s.t.Helper()
	encoded, err := json.Marshal(body)
	if err != nil {
		s.t.Fatal(err)
	}
	request, err := http.NewRequestWithContext(s.t.Context(), method, s.address+"/v1/"+path, bytes.NewReader(encoded))
	if err != nil {
		s.t.Fatal(err)
	}
	request.Header.Set("X-Vault-Token", s.token)
	got, err := s.client.Do(request)
	if err != nil {
		s.t.Fatal(err)
	}
	defer got.Body.Close()
	if err := json.NewDecoder(got.Body).Decode(&out); err != nil {
		s.t.Fatal(err)
	}
	return got.StatusCode, out
}

func TestIdentityTokens(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	for _, issuer := range []string{"", "example.com", "https://example.com/path", "https://example.com?a", "https://example.com:8200"} {
		p.same("POST", oidc+"config", object{"issuer": issuer})
		p.same("GET", oidc+"config", nil, "issuer")
	}
	for _, key := range []object{{"algorithm": "ES256"}, {"algorithm": "HS256"}, {"rotation_period": 59}, {"rotation_period": "1h"},
		{"rotation_period": "12h", "allowed_client_ids": "cloud,other"}} {
		p.same("POST", oidc+"key/k", key)
		p.same("GET", oidc+"key/k", nil, "algorithm", "rotation_period", "verification_ttl", "allowed_client_ids")
	}
	for _, role := range []object{{}, {"key": "absent"}, {"key": "k", "client_id": "cloud"}, {"ttl": "25h"}, {"ttl": "1h"}, {"template": `{"sub": "x"}`},
		{"template": `{"nonce": "x"}`}, {"template": "[1]"}, {"template": `{"a": {{identity.entity.nmae}}}`}, {"template": `{"a": "{{identity.entity.id}}"}`},
		{"template": base64.StdEncoding.EncodeToString([]byte(`{"a": 1}`))}} {
		p.same("POST", oidc+"role/app", role)
		p.same("GET", oidc+"role/app", nil, "key", "client_id", "ttl", "template")
	}
	p.write(oidc+"role/barred", object{"key": "k", "client_id": "barred"})
	p.same("LIST", oidc+"role", nil, "keys")
	p.same("POST", oidc+"key/k", object{"verification_ttl": "1m"})
	p.same("DELETE", oidc+"key/k", nil)
	p.same("GET", oidc+"key/absent", nil)
	p.same("POST", oidc+"key/absent/rotate", nil)
	p.same("GET", oidc+"token/app", nil) // a root token has no entity

	p.write("sys/auth/userpass", object{"type": "userpass"})
	p.write("sys/policies/acl/tokens", object{"policy": `path "identity/oidc/token/*" { capabilities = ["read"] }`})
	p.write("auth/userpass/users/ann", object{"password": "p", "token_policies": "tokens"})
	if vault, conclave := useIdentityTokens(p.vault), useIdentityTokens(p.conclave); !reflect.DeepEqual(vault, conclave) {
		t.Errorf("\nVault:    %s\nConclave: %s", strings.Join(vault, "\n  "), strings.Join(conclave, "\n  "))
	}

	dir := t.TempDir()
	p.run("identity", "oidc", "export", dir)
	for _, name := range []string{"keys", "openid-configuration"} {
		var exported object
		text, err := os.ReadFile(filepath.Join(dir, "v1", oidc, ".well-known", name))
		if _, served := p.conclave.as("").bare("GET", oidc+".well-known/"+name, nil); err != nil || json.Unmarshal(text, &exported) != nil ||
			!reflect.DeepEqual(exported, served) {
			t.Errorf("the export of %s is %s, %v, want %v", name, text, err, served)
		}
	}
}

// useIdentityTokens returns what a user and a verifier see, without the values that are random.
func useIdentityTokens(s server) (seen []string) {
	note := func(values ...any) { seen = append(seen, fmt.Sprintln(values...)) }
	_, session := s.login("auth/userpass/login/ann", object{"password": "p"})
	ann, alias := s.as(session), "identity.entity.aliases."+s.accessor("userpass")
	id := ann.read("auth/token/lookup-self").text("entity_id")
	s.write("identity/entity/id/"+id, object{"name": "Ann", "metadata": object{"team": `"shop"`}})
	s.write("identity/group/name/ops", object{"member_entity_ids": []string{id}})
	s.write(oidc+"role/app", object{"template": `{"name": {{identity.entity.name}}, "all": {{identity.entity.metadata}}, "nbf": {{time.now.minus.1m}},
		"team": {{identity.entity.metadata.team}}, "none": {{identity.entity.metadata.none}}, "groups": {{identity.entity.groups.names}},
		"login": {{` + alias + `.name}}, "custom": {{` + alias + `.custom_metadata}}, "elsewhere": {{identity.entity.aliases.absent.name}}}`})
	note(ann.try("GET", oidc+"token/barred", nil).Status, ann.try("GET", oidc+"token/absent", nil).Status)
	issued := ann.read(oidc + "token/app")
	token := issued.text("token")
	var claims object
	if payload, err := base64.RawURLEncoding.DecodeString(strings.Split(token, ".")[1]); err != nil || json.Unmarshal(payload, &claims) != nil {
		s.t.Fatalf("%s: the token is no JWT", s.name)
	}
	now := claims["iat"].(float64)
	note(issued.Data["client_id"], issued.Data["ttl"], claims["sub"] == id, claims["exp"].(float64)-now, now-claims["nbf"].(float64) > 50)
	for _, name := range []string{"sub", "iat", "exp", "nbf", "conclave_login"} {
		delete(claims, name)
	}
	note(claims)
	note(s.as("").bare("GET", oidc+".well-known/openid-configuration", nil))
	introspect := func(token, audience string) {
		status, got := s.bare("POST", oidc+"introspect", object{"token": token, "client_id": audience})
		note(status, got["active"], got["error"] != nil)
	}
	s.write(oidc+"key/k/rotate", nil)
	introspect(token, "cloud")
	introspect(token, "other")
	introspect(token[:len(token)-4]+"AAAA", "")
	introspect("nonsense", "")
	note(s.as("").try("POST", oidc+"introspect", object{"token": token}).Status)
	s.write("identity/entity/id/"+id, object{"disabled": true})
	introspect(token, "")
	note(ann.try("GET", oidc+"token/app", nil).Status)
	return seen
}

func TestIdentityTokensInTerraformAndMigrate(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	run := openTofu(t, "testdata/identity_tokens.tf", "")
	run(p.conclave, "first", "apply", "-auto-approve")
	run(p.conclave, "second", "apply", "-auto-approve")
	run(p.conclave, "second", "plan", "-detailed-exitcode")
	run(p.conclave, "second", "destroy", "-auto-approve")

	run(p.vault, "first", "apply", "-auto-approve")
	for range 2 { // the second run finds everything equal
		if r := p.migration("--only", "identity"); r.code != 0 {
			t.Fatalf("exit code %d:\n%s", r.code, r)
		}
	}
	p.same("GET", oidc+"config", nil, "issuer")
	p.same("GET", oidc+"key/terraform", nil, "algorithm", "rotation_period", "verification_ttl", "allowed_client_ids")
	p.same("GET", oidc+"role/terraform", nil, "key", "client_id", "ttl", "template")
}
