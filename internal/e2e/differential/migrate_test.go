package differential

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth/cert/certtest"
	"github.com/conclave-secrets/conclave/auth/jose/josetest"
	"github.com/conclave-secrets/conclave/migrate"
)

// A report is the result of "conclave setup migrate".
type report struct {
	migrate.Report
	code int
}

func (p *pair) migration(args ...string) (r report) {
	p.t.Helper()
	got := p.run(append([]string{"migrate", "--from", "vault", "--format", "json"}, args...)...)
	if err := json.Unmarshal([]byte(got.stdout), &r.Report); err != nil {
		p.t.Fatalf("migrate %v: exit code %d\n%s%s", args, got.code, got.stdout, got.stderr)
	}
	r.code = got.code
	return r
}

// migrates demands an exit code, and exactly these findings besides those that need no action. Each is given as "STATE PATH".
func (p *pair) migrates(code int, findings []string, args ...string) report {
	p.t.Helper()
	r := p.migration(args...)
	var got []string
	for _, f := range r.Findings {
		if !slices.Contains([]migrate.State{migrate.Left, migrate.Replaced, migrate.Pruned}, f.State) {
			got = append(got, fmt.Sprint(f.State, " ", f.Path))
		}
	}
	slices.Sort(got)
	if r.code != code || !slices.Equal(slices.Compact(got), slices.Sorted(slices.Values(findings))) {
		p.t.Fatalf("migrate %v: exit code %d, want %d with %q:\n%s", args, r.code, code, findings, r)
	}
	return r
}

func (r report) String() string {
	var text strings.Builder
	for _, f := range r.Findings {
		fmt.Fprintln(&text, f.State, f.Path, f.Why)
	}
	return text.String()
}

func (s server) policy(name string, rules ...string) {
	s.t.Helper()
	var text strings.Builder
	for _, rule := range rules { // PATTERN CAPABILITY...
		words := strings.Fields(rule)
		fmt.Fprintf(&text, "path %q { capabilities = [\"%s\"] }\n", words[0], strings.Join(words[1:], `", "`))
	}
	s.write("sys/policies/acl/"+name, object{"policy": text.String()})
}

// enableJWT mounts a JWT method, and returns a function that makes the body of a login.
func (s server) enableJWT() func(role, user string, groups ...string) object {
	signer := josetest.NewSigner("ES256", "a")
	s.write("sys/auth/jwt", object{"type": "jwt"})
	s.write("auth/jwt/config", object{"jwt_validation_pubkeys": []string{josetest.PEM(signer.Key.Public())}})
	return func(role, user string, groups ...string) object {
		return object{"role": role, "jwt": signer.Token(s.t, object{"aud": "secrets", "sub": user, "team": "b", "groups": append([]string{}, groups...),
			"iat": time.Now().Unix(), "exp": time.Now().Add(10 * time.Minute).Unix()})}
	}
}

func (s server) jwtRole(name string, policies ...string) {
	s.t.Helper()
	s.write("auth/jwt/role/"+name, object{"role_type": "jwt", "user_claim": "sub", "bound_audiences": "secrets", "groups_claim": "groups",
		"claim_mappings": object{"team": "team"}, "token_policies": policies})
}

// reads logs in at both servers, and demands that each can read exactly the allowed paths.
func (p *pair) reads(path string, body object, allowed []string, denied ...string) {
	p.t.Helper()
	for _, s := range p.both() {
		token := s.as("").write(path, body).Auth.Token
		for _, path := range slices.Concat(allowed, denied) {
			if got := s.as(token).try("GET", path, nil); (got.Status != 403) != slices.Contains(allowed, path) {
				p.t.Errorf("%s: GET %s: status %d", s.name, path, got.Status)
			}
		}
	}
}

