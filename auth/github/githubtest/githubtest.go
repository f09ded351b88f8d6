// Package githubtest is a mock of the parts of GitHub's REST API that a login uses.
package githubtest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testnet"
)

// Organizations are the ids of the organizations that exist.
var Organizations = map[string]int{"acme": 7, "other": 8}

// A User is the owner of a personal access token.
type User struct {
	Login string
	Teams map[string][]string // display names, by organization; a key alone makes the user a member
}

// A Server is GitHub Enterprise Server on loopback. It returns lists in pages of two.
type Server struct {
	URL string // the value for base_url

	mu      sync.Mutex
	users   map[string]User // guarded by mu; by token
	failing string          // guarded by mu
}

// Start starts a server without users, until its test ends.
func Start(t testing.TB) *Server {
	s := &Server{users: map[string]User{}}
	server := testnet.Serve(t, http.StripPrefix("/api/v3", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, body := s.respond(w.Header(), r)
		w.WriteHeader(status)
		if err := json.NewEncoder(w).Encode(body); err != nil {
			t.Error(err)
		}
	})))
	s.URL = server.URL + "/api/v3"
	return s
}

// Set issues a token, or changes its user. The zero User revokes it.
func (s *Server) Set(token string, u User) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.users[token] = u
}

// Fail makes requests fail with status 502 if their URL contains text; "" ends that.
func (s *Server) Fail(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failing = text
}

type object = map[string]any

func (s *Server) respond(header http.Header, r *http.Request) (int, any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	organization := func(name string) object { return object{"login": name, "id": Organizations[name]} }
	u := s.users[strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")]
	switch name, public := strings.CutPrefix(r.URL.Path, "/orgs/"); {
	case s.failing != "" && strings.Contains(r.URL.String(), s.failing):
		return http.StatusBadGateway, object{"message": "Server Error"}
	case public && Organizations[name] == 0:
		return http.StatusNotFound, object{"message": "Not Found"}
	case public:
		return http.StatusOK, organization(name)
	case u.Login == "":
		return http.StatusUnauthorized, object{"message": "Bad credentials"}
	case r.URL.Path == "/user":
		return http.StatusOK, object{"login": u.Login, "id": 1}
	}
	list := []object{}
	for _, name := range []string{"other", "acme"} {
		teams, member := u.Teams[name]
		if member && r.URL.Path == "/user/orgs" {
			list, teams = append(list, organization(name)), nil
		}
		for _, team := range teams {
			list = append(list, object{"name": team, "slug": strings.ToLower(strings.ReplaceAll(team, " ", "-")), "organization": organization(name)})
		}
	}
	page, err := strconv.Atoi(r.FormValue("page"))
	if err != nil {
		page = 1
	}
	if 2*page < len(list) {
		header.Set("Link", fmt.Sprintf(`<%s%s?page=%d>; rel="next"`, s.URL, r.URL.Path, page+1))
	}
	return http.StatusOK, list[min(2*page-2, len(list)):min(2*page, len(list))]
}
