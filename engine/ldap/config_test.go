package ldap

import (
	"maps"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testdirectory"
	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
)

type object = map[string]any

// newDirectory returns a mount that is configured for a stand-in with the accounts app and twin.
func newDirectory(t *testing.T) (*testmount.Mount, *testdirectory.Server) {
	m, s := testmount.New(t, New()), testdirectory.New(t, "app", "twin")
	m.Write("config", s.Config()).Warns()
	return m, s
}

func configWith(changes object) object {
	config := object{"binddn": "cn=engine", "bindpass": "secret"}
	maps.Copy(config, changes)
	return config
}

func TestConfigurationIsChecked(t *testing.T) {
	_, cert, key := newCertificate(t)
	servers := func(n int) string { return strings.Repeat("ldap://localhost, ", n-1) + "ldaps://localhost" }
	for _, c := range []struct {
		changes object
		want    string
	}{
		{object{"schema": "racf"}, "schema must be"},
		{object{"credential_type": "phrase"}, "must be password"},
		{object{"binddn": ""}, "binddn is missing"},
		{object{"userattr": "cn=a)(b"}, "name of an attribute"},
		{object{"userdn": strings.Repeat("n", 64<<10)}, ""},
		{object{"userdn": strings.Repeat("n", 64<<10+1)}, "limit of 64 KiB"},
		{object{"password_policy": "missing"}, "password_policy does not exist"},
		{object{"url": servers(16)}, ""},
		{object{"url": servers(17)}, "url must have"},
		{object{"url": "https://localhost"}, "url must have"},
		{object{"url": "ldap://"}, "url must have"},
		{object{"url": "ldap://%"}, "url must have"},
		{object{"url": "ldap://ann:secret@localhost"}, "url must have"},
		{object{"tls_min_version": "tls10"}, ""},
		{object{"tls_min_version": "ssl3"}, "tls_min_version"},
		{object{"certificate": "x"}, "holds no certificate"},
		{object{"client_tls_cert": cert, "client_tls_key": key}, ""},
		{object{"client_tls_cert": cert}, "a certificate and its key"},
		{object{"client_tls_key": key}, "a certificate and its key"},
	} {
		if m := testmount.New(t, New()); !m.Write("config", configWith(c.changes)).Accepted(c.want) {
			m.Read("config").NotFound()
		}
	}
}

func TestConfigurationHasDefaultsAndHidesItsPassword(t *testing.T) {
	for schema, want := range map[string][]string{"": {"schema=openldap", "userattr=cn"}, "ad": {"schema=ad", "userattr=userPrincipalName"}} {
		m := testmount.New(t, New())
		m.Write("config", configWith(object{"schema": schema})).Warns()
		m.Read("config").Has(want...).Has("url=ldap://127.0.0.1", "tls_min_version=tls12", "connection_timeout=30", "request_timeout=90", "bindpass=")
	}
}

func TestUnprotectedPasswordsCauseAWarning(t *testing.T) {
	for _, c := range []struct {
		url                       string
		startTLS, insecure, warns bool
	}{
		{url: "ldap://localhost", insecure: true},
		{url: "ldaps://ldap.example.com"},
		{url: "ldap://ldap.example.com", startTLS: true},
		{url: "ldap://localhost,ldap://ldap.example.com", warns: true},
		{url: "ldaps://ldap.example.com", insecure: true, warns: true},
	} {
		r := testmount.New(t, New()).Write("config", configWith(object{"url": c.url, "starttls": c.startTLS, "insecure_tls": c.insecure}))
		r.Warns(map[bool][]string{true: {"can read the passwords"}}[c.warns]...)
	}
}

func TestStoredPasswordsAreNotSentElsewhere(t *testing.T) {
	m, s := newDirectory(t)
	m.Write("config", `{"userattr": "sAMAccountName"}`).OK()
	m.Write("config", `{"insecure_tls": true}`).Denied("send bindpass again")
	m.Write("config", `{"url": "ldap://localhost", "bindpass": "other"}`).OK()
	m.Write("config", `{"url": "ldaps://localhost", "bindpass": ""}`).Warns("has no credential")
	m.Write("config", object{"url": s.URL}).OK()
	m.Write("static-role/app", appRole).Invalid("has no credential")
	m.Write("rotate-root", nil).Invalid("has no credential")
	m.Write("config", object{"bindpass": testdirectory.AdminPassword + "\r\n"}).Warns()
	m.Write("static-role/app", appRole).OK()

	m.Write("config", `{"url": "ldap://localhost", "bindpass": "other"}`).Denied("passwords of static roles")
	m.Delete("config").Warns("not rotated until")
	m.Write("rotate-role/app", nil).Invalid("has no credential")
	m.Write("config", s.Config()).Denied("passwords of static roles")
	m.Sudo = true
	m.Write("config", s.Config()).OK()
	m.Write("config", `{"insecure_tls": true}`).OK()
	m.Delete("static-role/app").OK()
	m.Delete("config").Warns()
	m.Read("config").NotFound()
}
