package differential

import (
	"crypto/tls"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/go-ldap/ldap/v3"

	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/testkit/testldap"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testsamba"
)

// binds reports whether a directory accepts a password.
func binds(t *testing.T, url, ca, name, password string) bool {
	t.Helper()
	conn, err := ldap.DialURL(url)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.StartTLS(&tls.Config{RootCAs: certfile.Authorities([]byte(ca)), ServerName: "127.0.0.1"}); err != nil {
		t.Fatal(err)
	}
	return conn.Bind(name, password) == nil
}

func TestLDAPEngine(t *testing.T) {
	t.Parallel()
	p, d := newPair(t), testldap.Start(t)
	s, dn := p.conclave, func(name string) string { return "uid=" + name + "," + testldap.People }
	for _, name := range []string{"manager", "Vault", "Conclave", "blue", "green", "kept", "guided"} {
		d.Change(t, testldap.Person(name))
	}
	works := func(name, password string) bool { return binds(t, d.URL(), d.Authority, dn(name), password) }
	config := object{"url": d.URL(), "starttls": true, "certificate": d.Authority, "binddn": testldap.Reader, "bindpass": d.Password,
		"userdn": testldap.People, "userattr": "uid"}
	p.write("sys/mounts/ldap", object{"type": "openldap"})
	p.write("ldap/config", config)
	p.same("GET", "ldap/config", nil, "url", "starttls", "binddn", "bindpass", "userdn", "userattr", "schema", "request_timeout", "insecure_tls")
	for _, s := range p.both() {
		s.write("ldap/static-role/app", object{"username": s.name, "dn": dn(s.name), "rotation_period": "1h"})
		first := s.read("ldap/static-cred/app")
		s.write("ldap/rotate-role/app", nil)
		second := s.read("ldap/static-cred/app")
		if second.text("last_password") != first.text("password") || second.text("dn") != dn(s.name) || works(s.name, first.text("password")) ||
			!works(s.name, second.text("password")) {
			t.Errorf("%s: only the new password must work, and last_password must be the old one", s.name)
		}
	}
	p.same("GET", "ldap/static-cred/app", nil, "rotation_period")
	p.same("GET", "ldap/static-cred/absent", nil)
	p.same("GET", "ldap/static-role/absent", nil)
	p.write("ldap/static-role/kept", object{"username": "kept", "rotation_period": "1h", "skip_import_rotation": true})
	p.same("GET", "ldap/static-cred/kept", nil, "username", "dn", "password", "last_password", "last_vault_rotation")
	p.same("LIST", "ldap/static-role", nil, "keys")
	if !works("kept", testldap.Password) {
		t.Error("skip_import_rotation has changed the password")
	}
	s.rejects("ldap/static-role/twice", object{"username": "CONCLAVE", "rotation_period": "1h"}, "another static role")
	s.rejects("ldap/static-role/none", object{"username": "*", "rotation_period": "1h"}, "no entry matches")
	if got := strings.Fields(p.printed("run", "/ldap/static-cred/app", "--", "/bin/sh", "-c", "echo $LDAP_USERNAME $LDAP_PASSWORD")); !works(got[0], got[1]) {
		t.Error("the variables of run do not work")
	}
	s.write("sys/policies/acl/configure", object{"policy": `path "ldap/config" { capabilities = ["update"] }`})
	s.as(s.write("auth/token/create", object{"policies": "configure"}).Auth.Token).rejects("ldap/config", object{"url": d.SecureURL, "bindpass": "x"}, "sudo")

	// The first server is down, and the engine's account is an ordinary entry.
	maps.Copy(config, object{"url": "ldap://" + testport.One(t) + "," + d.SecureURL, "binddn": dn("manager"), "bindpass": testldap.Password})
	s.write("ldap/config", config)
	s.rejects("ldap/static-role/own", object{"username": "manager", "rotation_period": "1h"}, "rotate-root")
	s.write("ldap/rotate-root", nil)
	if works("manager", testldap.Password) {
		t.Error("rotate-root has left the old password")
	}
	s.write("ldap/static-role/pair", object{"username": "blue", "second_username": "green", "rotation_period": "24h"})
	first := s.read("ldap/static-cred/pair")
	if works("green", testldap.Password) {
		t.Error("the second account has kept its password")
	}
	p.printed("rotation", "rotate", "pair", "--mount", "ldap")
	if second := s.read("ldap/static-cred/pair"); !works("green", second.text("password")) || !works("blue", first.text("password")) {
		t.Error("both accounts must work during the grace period")
	}
	s.must("DELETE", "ldap/static-role/pair", nil)
	if works("blue", first.text("password")) {
		t.Error("deleting the role has left its previous password")
	}

	dir := t.TempDir()
	for name, text := range map[string]string{"ca": d.Authority, "password": d.Password} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	p.printed("setup", "ldap-passwords", "--schema", "openldap", "--url", d.URL(), "--ca", "@"+dir+"/ca", "--binddn", testldap.Reader,
		"--bindpass", "@"+dir+"/password", "--userdn", testldap.People, "--username", "guided", "--name", "app", "--path", "guided")
	p.printed("setup", "ldap-passwords", "--edit", "guided/app", "--bindpass", "@"+dir+"/password", "--period", "24h")
	if got := p.printed("setup", "ldap-passwords", "--edit", "guided/app", "--format", "json"); !strings.Contains(got, `"24h"`) {
		t.Errorf("the edited settings are %s", got)
	}
	if !works("guided", s.read("guided/static-cred/app").text("password")) {
		t.Error("the guide's role has no valid password")
	}
}

// secretsEngine is a subtest of the test that has the domain controller.
func (d domain) secretsEngine(t *testing.T) {
	p := d.in(t)
	for _, name := range []string{"svc-Vault", "svc-Conclave", "resetter"} {
		d.dc.Change(t, testsamba.User("CN="+name+",CN=Users,"+testsamba.Base, name, "userPrincipalName: "+name+"@"+testsamba.Domain))
	}
	d.dc.Change(t, "dn: CN=Domain Admins,CN=Users,"+testsamba.Base+"\nchangetype: modify\nadd: member\nmember: CN=resetter,CN=Users,"+testsamba.Base+"\n")
	p.write("sys/mounts/ad", object{"type": "ldap"})
	p.write("ad/config", object{"schema": "ad", "url": d.dc.URL, "starttls": true, "certificate": d.dc.Authority, "binddn": "resetter",
		"upndomain": testsamba.Domain, "bindpass": testsamba.Password, "userdn": "CN=Users," + testsamba.Base})
	p.same("GET", "ad/config", nil, "userattr", "schema")
	for _, s := range p.both() {
		name := "svc-" + s.name + "@" + testsamba.Domain
		if s.name == "Conclave" {
			s.rejects("ad/static-role/own", object{"username": "resetter@" + testsamba.Domain, "rotation_period": "1h"}, "rotate-root")
			s.write("ad/rotate-root", nil)
		}
		s.write("ad/static-role/app", object{"username": name, "rotation_period": "1h"})
		s.write("ad/rotate-role/app", nil)
		got := s.read("ad/static-cred/app")
		if !binds(t, d.dc.URL, d.dc.Authority, name, got.text("password")) || got.text("last_password") == "" {
			t.Errorf("%s: the rotated password does not work", s.name)
		}
	}
}
