// Package testldap runs OpenLDAP for tests, with TLS and a small directory. It starts so fast that each test has its own.
package testldap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
)

// The names in the directory.
const (
	Base   = "dc=example,dc=com"
	People = "ou=people," + Base
	Groups = "ou=groups," + Base
	Reader = "cn=reader," + Base // may do anything, with the server's Password
	// Password is every user's password.
	Password = "open sesame"
	// Odd is a user name with characters that are special in filters and distinguished names.
	Odd = `o(d)d*, \+one`
)

// Server is a running server. It shows nothing to anonymous clients, and treats a bind without a password as anonymous.
//
// A user named manager, if a test adds one, may change passwords.
//
// alice is in the groups Developers and unix. Developers is in engineering, and engineering and staff contain each other. A user
// named developers is in the group trap.
type Server struct {
	*testserver.Server
	SecureURL string // with ldaps://
	modify    string
}

const config = `include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/nis.schema
include /etc/ldap/schema/inetorgperson.schema
attributetype ( 1.2.840.113556.1.4.656 NAME 'userPrincipalName' EQUALITY caseIgnoreMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.15 )
modulepath /usr/lib/ldap
moduleload back_mdb
moduleload memberof
moduleload ppolicy
TLSCertificateFile server.crt
TLSCertificateKeyFile server.key
allow bind_anon_dn
database mdb
dbnosync
directory .
suffix %q
rootdn %q
rootpw %s
index objectClass,member,uniqueMember,memberUid,uid eq
access to attrs=userPassword by dn.exact="uid=manager,ou=people,dc=example,dc=com" write by anonymous auth
access to * by users read by anonymous auth
%s
overlay memberof
`

// Start starts a server for a test, or skips the test. directives are further lines of slapd.conf for the database.
func Start(t testing.TB, directives ...string) *Server {
	t.Helper()
	testenv.Extended(t)
	s, err := At(0, directives...)
	testserver.Need(t, err)
	t.Cleanup(func() {
		if err := s.Stop(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// At starts a server on a port of 127.0.0.1; 0: a free one. The caller stops it.
func At(port int, directives ...string) (_ *Server, err error) {
	slapd, errSlapd := testserver.Program("slapd")
	modify, errModify := testserver.Program("ldapmodify")
	secure, errPort := testport.Free(1)
	if err := cmp.Or(errSlapd, errModify, errPort); err != nil {
		return nil, err
	}
	made, err := testserver.New("OpenLDAP")
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, made.Stop(os.Kill))
		}
	}()
	s := &Server{made, "ldaps://" + secure[0], modify}
	s.Port = cmp.Or(port, s.Port)
	// The cleartext password of a server that lives for one test is in its folder, which only it can read.
	if err := errors.Join(s.Write("slapd.conf", fmt.Appendf(nil, config, Base, Reader, s.Password, strings.Join(directives, "\n"))),
		s.Write("password", []byte(s.Password))); err != nil {
		return nil, err
	}
	if err := s.Server.Start(func(context.Context) error { return s.change(os.DevNull) },
		slapd, "-d", "stats", "-f", s.Path("slapd.conf"), "-h", s.URL()+" "+s.SecureURL); err != nil {
		return nil, err
	}
	group := func(name string) string { return "cn=" + name + "," + Groups }
	odd := `uid=o(d)d*\2C \5C\2Bone,` + People
	return s, s.Apply("dn: " + Base + "\nobjectClass: domain\n\ndn: " + People + "\nobjectClass: organizationalUnit\n\ndn: " + Groups + "\nobjectClass: organizationalUnit\n\n" +
		Person("alice") + strings.Replace(Person("odd"), "uid=odd,"+People, odd, 1) + Group("odd", odd) +
		Group("Developers", "uid=alice,"+People) + Group("engineering", group("Developers"), group("staff")) + Group("staff", group("engineering")) +
		"dn: " + group("unix") + "\nobjectClass: posixGroup\ngidNumber: 1\nmemberUid: alice\n\n" +
		"dn: " + group("trap") + "\nobjectClass: posixGroup\ngidNumber: 2\nmemberUid: developers\nmemberUid: Developers\n")
}

// Stop kills the server, and removes its directory. After SIGTERM, slapd sometimes crashes while it shuts down.
func (s *Server) Stop() error { return s.Server.Stop(os.Kill) }

// URL is the server's address with ldap://.
func (s *Server) URL() string { return "ldap://" + s.Address() }

// Config returns what auth/ldap/config needs for this server.
func (s *Server) Config() map[string]any {
	return map[string]any{"url": s.URL(), "starttls": true, "certificate": s.Authority, "binddn": Reader, "bindpass": s.Password,
		"userdn": People, "userattr": "uid", "groupdn": Groups}
}

// Change is Apply for a test.
func (s *Server) Change(t testing.TB, ldif string) {
	t.Helper()
	testserver.Need(t, s.Apply(ldif))
}

// Apply applies LDIF. An entry without a changetype is added.
func (s *Server) Apply(ldif string) error {
	if err := s.Write("change.ldif", []byte(ldif)); err != nil {
		return err
	}
	return s.change(s.Path("change.ldif"))
}

func (s *Server) change(file string) error {
	return s.Run(s.modify, "-a", "-x", "-H", s.URL(), "-D", Reader, "-y", s.Path("password"), "-f", file)
}

// Person returns the LDIF of a user.
func Person(name string) string {
	return fmt.Sprintf("dn: uid=%s,%s\nobjectClass: inetOrgPerson\ncn: %[1]s\nsn: %[1]s\nmail: %[1]s@example.com\nuserPassword: %[3]s\n\n",
		name, People, Password)
}

// Group returns the LDIF of a group.
func Group(name string, members ...string) string {
	return fmt.Sprintf("dn: cn=%s,%s\nobjectClass: groupOfNames\nmember: %s\n\n", name, Groups, strings.Join(members, "\nmember: "))
}
