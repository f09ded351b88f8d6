package differential

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// cutover runs a subcommand of "conclave setup migrate cutover", which has to succeed.
func (p *pair) cutover(args ...string) string {
	p.t.Helper()
	r := p.run(append([]string{"migrate", "cutover"}, args...)...)
	if r.code != 0 {
		p.t.Fatalf("cutover %v: %+v", args, r)
	}
	return r.stdout
}

// waiting returns who has not moved yet, as NAME or ROLE/ACCESSOR.
func (p *pair) waiting() (all []string) {
	p.t.Helper()
	var status struct {
		Mounts []struct {
			Waiting []struct{ Name, Accessor string }
		}
	}
	if err := json.Unmarshal([]byte(p.cutover("status", "--format", "json")), &status); err != nil {
		p.t.Fatal(err)
	}
	for _, m := range status.Mounts {
		for _, w := range m.Waiting {
			all = append(all, strings.TrimSuffix(w.Name+"/"+w.Accessor, "/"))
		}
	}
	return all
}

// migrated creates a user or role on both sides as "conclave setup migrate" leaves it: Conclave has no password.
func (p *pair) migrated(path string, body object) {
	p.t.Helper()
	p.vault.write(path, body)
	delete(body, "password")
	body["cutover"] = true
	p.conclave.write(path, body)
}

