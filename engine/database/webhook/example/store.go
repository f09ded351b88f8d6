package main

import (
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// store has the users of the service, in a file that is rewritten with each change.
type store struct {
	file string
	mu   sync.Mutex // guards what follows, and the users in it

	Users map[string]*user `json:"users"`
}

type user struct {
	Passwords []verifier `json:"passwords"`
	Until     time.Time  `json:"until"` // zero: without end
	Groups    []string   `json:"groups"`
	Admin     bool       `json:"admin"` // may change users
	Used      time.Time  `json:"-"`     // the last login since the service has started
}

// groups are those that a user can be in.
var groups = []string{"readers", "writers"}

var (
	errNoSuchUser = errors.New("there is no such user")
	errTaken      = errors.New("there is a user of that name")
	errGroup      = errors.New("there is no such group")
)

func open(file string) (*store, error) {
	s := &store{file: file, Users: map[string]*user{}}
	text, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(text, s); err != nil {
		return nil, fmt.Errorf("%s has no users that can be read: %w", file, err)
	}
	for _, u := range s.Users {
		u.Used = time.Now()
	}
	return s, nil
}

// save replaces the whole file, so that a crash leaves either the old or the new one.
func (s *store) save() error {
	text, err := json.MarshalIndent(s, "", "\t")
	if err != nil {
		return err
	}
	if err := os.WriteFile(s.file+".new", text, 0o600); err != nil {
		return err
	}
	return os.Rename(s.file+".new", s.file)
}

// login returns the user if the password is right; otherwise nil.
func (s *store) login(name, password string) *user {
	u := s.Users[name]
	if u == nil || !u.Until.IsZero() && time.Now().After(u.Until) || !slices.ContainsFunc(u.Passwords, func(v verifier) bool { return v.is(password) }) {
		return nil
	}
	u.Used = time.Now()
	return u
}

// lastUsed is the response to last_used. The store forgets logins at a restart, so it takes that for one.
func (s *store) lastUsed(name string) (map[string]any, error) {
	u := s.Users[name]
	if u == nil {
		return nil, errNoSuchUser
	}
	if u.Used.IsZero() {
		return map[string]any{"used": false}, nil
	}
	return map[string]any{"used": true, "seconds_ago": time.Since(u.Used).Seconds()}, nil
}

func (s *store) create(name, password string, until time.Time, in []string) error {
	for _, group := range in {
		if !slices.Contains(groups, group) {
			return errGroup
		}
	}
	if s.Users[name] != nil {
		return errTaken
	}
	made := &user{Until: until, Groups: in}
	made.set(password)
	s.Users[name] = made
	return s.save()
}

func (s *store) addAdmin(name, password string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	made := &user{Admin: true}
	made.set(password)
	s.Users[name] = made
	return s.save()
}

// change changes a user who was made here. Admins change only themselves, by rotate.
func (s *store) change(name string, f func(*user)) error {
	u := s.Users[name]
	if u == nil || u.Admin {
		return errNoSuchUser
	}
	f(u)
	return s.save()
}

func (s *store) drop(name string) error {
	if u := s.Users[name]; u != nil && !u.Admin {
		delete(s.Users, name)
	}
	return s.save()
}

// names returns at most a hundred names that begin with prefix and follow after.
func (s *store) names(prefix, after string) []string {
	found := []string{}
	for _, name := range slices.Sorted(maps.Keys(s.Users)) {
		if strings.HasPrefix(name, prefix) && name > after && len(found) < 100 {
			found = append(found, name)
		}
	}
	return found
}

func (u *user) set(passwords ...string) {
	u.Passwords = nil
	for _, p := range passwords {
		salt := make([]byte, 16)
		rand.Read(salt)
		u.Passwords = append(u.Passwords, verifier{salt, derived(p, salt)})
	}
}

// A verifier is what the file has of a password.
type verifier struct {
	Salt []byte `json:"salt"`
	Key  []byte `json:"key"`
}

func (v verifier) is(password string) bool {
	return subtle.ConstantTimeCompare(v.Key, derived(password, v.Salt)) == 1
}

// derived makes guessing slow. Its cost is enough for random passwords, but not for passwords that people
// choose.
func derived(password string, salt []byte) []byte {
	key, err := pbkdf2.Key(sha256.New, password, salt, 10_000, sha256.Size)
	if err != nil {
		panic(err) // the lengths are right
	}
	return key
}