func TestMigrationKeepsRestrictions(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	v, jwt := p.vault, p.vault.enableJWT()
	v.write("sys/mounts/k", object{"type": "generic"})
	for _, kind := range []string{"approle", "userpass", "cert"} {
		v.write("sys/auth/"+kind, object{"type": kind})
	}
	template := func(mount, field string) string {
		return "{{identity.entity.aliases." + v.accessor(mount) + "." + field + "}}"
	}
	v.policy("default", "auth/token/lookup-self read", "sys/capabilities-self update", "k/all read")
	v.policy("repo", "k/"+template("jwt", "name")+"/* read", "k/{{identity.entity.id}} read", "k/{{identity.groups.names.ops.id}} read")
	v.policy("reviews", "k/* read", "k/"+template("approle", "metadata.team")+" deny")
	v.policy("hosts", "k/"+template("cert", "metadata.common_name")+" read")
	v.jwtRole("ci", "repo")
	shop, gone := v.write("auth/jwt/login", jwt("ci", "acme/shop")).Auth.EntityID, v.write("auth/jwt/login", jwt("ci", "gone")).Auth.EntityID
	v.write("identity/entity/id/"+gone, object{"disabled": true})
	ops := v.write("identity/group", object{"name": "ops", "member_entity_ids": shop}).text("id")
	v.write("auth/approle/role/reviewer", object{"role_id": "reviewer", "token_policies": "reviews"})
	ca := certtest.Holder{}.Authority("ca")
	good, revoked := ca.Issue(certtest.Named("good")), ca.Issue(certtest.Named("revoked"))
	v.write("auth/cert/config", object{"enable_identity_alias_metadata": true})
	v.write("auth/cert/certs/hosts", object{"certificate": ca.PEM(), "token_policies": "hosts"})
	v.write("auth/cert/crls/ca", object{"crl": ca.Revoke(revoked)})
	v.write("auth/userpass/users/ann", object{"password": "correct horse"})
	method := v.write("identity/mfa/method/totp", object{"issuer": "acme"}).text("method_id")
	duo := v.write("identity/mfa/method/duo", object{"secret_key": "a", "integration_key": "b", "api_hostname": "127.0.0.1:1"}).text("method_id")
	v.write("identity/mfa/login-enforcement/staff", object{"mfa_method_ids": []string{method, duo}, "auth_method_accessors": v.accessor("userpass")})

	// Without their restrictions, roles are held back.
	p.migrates(5, []string{"wider auth/jwt/role/ci", "wider auth/userpass/users/ann"},
		"--only", "auth/jwt", "--only", "auth/userpass", "--only", "sys/policies/acl/default")
	if p.conclave.try("GET", "auth/jwt/role/ci", nil).ok() || p.conclave.try("GET", "auth/userpass/users/ann", nil).ok() {
		t.Fatal("a role that was held back exists")
	}
	p.migrates(0, nil, "--dry-run")
	p.migrates(0, nil)
	p.migrates(0, nil, "--compare")

	p.same("GET", "sys/mounts/k", nil, "type", "accessor")
	p.reads("auth/jwt/login", jwt("ci", "acme/shop"), []string{"k/acme/shop/key", "k/" + shop, "k/" + ops, "k/all"}, "k/acme/other", "cubbyhole/a")
	if p.sameLogin("auth/jwt/login", jwt("ci", "gone")).Accepted || p.sameLogin("auth/jwt/login", jwt("ci", "Gone")).Accepted {
		t.Error("a disabled entity logs in")
	}
	p.write("auth/approle/role/reviewer/custom-secret-id", object{"secret_id": "0123456789abcdef0123456789abcdef", "metadata": `{"team":"red"}`})
	p.reads("auth/approle/login", object{"role_id": "reviewer", "secret_id": "0123456789abcdef0123456789abcdef"}, []string{"k/blue"}, "k/red")
	p.conclave.write("auth/userpass/users/ann/password", object{"password": "correct horse"})
	if p.sameLogin("auth/userpass/login/ann", object{"password": "correct horse"}).Accepted {
		t.Error("a user logs in without MFA")
	}
	presenting := func(h certtest.Holder) *pair {
		certificate, err := tls.X509KeyPair([]byte(h.PEM()), []byte(h.KeyPEM()))
		if err != nil {
			t.Fatal(err)
		}
		return &pair{t: t, vault: v.presenting(certificate), conclave: p.conclave.presenting(certificate)}
	}
	presenting(good).reads("auth/cert/login", object{}, []string{"k/good"}, "k/revoked")
	if presenting(revoked).sameLogin("auth/cert/login", object{}).Accepted {
		t.Error("a revoked certificate logs in")
	}

	// What the source revokes or deletes later is reported, and removed on request.
	v.write("sys/mounts/old", object{"type": "kv"})
	v.write("k/gone", object{"a": "b"})
	p.migrates(0, nil) // also the entities of those logins
	v.must("DELETE", "sys/mounts/old", nil)
	v.must("DELETE", "k/gone", nil)
	v.write("auth/cert/crls/ca", object{"crl": ca.Revoke(good)})
	v.must("DELETE", "auth/approle/role/reviewer", nil)
	v.must("DELETE", "identity/group/id/"+ops, nil)
	v.must("DELETE", "identity/mfa/login-enforcement/staff", nil)
	v.must("DELETE", "sys/auth/userpass", nil)
	r := p.migrates(5, []string{"wider auth/cert/crls/ca", "wider auth/cert/certs/hosts", "wider auth/jwt/role/ci", "extra auth/approle/role/reviewer",
		"extra identity/group/name/ops", "extra sys/auth/userpass"}, "--compare")
	if r.Findings[0].State != migrate.Wider {
		t.Errorf("wider access does not lead the report:\n%s", r)
	}
	if got := p.run("migrate", "--from", "vault", "--overwrite", "--prune"); got.code != 1 ||
		!p.conclave.try("GET", "auth/approle/role/reviewer", nil).ok() {
		t.Errorf("--prune without confirmation: %+v", got)
	}
	p.conclave.write("auth/jwt/role/own", object{"role_type": "jwt", "user_claim": "sub", "bound_audiences": "own"})
	r = p.migrates(0, nil, "--overwrite", "--prune", "--yes", "--accept", "auth/jwt/role/own")
	for _, want := range []string{"replaced auth/cert/crls/ca", "pruned auth/approle/role/reviewer", "left k/gone only", "left old/ only"} {
		if !strings.Contains(r.String(), want) {
			t.Errorf("the report lacks %q:\n%s", want, r)
		}
	}
	if r := p.migrates(0, nil, "--only", "secret/data/app"); !strings.Contains(r.String(), "nothing at this path") {
		t.Errorf("a path that selects nothing is not reported:\n%s", r)
	}
	p.conclave.read("auth/jwt/role/own")
	p.same("GET", "auth/approle/role/reviewer", nil)
	if presenting(good).sameLogin("auth/cert/login", object{}).Accepted {
		t.Error("a certificate that was revoked later logs in")
	}
}