// Credentials of the real Vault keep working at Conclave, within their limits, and only until they are revoked here.
func TestCutover(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	p.write("sys/auth/userpass", object{"type": "userpass"})
	p.write("sys/auth/team/approle", object{"type": "approle"})
	const role, approleLogin, password = "auth/team/approle/role/web", "auth/team/approle/login", "the old password"
	p.migrated(role, object{"role_id": "web-id", "token_policies": "web", "token_ttl": "1h"})
	user := func(name string) {
		p.migrated("auth/userpass/users/"+name, object{"password": password, "token_policies": "dev", "token_ttl": "1h"})
	}
	secretID := func(body object) (login object, accessor string) {
		r := p.vault.write(role+"/secret-id", body)
		return object{"role_id": "web-id", "secret_id": r.text("secret_id")}, r.text("secret_id_accessor")
	}
	withPassword := object{"password": password}
	expect := func(s server, want int, path string, body object) response {
		s.t.Helper()
		r := s.as("").try(http.MethodPost, path, body)
		if r.Status != want {
			s.t.Errorf("%s: %s: status %d %v, want %d", s.name, path, r.Status, r.Errors, want)
		}
		return r
	}
	tokens := func() int { return len(p.vault.must("LIST", "auth/token/accessors", nil).Data["keys"].([]any)) }

	user("ann")
	first, firstAccessor := secretID(object{"metadata": `{"team":"red"}`, "ttl": "2h", "cidr_list": "127.0.0.0/8", "token_bound_cidrs": "127.0.0.1/32"})
	expect(p.conclave, 400, "auth/userpass/login/ann", withPassword)
	expect(p.conclave, 400, approleLogin, first)
	p.vault.write("sys/policies/acl/documented", object{"policy": `
		path "sys/auth" { capabilities = ["read"] }
		path "sys/policies/acl/conclave-cutover" { capabilities = ["update", "delete"] }
		path "auth/token/revoke-accessor" { capabilities = ["update"] }
		path "auth/token/create-orphan" { capabilities = ["update", "sudo"] }
		path "auth/team/approle/role/+/secret-id" { capabilities = ["list"] }`})
	admin := *p // has only the permissions at the source that the manual names
	admin.vault.token = p.vault.write("auth/token/create", object{"policies": []string{"documented"}}).Auth.Token
	admin.cutover("start", "--for", "1h")
	admin.cutover("start", "--for", "2d")
	if n := tokens(); n != 3 {
		t.Errorf("Vault has %d tokens, want those of root, the administrator and the cut-over", n)
	}
	if got, want := admin.waiting(), []string{"web/" + firstAccessor, "ann"}; !slices.Equal(got, want) {
		t.Errorf("waiting: %v, want %v", got, want)
	}
	t.Log("\n" + p.cutover("status"))

	t.Run("password", func(t *testing.T) {
		p := p.in(t)
		expect(p.conclave, 400, "auth/userpass/login/ann", object{"password": "wrong"})
		before := tokens()
		if !p.sameLogin("auth/userpass/login/Ann", withPassword).Accepted || tokens() != before+1 {
			t.Errorf("the login fails, or leaves a token at Vault: %d before, %d after", before, tokens())
		}
		p.vault.write("auth/userpass/users/ann/password", object{"password": "changed at Vault"})
		expect(p.conclave, 400, "auth/userpass/login/ann", object{"password": "changed at Vault"})

		p.migrated("auth/userpass/users/file", object{"password": password + "\n"})
		expect(p.conclave, 200, "auth/userpass/login/file", object{"password": password + "\n"})
	})

	t.Run("secret id", func(t *testing.T) {
		p := p.in(t)
		described := func() {
			p.same(http.MethodPost, role+"/secret-id-accessor/lookup", object{"secret_id_accessor": firstAccessor},
				"secret_id_accessor", "metadata", "secret_id_ttl", "secret_id_num_uses", "cidr_list")
		}
		described() // Terraform reads it before it has moved
		if !p.sameLogin(approleLogin, first).Accepted {
			t.Error("the login fails")
		}
		described()
		if got := p.waiting(); len(got) != 0 {
			t.Errorf("waiting: %v", got)
		}
		p.same(http.MethodPost, role+"/secret-id-accessor/lookup", object{"secret_id_accessor": "unknown"})
		expect(p.conclave, 400, approleLogin, object{"role_id": "web-id", "secret_id": "wrong"})
		elsewhere, _ := secretID(object{"cidr_list": "10.0.0.0/8"})
		expect(p.conclave, 400, approleLogin, elsewhere)

		p.conclave.write("auth/team/approle/role/gone", object{"role_id": "gone-id", "cutover": true})
		expect(p.conclave, 400, approleLogin, object{"role_id": "gone-id", "secret_id": first["secret_id"]})
		p.waiting()
	})

	t.Run("uses", func(t *testing.T) {
		p := p.in(t)
		limited, _ := secretID(object{"num_uses": 3})
		expect(p.vault, 200, approleLogin, limited)
		expect(p.conclave, 200, approleLogin, limited)
		expect(p.vault, 400, approleLogin, limited)
		expect(p.conclave, 200, approleLogin, limited)
		expect(p.conclave, 400, approleLogin, limited)

		p.cutover("start", "team/approle", "--keep-limited")
		kept, accessor := secretID(object{"num_uses": 1})
		expect(p.conclave, 200, approleLogin, kept)
		expect(p.conclave, 400, approleLogin, kept)
		if slices.Contains(p.waiting(), "web/"+accessor) {
			t.Error("a secret id that was used up here is waiting")
		}
		expect(p.vault, 200, approleLogin, kept)
	})

	t.Run("destroy all that are listed", func(t *testing.T) {
		p := p.in(t)
		const role = "auth/team/approle/role/leaked"
		p.migrated(role, object{"role_id": "leaked-id"})
		p.same("LIST", role+"/secret-id", nil)
		var logins []object
		for _, s := range []server{p.vault, p.vault, p.vault, p.conclave} {
			logins = append(logins, object{"role_id": "leaked-id", "secret_id": s.write(role+"/secret-id", nil).text("secret_id")})
		}
		expect(p.conclave, 200, approleLogin, logins[0])
		p.conclave.write(role+"/secret-id/destroy", object{"secret_id": logins[1]["secret_id"]})
		listed := p.conclave.must("LIST", role+"/secret-id", nil).Data["keys"].([]any)
		if len(listed) != 3 {
			t.Errorf("listed: %v, want one that has moved, one that has not, and one from here", listed)
		}
		for _, accessor := range listed {
			p.conclave.write(role+"/secret-id-accessor/destroy", object{"secret_id_accessor": accessor})
		}
		for _, login := range logins {
			expect(p.conclave, 400, approleLogin, login)
		}
		if r := p.conclave.try("LIST", role+"/secret-id", nil); r.Status != http.StatusNotFound {
			t.Errorf("after all were destroyed, the list has %v, status %d", r.Data, r.Status)
		}
	})

	t.Run("restrictions at the source", func(t *testing.T) {
		p := p.in(t)
		entity := func(name string) string {
			user(name)
			return expect(p.vault, 200, "auth/userpass/login/"+name, withPassword).Auth.EntityID
		}
		p.vault.write("identity/entity/id/"+entity("disabled"), object{"disabled": true})
		expect(p.conclave, 400, "auth/userpass/login/disabled", withPassword)
		method := p.vault.write("identity/mfa/method/totp", object{"issuer": "test"}).text("method_id")
		p.vault.write("identity/mfa/login-enforcement/one", object{"mfa_method_ids": []string{method}, "identity_entity_ids": []string{entity("mfa")}})
		expect(p.conclave, 403, "auth/userpass/login/mfa", withPassword)
	})

	t.Run("suspended here", func(t *testing.T) {
		p := p.in(t)
		user("left")
		id := p.conclave.write("identity/entity", object{"name": "left", "disabled": true}).text("id")
		p.conclave.write("identity/entity-alias", object{"name": "left", "canonical_id": id, "mount_accessor": p.conclave.accessor("userpass")})
		expect(p.conclave, 403, "auth/userpass/login/left", withPassword)
	})

	t.Run("permissions", func(t *testing.T) {
		p := p.in(t)
		const all = `path "auth/*" { capabilities = ["create", "read", "update", "delete", "list"%s] }` + "\n"
		body := object{"address": p.vault.address, "ttl": "1h", "ca_cert": p.conclave.read("auth/userpass/cutover").text("ca_cert")}
		for policy, want := range map[string]int{
			fmt.Sprintf(all, ""):         403,
			fmt.Sprintf(all, `, "sudo"`): 204,
			fmt.Sprintf(all, `, "sudo"`) + `path "auth/userpass/users/ann/*" { capabilities = ["deny"] }`: 403,
			`path "auth/+/cutover" { capabilities = ["update", "sudo"] }`:                                 403,
		} {
			p.conclave.write("sys/policies/acl/operator", object{"policy": policy})
			token := p.conclave.write("auth/token/create", object{"policies": []string{"operator"}}).Auth.Token
			if r := p.conclave.as(token).try(http.MethodPost, "auth/userpass/cutover", body); r.Status != want {
				t.Errorf("%s: status %d %v, want %d", policy, r.Status, r.Errors, want)
			}
		}
		if r := p.run("migrate", "cutover", "start", "--source", p.conclave.address, "--source-cacert", p.conclave.caFile); r.code == 0 ||
			!strings.Contains(r.stderr, "same cluster") {
			t.Errorf("a cut-over from the cluster itself: %+v", r)
		}
	})

	snapshot := filepath.Join(t.TempDir(), "snapshot")
	operator := func(p *pair, args ...string) {
		p.t.Helper()
		if r := p.run(append([]string{"operator", "snapshot"}, args...)...); r.code != 0 {
			p.t.Fatalf("%v: %+v", args, r)
		}
	}
	t.Run("restore", func(t *testing.T) {
		p := p.in(t)
		for _, name := range []string{"reset", "deleted", "moved"} {
			user(name)
		}
		destroyed, _ := secretID(nil)
		moved, _ := secretID(nil)
		operator(p, "save", snapshot)
		expect(p.conclave, 200, approleLogin, destroyed)
		expect(p.conclave, 200, approleLogin, moved)
		expect(p.conclave, 200, "auth/userpass/login/moved", withPassword)
		p.conclave.write(role+"/secret-id/destroy", object{"secret_id": destroyed["secret_id"]})
		p.conclave.write("auth/userpass/users/reset/password", object{"password": "a new password"})
		p.conclave.must(http.MethodDelete, "auth/userpass/users/deleted", nil)
		operator(p, "restore", snapshot, "--yes")
		expect(p.conclave, 400, approleLogin, destroyed)
		expect(p.conclave, 400, "auth/userpass/login/reset", withPassword)
		expect(p.conclave, 400, "auth/userpass/login/deleted", withPassword)
		expect(p.conclave, 200, approleLogin, moved)
		expect(p.conclave, 200, "auth/userpass/login/moved", withPassword)
	})

	t.Run("moved mount", func(t *testing.T) {
		p := p.in(t)
		p.conclave.write("sys/remount", object{"from": "auth/team/approle", "to": "auth/machines"})
		p.cutover("start", "machines")
		login, _ := secretID(nil)
		expect(p.conclave, 200, "auth/machines/login", login)
		p.conclave.write("sys/remount", object{"from": "auth/machines", "to": "auth/team/approle"})
	})

	t.Run("end", func(t *testing.T) {
		p := p.in(t)
		late, _ := secretID(nil)
		accessor := p.conclave.read("auth/team/approle/cutover").text("token_accessor")
		admin.in(t).cutover("end")
		if p.vault.try(http.MethodPost, "auth/token/lookup-accessor", object{"accessor": accessor}).ok() ||
			p.vault.try(http.MethodGet, "sys/policies/acl/conclave-cutover", nil).ok() {
			t.Error("the token or the policy remains at Vault")
		}
		expect(p.conclave, 400, approleLogin, late)
		expect(p.conclave, 200, approleLogin, first)
		expect(p.conclave, 200, "auth/userpass/login/ann", withPassword)
		p.conclave.must(http.MethodDelete, "sys/auth/userpass", nil)
		operator(p, "restore", snapshot, "--yes")
		for _, mount := range []string{"team/approle", "userpass"} {
			if r := p.conclave.try(http.MethodGet, "auth/"+mount+"/cutover", nil); r.Status != http.StatusNotFound {
				t.Errorf("after a restore, %s has the cut-over %v, status %d", mount, r.Data, r.Status)
			}
		}
	})

	t.Run("end after the token has gone", func(t *testing.T) {
		p := p.in(t)
		p.cutover("start", "team/approle")
		p.vault.write("auth/token/revoke-accessor", object{"accessor": p.conclave.read("auth/team/approle/cutover").text("token_accessor")})
		late, _ := secretID(nil)
		expect(p.conclave, 503, approleLogin, late)
		p.cutover("end")
	})
}

