package conformance_test

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
)

const firstPassword = "cAnArY-first-password"

// A userService is the counterpart of engine/database/webhook.
type userService struct {
	mu        sync.Mutex
	passwords map[string][]string // by user
}

func newUserService(users ...string) *userService {
	s := &userService{passwords: map[string][]string{}}
	for _, name := range users {
		s.passwords[name] = []string{firstPassword}
	}
	return s
}

func (s *userService) Accepts(name, password string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.passwords[name], password)
}

// Passwords counts the valid passwords of all users.
func (s *userService) Passwords() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(slices.Concat(slices.Collect(maps.Values(s.passwords))...))
}

func (s *userService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var q struct{ Action, Name, Password, Current, Prefix, After string }
	user, password, _ := r.BasicAuth()
	if !s.Accepts(user, password) || json.NewDecoder(r.Body).Decode(&q) != nil {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	names := []string{}
	switch q.Action {
	case "create", "set_password":
		s.passwords[q.Name] = []string{q.Password}
	case "add_password":
		s.passwords[q.Name] = []string{q.Current, q.Password}
	case "rotate":
		s.passwords[user] = []string{q.Password}
	case "drop":
		delete(s.passwords, q.Name)
	case "names":
		names = slices.DeleteFunc(slices.Sorted(maps.Keys(s.passwords)), func(name string) bool { return name <= q.After || !strings.HasPrefix(name, q.Prefix) })
	}
	_ = json.NewEncoder(w).Encode(map[string][]string{"names": names}) // the client may be gone
}