// Only root can keep ids. With another token the templates get the new accessors, and what the new ids change is reported.
func TestMigrationWithoutRoot(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	v, jwt := p.vault, p.vault.enableJWT()
	v.write("sys/mounts/k", object{"type": "kv"})
	v.policy("team", "k/{{identity.entity.aliases."+v.accessor("jwt")+".metadata.team}} read")
	v.jwtRole("ci", "team")
	ann := v.write("auth/jwt/login", jwt("ci", "ann")).Auth.EntityID
	v.write("identity/mfa/login-enforcement/admins", object{"identity_group_ids": v.write("identity/group", object{"name": "admins"}).text("id"),
		"mfa_method_ids": v.write("identity/mfa/method/totp", object{"issuer": "acme"}).text("method_id")})
	p.conclave.policy("admin", "* create read update delete list sudo")
	p.conclave = p.conclave.as(p.conclave.write("auth/token/create", object{"policies": "admin"}).Auth.Token)
	if r := p.migrates(0, nil); !strings.Contains(r.String(), "another id") {
		t.Errorf("the report does not mention the new ids:\n%s", r)
	}
	p.reads("auth/jwt/login", jwt("ci", "ann"), []string{"k/b"}, "k/a")

	v.write("identity/entity/id/"+ann, object{"disabled": true}) // and "Ann" would be somebody else in the cluster
	p.migrates(5, []string{"wider auth/jwt/role/ci"}, "--overwrite")
}

// A group's deny rule gives that group nothing, but restricts the users who are in another group too.
func TestMissingDenialOfAGroupIsWider(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	p.vault.write("sys/auth/ldap", object{"type": "ldap"})
	p.vault.write("auth/ldap/config", object{"url": "ldaps://127.0.0.1:1", "userdn": "ou=people"})
	p.vault.policy("no-payroll", "secret/data/payroll deny")
	p.vault.write("auth/ldap/groups/contractors", object{"policies": "no-payroll"})
	p.migrates(5, []string{"wider auth/ldap/groups/contractors"}, "--only", "auth/ldap")
	p.migrates(0, nil)
}

// The dry run names what the copy then rejects or holds back, and writes nothing.
func TestDryRunPredictsTheCopy(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	v := p.vault
	v.enableJWT()
	v.policy("lists", "secret/* read", "secret/metadata/team/* list") // Vault lists team/ by the first rule
	v.policy("all", "secret/* read")
	v.policy("unknown", "secret/{{identity.entity.unknown}} deny")
	v.jwtRole("lister", "lists")
	v.jwtRole("restricted", "all", "unknown")
	v.write("auth/jwt/role/unbound", object{"role_type": "jwt", "user_claim": "sub", "bound_subject": "a", "token_ttl": "1h", "verbose_oidc_logging": true})
	v.write("identity/entity", object{"name": " spaced"})
	want := []string{"wider auth/jwt/role/lister", "wider auth/jwt/role/restricted", "failed sys/policies/acl/unknown", "failed identity/entity/name/ spaced"}
	p.migrates(7, want, "--dry-run")
	if p.conclave.try("GET", "auth/jwt/config", nil).ok() {
		t.Error("the dry run has written")
	}
	if r := p.migrates(7, want); !strings.Contains(r.String(), "verbose_oidc_logging") || !strings.Contains(r.String(), "list secret/metadata/team/") {
		t.Errorf("the report lacks a dropped setting, or an example of the wider access:\n%s", r)
	}
	p.migrates(7, want[2:], "--accept", "auth/jwt")
	p.conclave.read("auth/jwt/role/lister")
}