// With secret_id_metadata_in_templates, a deny on a secret id's metadata holds as in Vault. Ids may have surrounding whitespace.
func TestSecretIDMetadataInTemplates(t *testing.T) {
	t.Parallel()
	p := sharedPair(t, "sys/auth/approle")
	p.write("sys/auth/approle", object{"type": "approle"})
	p.conclave.write("auth/approle/config", object{"secret_id_metadata_in_templates": true})
	p.write("auth/approle/role/r", object{"role_id": "rid", "token_policies": "reviewers"})
	p.write("auth/approle/role/r/custom-secret-id", object{"secret_id": "0123456789abcdef", "metadata": `{"team":"red"}`})
	for _, s := range p.both() {
		s.write("sys/policies/acl/reviewers", object{"policy": `path "secret/data/*" { capabilities = ["read"] }
			path "secret/data/{{identity.entity.aliases.` + s.accessor("approle") + `.metadata.team}}" { capabilities = ["deny"] }`})
		_, token := s.login("auth/approle/login", object{"role_id": "rid\n", "secret_id": " 0123456789abcdef\r\n"})
		s.as(token).write("auth/token/renew-self", nil)
		var got []int
		for _, team := range []string{"red", "blue"} {
			got = append(got, s.as(token).try(http.MethodGet, "secret/data/"+team, nil).Status)
		}
		if want := []int{http.StatusForbidden, http.StatusNotFound}; !reflect.DeepEqual(got, want) {
			t.Errorf("%s: statuses %v, want %v", s.name, got, want)
		}
	}
}
