package ldap

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/auth/ldap/wire"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testdirectory"
	"github.com/conclave-secrets/conclave/internal/testkit/testfault"
	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
)

// newCertificate returns a self-signed certificate for 127.0.0.1.
func newCertificate(t *testing.T) (pair tls.Certificate, certPEM, keyPEM string) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{SerialNumber: big.NewInt(1), IPAddresses: []net.IP{{127, 0, 0, 1}}, NotAfter: time.Now().Add(time.Hour)}
	cert, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{cert}, PrivateKey: key}, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})),
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
}

func result(code wire.Result) testfault.Fault { return testfault.Rejected(int(code), "") }

func wantActions(t *testing.T, s *testdirectory.Server, want string) {
	t.Helper()
	if got := strings.Join(s.Actions(), " "); got != want {
		t.Errorf("got the requests %q, want %q", got, want)
	}
}

func TestPasswordsAreSentOnlyAfterTheHandshake(t *testing.T) {
	pair, cert, key := newCertificate(t)
	for name, c := range map[string]struct {
		ldaps   bool
		changes object
		server  *tls.Config
		want    string
	}{
		"ldaps":    {true, object{"certificate": cert, "starttls": true}, &tls.Config{}, ""},
		"StartTLS": {false, object{"certificate": cert, "starttls": true}, &tls.Config{MaxVersion: tls.VersionTLS12}, ""},
		"insecure": {true, object{"insecure_tls": true}, &tls.Config{}, ""},
		"client certificate": {true, object{"certificate": cert, "client_tls_cert": cert, "client_tls_key": key}, &tls.Config{ClientAuth: tls.RequireAnyClientCert},
			""},
		"unknown CA":  {true, nil, &tls.Config{}, "the CA in the field certificate"},
		"old version": {true, object{"certificate": cert, "tls_min_version": "tls13"}, &tls.Config{MaxVersion: tls.VersionTLS12}, "server 1"},
		"no StartTLS": {false, object{"starttls": true}, nil, "server 1: it returned LDAP result 2"},
	} {
		m, s := newDirectory(t)
		if c.server != nil {
			c.server.Certificates = []tls.Certificate{pair}
		}
		s.Change(func() { s.TLS, s.LDAPS = c.server, c.ldaps })
		m.Sudo = true
		m.Write("config", c.changes).OK()
		if c.ldaps {
			m.Write("config", object{"url": strings.Replace(s.URL, "ldap:", "ldaps:", 1)}).OK()
		}
		r := m.Write("rotate-root", nil)
		if c.want == "" {
			r.OK()
		} else {
			r.Outside(c.want)
		}
		if got := s.Actions(); slices.Contains(got, "bind") != (c.want == "") || slices.Contains(got, "starttls") == c.ldaps {
			t.Errorf("%s: got the requests %v", name, got)
		}
	}
}

func TestTheNextServerIsTriedOnlyIfOneFails(t *testing.T) {
	for _, c := range []struct {
		action   string
		fault    testfault.Fault
		rejected string
	}{
		{"bind", testfault.Throttled, ""},
		{"bind", testfault.Null, ""},
		{"bind", testfault.Truncated, ""},
		{"search", testfault.Failed, ""},
		{"passwd", result(wire.Referral), ""},
		{"bind", result(wire.InvalidCredentials), "binding as binddn: it rejected"},
		{"search", testfault.Denied, "searching: binddn lacks the permission"},
		{"passwd", result(wire.Unwilling), "requires TLS"},
		{"passwd", result(wire.ConstraintViolation), "password policy forbids it"},
	} {
		m, first := newDirectory(t)
		second := testdirectory.New(t, "app")
		m.Write("config", object{"url": first.URL + "," + second.URL, "bindpass": testdirectory.AdminPassword}).OK()
		m.Write("static-role/app", importedRole).OK()
		first.Fail(c.action, -1, c.fault)
		m.Write("rotate-role/app", nil)
		if c.rejected != "" {
			m.Write("rotate-role/app", nil).Outside(c.rejected)
			wantActions(t, second, "")
		} else if second.Accepts(appDN, testdirectory.FirstPassword("app")) {
			t.Errorf("%+v: the second server did not get the password", c)
		}
	}
}