// Each method's configuration compares equal after a copy, and --overwrite keeps the secrets that the operator has added.
func TestOverwriteKeepsSecrets(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	ca := certtest.Holder{}.Authority("ca").PEM()
	configs := map[string]struct {
		path                   string
		first, change, secrets object
	}{
		"kubernetes": {"config", object{"kubernetes_host": "https://127.0.0.1:1", "kubernetes_ca_cert": ca, "disable_local_ca_jwt": true},
			object{"issuer": "other"}, object{"token_reviewer_jwt": "eyJhbGciOiJSUzI1NiJ9.e30.c2ln"}},
		"ldap": {"config", object{"url": "ldaps://127.0.0.1:1", "binddn": "cn=reader", "userdn": "ou=people", "userattr": "sAMAccountName"},
			object{"groupdn": "ou=groups"}, object{"bindpass": "s3cret"}},
		"azure": {"config", object{"tenant_id": "6f1c2a58-0000-4000-8000-000000000001", "resource": "https://management.example", "client_id": "app"},
			object{"resource": "https://other.example"}, nil},
		"github": {"config", object{"organization": "acme", "organization_id": 7, "base_url": "https://127.0.0.1:1/"}, object{"token_ttl": 60}, nil},
		"gcp":    {"config", object{"custom_endpoint": object{"api": "https://127.0.0.1:1"}}, object{"custom_endpoint": object{"api": "https://127.0.0.1:2"}}, nil},
		"aws":    {"config/client", object{"iam_server_id_header_value": "a"}, object{"iam_server_id_header_value": "b"}, nil},
	}
	merged := func(all ...object) object {
		out := object{}
		for _, o := range all {
			maps.Copy(out, o)
		}
		return out
	}
	var changed []string
	for kind, c := range configs {
		p.vault.write("sys/auth/"+kind, object{"type": kind})
		p.vault.write("auth/"+kind+"/"+c.path, merged(c.first, c.secrets))
		state := "differs"
		if kind == "aws" || kind == "gcp" { // their configurations restrict logins
			state = "wider"
		}
		changed = append(changed, state+" auth/"+kind+"/"+c.path)
	}
	p.vault.write("auth/github/map/teams/Dev", object{"value": "a, B"})
	region, err := os.ReadFile("../../../auth/aws/testdata/rsa.crt")
	if err != nil {
		t.Fatal(err)
	}
	p.vault.write("auth/aws/config/certificate/region", object{"aws_public_cert": string(region), "type": "identity"})
	p.migrates(0, nil)
	p.same("GET", "auth/aws/config/certificate/region", nil, "type")
	for kind, c := range configs {
		if c.secrets != nil {
			body := merged(c.secrets)
			if kind != "ldap" {
				body["update_fields"] = slices.Collect(maps.Keys(c.secrets))
			}
			p.conclave.write("auth/"+kind+"/"+c.path, body)
		}
		p.vault.write("auth/"+kind+"/"+c.path, merged(c.first, c.change, c.secrets))
	}
	p.migrates(5, changed)
	p.migrates(0, nil, "--overwrite")
	p.same("GET", "auth/kubernetes/config", nil, "issuer", "token_reviewer_jwt_set")
	p.same("GET", "auth/ldap/config", nil, "groupdn", "binddn", "userattr")
}

// Conclave's own routes give a migrated user nothing that Vault denies them, and Vault's routes give the same as there.
func TestMigrationGrantsNoShortcuts(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	v, login := p.vault, object{"password": "known to the team"}
	v.write("sys/auth/userpass", object{"type": "userpass"})
	v.write("sys/mounts/k", object{"type": "kv", "options": object{"version": "2"}})
	v.policy("operator", "sys/* read", "k/metadata/app/* update", "k/destroy/* deny")
	v.write("auth/userpass/users/shared", object{"password": login["password"], "token_policies": "operator"})
	v.write("k/data/app/db", object{"data": object{"password": "p"}})
	p.migrates(0, nil)
	p.conclave.write("auth/userpass/users/shared/password", login)
	for _, s := range p.both() {
		_, token := s.login("auth/userpass/login/shared", login)
		s.as(token).read("sys/mounts")
		s.as(token).write("k/metadata/app/db", object{"max_versions": 1})
		if r := s.as(token).try("GET", "sys/insight/changed", nil); r.ok() {
			t.Errorf("%s lists the secrets: %v", s.name, r.Data)
		}
		if s.as("").try("POST", "auth/userpass/password/shared", object{"password": login["password"], "new_password": "only mine now"}).ok() {
			t.Errorf("%s lets anyone who knows the password change it", s.name)
		}
	}
	p.conclave.write("auth/userpass/users/shared", object{"disable_password_change": false})
	p.migrates(0, nil)
}
