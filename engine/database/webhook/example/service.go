package main

import (
	"encoding/json"
	"errors"
	"log"
	"net/http"
	"time"
)

// service handles the plug-in's requests.
type service struct {
	users *store
	log   *log.Logger
}

// A request is what the plug-in sends. Its statements are those of a role, and each service decides what they
// mean. Here they are the names of the user's groups.
type request struct {
	Action     string    `json:"action"`
	Name       string    `json:"name"`
	Current    string    `json:"current"`
	Password   string    `json:"password"`
	Until      time.Time `json:"until"`
	Statements []string  `json:"statements"`
	Prefix     string    `json:"prefix"`
	After      string    `json:"after"`
}

// ServeHTTP implements http.Handler. It handles one request at a time, so that no other request can change the
// password between the login and a rotation.
func (s *service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var q request
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<20)).Decode(&q); err != nil {
		http.Error(w, "no JSON", http.StatusBadRequest)
		return
	}
	s.users.mu.Lock()
	defer s.users.mu.Unlock()
	name, password, _ := r.BasicAuth()
	who := s.users.login(name, password)
	if who == nil || !who.Admin && q.Action != "verify" {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	s.log.Printf("%s: %s %s", name, q.Action, q.Name) // never a password
	if q.Action == "names" {
		_ = json.NewEncoder(w).Encode(map[string][]string{"names": s.users.names(q.Prefix, q.After)})
		return
	}
	if q.Action == "last_used" {
		use, err := s.users.lastUsed(q.Name)
		if err != nil {
			w.WriteHeader(statusOf(err))
			return
		}
		_ = json.NewEncoder(w).Encode(use)
		return
	}
	w.WriteHeader(statusOf(s.do(who, q)))
}

func statusOf(err error) int {
	switch {
	case err == nil:
		return http.StatusNoContent
	case errors.Is(err, errNoSuchUser):
		return http.StatusNotFound
	case errors.Is(err, errTaken):
		return http.StatusConflict
	case errors.Is(err, errGroup):
		return http.StatusBadRequest
	case errors.Is(err, errors.ErrUnsupported):
		return http.StatusNotImplemented
	}
	log.Print(err)
	return http.StatusInternalServerError
}

func (s *service) do(who *user, q request) error {
	switch q.Action {
	case "verify":
		return nil
	case "create":
		return s.users.create(q.Name, q.Password, q.Until, q.Statements)
	case "renew":
		return s.users.change(q.Name, func(u *user) { u.Until = q.Until })
	case "drop":
		return s.users.drop(q.Name)
	case "set_password":
		return s.users.change(q.Name, func(u *user) { u.set(q.Password) })
	case "add_password":
		return s.users.change(q.Name, func(u *user) { u.set(q.Current, q.Password) })
	case "rotate":
		who.set(q.Password)
		return s.users.save()
	}
	return errors.ErrUnsupported
}
