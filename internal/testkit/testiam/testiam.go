// Package testiam is an in-process stand-in for one AWS account's IAM and STS, as far as engine/aws uses them. It follows a test's clock,
// returns one element on each page, and knows a caller by the access key's ID: it checks no signature and evaluates no policy.
// Package testmoto runs a complete emulator instead.
//
// Start at New. The actions of its testfault.Hook are those of the API, such as "CreateUser".
package testiam

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testfault"
	"github.com/conclave-secrets/conclave/internal/testkit/testnet"
)

// AdminUser is the user that a new account has.
const AdminUser = "admin"

// A Key is an access key.
type Key struct {
	ID, Secret, User string
	Created          time.Time
	Used             bool
	// Recorded is the last use that IAM shows. It records only the first in 15 minutes.
	Recorded time.Time
	Inactive bool
}

// Policies belong to a user or a group.
type Policies struct {
	Attached []string          // ARNs
	Inline   map[string]string // documents by name
}

// A User is an IAM user.
type User struct {
	Policies
	ID, Path, Boundary string
	Groups             []string
	Tags               map[string]string
}

// A Session is a set of temporary credentials.
type Session struct {
	ID, Secret, Token, ARN string
	Expires                time.Time
	// Request has the parameters with which it was started, such as Action and DurationSeconds.
	Request url.Values
}

// A Server serves both APIs at URL.
type Server struct {
	testfault.Hook
	URL string
	// Admin is the first key of AdminUser.
	Admin Key

	mu sync.Mutex
	// The fields below may be used in Change.
	Account  string
	Users    map[string]*User
	Groups   map[string]Policies
	Keys     []*Key
	Sessions []*Session
	// MaxSession shortens longer sessions, unless it is 0.
	MaxSession time.Duration
	// Propagation is how much later than STS the IAM API accepts a new key other than Admin.
	Propagation time.Duration

	now    func() time.Time
	serial int
}

// New starts a server, until the test ends.
func New(t testing.TB, now func() time.Time) *Server {
	s := &Server{Account: "123456789012", Users: map[string]*User{}, Groups: map[string]Policies{}, now: now}
	s.AddUser(AdminUser)
	s.Admin = s.AddKey(AdminUser)
	server := testnet.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Date", now().UTC().Format(http.TimeFormat))
		s.Next(r.FormValue("Action")).Respond(w, r, t.Context().Done(), func(w http.ResponseWriter) { s.Change(func() { s.serve(w, r) }) }, reject)
	}))
	s.URL = server.URL
	return s
}

// Config returns the body of the engine's config/root.
func (s *Server) Config() string {
	return fmt.Sprintf(`{"access_key": %q, "secret_key": %q, "iam_endpoint": %q, "sts_endpoint": %[3]q}`, s.Admin.ID, s.Admin.Secret, s.URL)
}

// Connection returns the body of a connection.
func (s *Server) Connection() string {
	return fmt.Sprintf(`{"type": "aws", "url": %q, "region": "us-east-1", "access_key_id": %q, "secret_access_key": %q}`, s.URL, s.Admin.ID, s.Admin.Secret)
}

// Change runs a function while no request is served.
func (s *Server) Change(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

// AddUser creates a user, as a person would.
func (s *Server) AddUser(name string) { s.Change(func() { s.addUser(name) }) }

// AddKey creates an access key, as a person would.
func (s *Server) AddKey(user string) (k Key) {
	s.Change(func() { k = *s.addKey(user) })
	return k
}

// UserNames lists the users other than AdminUser.
func (s *Server) UserNames() (names []string) {
	s.Change(func() { names = slices.Sorted(maps.Keys(s.Users)) })
	return slices.DeleteFunc(names, func(name string) bool { return name == AdminUser })
}

// KeyIDs lists the access keys of a user, also inactive ones, the oldest first.
func (s *Server) KeyIDs(user string) (ids []string) {
	s.Change(func() { ids = s.keyIDs(user) })
	return ids
}

// Accepts reports whether an access key or a session works now.
func (s *Server) Accepts(id, secret string) (valid bool) {
	s.Change(func() {
		k, session := s.key(id), s.session(id)
		valid = k != nil && !k.Inactive && k.Secret == secret || session != nil && session.Secret == secret
	})
	return valid
}

func (s *Server) newID(prefix string) string {
	s.serial++
	return fmt.Sprintf("%s%016d", prefix, s.serial)
}

func (s *Server) addUser(name string) *User {
	s.Users[name] = &User{ID: s.newID("AIDA"), Path: "/", Inline: map[string]string{}, Tags: map[string]string{}}
	return s.Users[name]
}

// addKey returns a key whose secret has 40 characters, like a real one.
func (s *Server) addKey(user string) *Key {
	k := &Key{ID: s.newID("AKIA"), Secret: s.newID("cAnArY0secret0access0key"), User: user, Created: s.now()}
	s.Keys = append(s.Keys, k)
	return k
}

func (s *Server) keyIDs(user string) (ids []string) {
	for _, k := range s.Keys {
		if k.User == user {
			ids = append(ids, k.ID)
		}
	}
	return ids
}

func (s *Server) key(id string) *Key {
	if i := slices.IndexFunc(s.Keys, func(k *Key) bool { return k.ID == id }); i >= 0 {
		return s.Keys[i]
	}
	return nil
}

// session returns a session that has not expired, or nil.
func (s *Server) session(id string) *Session {
	if i := slices.IndexFunc(s.Sessions, func(k *Session) bool { return k.ID == id && s.now().Before(k.Expires) }); i >= 0 {
		return s.Sessions[i]
	}
	return nil
}

// userARN takes a user that does not exist for the account's root user.
func (s *Server) userARN(name string) string {
	if u := s.Users[name]; u != nil {
		return "arn:aws:iam::" + s.Account + ":user" + u.Path + name
	}
	return "arn:aws:iam::" + s.Account + ":root"
}

// caller returns the ARN of a request's signer, or "".
func (s *Server) caller(r *http.Request, atSTS bool) string {
	_, id, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
	id, _, _ = strings.Cut(id, "/")
	if k := s.key(id); k != nil && !k.Inactive && (atSTS || k.ID == s.Admin.ID || s.now().Sub(k.Created) >= s.Propagation) {
		k.Used = true
		if s.now().Sub(k.Recorded) >= 15*time.Minute {
			k.Recorded = s.now()
		}
		return s.userARN(k.User)
	}
	if session := s.session(id); session != nil && session.Token == r.Header.Get("X-Amz-Security-Token") {
		return session.ARN
	}
	return ""
}
