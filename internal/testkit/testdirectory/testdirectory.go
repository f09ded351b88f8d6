// Package testdirectory is an in-process stand-in for an LDAP server, as far as engine/ldap uses one: simple binds, StartTLS, searches for
// one attribute's value, and password changes in the ways of OpenLDAP and Active Directory. Any bound account may change any password.
// Packages testldap and testsamba run real servers instead.
//
// Start at New. The actions of its testfault.Hook are "bind", "search", "modify", "passwd" and "starttls". A fault's Status below 100 is an
// LDAP result code, and its Body is sent as it is before the connection ends.
package testdirectory

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testfault"
	"github.com/conclave-secrets/conclave/internal/testkit/testnet"
)

// The entries of a new directory.
const (
	Base          = "dc=example,dc=com"
	People        = "ou=people," + Base
	Admin         = "cn=admin," + Base
	AdminPassword = "cAnArY-password-of-the-engine"
)

// An Entry is an account.
type Entry struct {
	DN, Password string
	Attributes   map[string]string
	// Locked makes every bind fail.
	Locked bool
}

// A Server listens at URL.
type Server struct {
	testfault.Hook
	URL string

	mu sync.Mutex
	// The fields below may be used in Change.
	Entries []*Entry
	// TLS is for StartTLS, which fails without it. With LDAPS, each connection starts with a handshake instead.
	TLS   *tls.Config
	LDAPS bool
	// History rejects a change to the current password, as a password policy does.
	History bool

	serial int
}

// New starts a server that has the entry Admin, and a Person for each name, until the test ends.
func New(t testing.TB, people ...string) *Server {
	listener := testnet.Listen(t)
	s := &Server{URL: "ldap://" + listener.Addr().String()}
	s.Add(Admin, AdminPassword)
	for _, name := range people {
		s.Add(Person(name), FirstPassword(name))
	}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { s.serve(t.Context(), conn) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	return s
}

// Person returns the DN of an account below People.
func Person(name string) string { return "cn=" + name + "," + People }

// FirstPassword returns the password that New gives to a person.
func FirstPassword(name string) string { return "cAnArY-first-password-of-" + name }

// Config returns the body of the engine's config.
func (s *Server) Config() string {
	return fmt.Sprintf(`{"url": %q, "binddn": %q, "bindpass": %q, "userdn": %q}`, s.URL, Admin, AdminPassword, People)
}

// Change runs a function while no request is served.
func (s *Server) Change(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

// Add creates an entry with an entryUUID. The value in its first RDN becomes its cn, its sAMAccountName and, with @example.com, its
// userPrincipalName. The entry may be modified in Change.
func (s *Server) Add(dn, password string) *Entry {
	name, _, _ := strings.Cut(dn[strings.IndexByte(dn, '=')+1:], ",")
	e := &Entry{DN: dn, Password: password, Attributes: map[string]string{"cn": name, "sAMAccountName": name, "userPrincipalName": name + "@example.com"}}
	s.Change(func() {
		s.serial++
		e.Attributes["entryUUID"] = fmt.Sprintf("00000000-0000-4000-8000-%012d", s.serial)
		s.Entries = append(s.Entries, e)
	})
	return e
}

// Accepts reports whether a bind with this name and password succeeds.
func (s *Server) Accepts(name, password string) (valid bool) {
	s.Change(func() { valid = s.binds(name, password) })
	return valid
}

// Password returns the password of an entry, or "".
func (s *Server) Password(dn string) (password string) {
	s.Change(func() {
		if e := s.entry(dn); e != nil {
			password = e.Password
		}
	})
	return password
}

// entry ignores the differences in spelling that servers ignore: case, and spaces after commas.
func (s *Server) entry(dn string) *Entry {
	return s.find(func(e *Entry) bool { return normal(e.DN) == normal(dn) })
}

func normal(dn string) string { return strings.ToLower(strings.ReplaceAll(dn, ", ", ",")) }

func (s *Server) find(matches func(*Entry) bool) *Entry {
	if i := slices.IndexFunc(s.Entries, matches); i >= 0 {
		return s.Entries[i]
	}
	return nil
}

// binds takes a DN or, as Active Directory does, a userPrincipalName, NAME@example.com or DOMAIN\NAME.
func (s *Server) binds(name, password string) bool {
	e := s.entry(name)
	logon := strings.TrimSuffix(name[strings.LastIndexByte(name, '\\')+1:], "@example.com")
	for _, by := range [][2]string{{"userPrincipalName", name}, {"sAMAccountName", logon}} {
		if e == nil {
			e = s.find(func(e *Entry) bool { return e.has(by[0], by[1]) })
		}
	}
	return e != nil && !e.Locked && password != "" && e.Password == password
}

func (e *Entry) has(attribute, value string) bool {
	for name, own := range e.Attributes {
		if strings.EqualFold(name, attribute) && strings.EqualFold(own, value) {
			return true
		}
	}
	return false
}