func TestASilentServerDoesNotUseUpTheTimeOfTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, first := newDirectory(t)
		second := testdirectory.New(t, "app")
		m.Write("config", object{"url": first.URL + "," + second.URL, "bindpass": testdirectory.AdminPassword, "connection_timeout": "1h"}).OK()
		first.Fail("", -1, testfault.Slow)
		m.Write("static-role/app", importedRole).OK()
		wantActions(t, second, "bind search")
	})
}

func TestAFailureNamesEachServer(t *testing.T) {
	m, first := newDirectory(t)
	second := testdirectory.New(t)
	m.Write("config", object{"url": first.URL + "," + second.URL, "bindpass": testdirectory.AdminPassword}).OK()
	first.Fail("", -1, testfault.Throttled)
	second.Fail("", -1, testfault.Body("HTTP/1.1 400 Bad Request"))
	m.Write("static-role/app", appRole).Outside("server 1: it returned LDAP result 51; server 2: its response is not valid LDAP")
}

func TestASilentServerEndsTheRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const short, long = engine.Duration(time.Millisecond), engine.Duration(time.Hour)
		for action, timeouts := range map[string][2]engine.Duration{"bind": {short, long}, "search": {long, short}} {
			m, s := newDirectory(t)
			f := &config{}
			f.URL, f.BindDN, f.BindPass, f.UserDN = s.URL, testdirectory.Admin, testdirectory.AdminPassword, testdirectory.People
			f.complete()
			f.ConnectWithin, f.AnswerWithin = timeouts[0], timeouts[1]
			m.Call(func(c *engine.Call) error { return engine.PutJSON(c, configPath, f) }).OK() // a request cannot set less than a second
			s.Fail(action, -1, testfault.Slow)
			m.Write("static-role/app", appRole).Outside("does not respond in time")
		}
		m, s := newDirectory(t)
		ctx, cancel := context.WithCancel(t.Context())
		m.Context = ctx
		m.Write("config", `{"connection_timeout": "1h"}`).OK()
		s.Inject(func(string) testfault.Fault { cancel(); return testfault.Slow })
		m.Write("static-role/app", appRole).Outside("does not respond in time")
	})
}

func TestEachServerGetsThePasswordInItsOwnWay(t *testing.T) {
	for _, c := range []struct {
		schema string
		passwd testfault.Fault
		want   string
	}{
		{"openldap", testfault.Fault{}, "bind passwd bind"},
		{"openldap", result(2), "bind passwd modify bind"}, // it lacks Password Modify
		{"ad", testfault.Fault{}, "bind modify bind"},
	} {
		m, s := newDirectory(t)
		m.Write("config", object{"schema": c.schema}).OK()
		s.Fail("passwd", -1, c.passwd)
		m.Write("rotate-root", nil).OK()
		wantActions(t, s, c.want)
	}
}

func TestTheEnginesAccountIsKnownByAnyOfItsNames(t *testing.T) {
	for _, c := range []struct{ bindDN, domain, without string }{
		{bindDN: "CN=Admin, DC=example, DC=com", domain: "example.com"},
		{bindDN: "admin", domain: "example.com", without: "sAMAccountName"},
		{bindDN: "Admin@example.com", domain: "other.example", without: "sAMAccountName"},
		{bindDN: "admin@example.com", without: "userPrincipalName"},
		{bindDN: `EXAMPLE\admin`},
		{bindDN: "admin"},
	} {
		m, s := newDirectory(t)
		s.Change(func() { delete(s.Entries[0].Attributes, c.without) })
		m.Write("config", object{"binddn": c.bindDN, "upndomain": c.domain, "userdn": testdirectory.Base}).OK()
		m.Write("static-role/own", `{"username": "admin", "rotation_period": "24h"}`).Invalid("the account is binddn")
		m.Write("rotate-root", nil).OK()
		m.Write("static-role/app", appRole).OK()
		if s.Accepts(testdirectory.Admin, testdirectory.AdminPassword) {
			t.Errorf("%+v: the former password still works", c)
		}
	}
	m, _ := newDirectory(t)
	m.Write("config", `{"binddn": "admin"}`).OK()
	m.Write("rotate-root", nil).Outside("no entry matches binddn below userdn")
	testmount.New(t, New()).Write("rotate-root", nil).Invalid("has no credential")
}
