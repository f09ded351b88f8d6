package testprovider

import (
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// serveGitLab has the project acme/shop. Its tokens are also those of the group acme and of the user 5.
func (s *Service) serveGitLab(mux *http.ServeMux) {
	handle := func(method, path string, serve http.HandlerFunc) {
		mux.HandleFunc(method+" /api/v4"+path, func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Private-Token") != Admin {
				fail(w, http.StatusUnauthorized)
			} else if project := r.PathValue("project"); project != "" && project != "acme/shop" {
				fail(w, http.StatusNotFound)
			} else {
				serve(w, r)
			}
		})
	}
	handle("GET", "/user", func(w http.ResponseWriter, _ *http.Request) { respond(w, http.StatusOK, object{"username": "deploy"}) })
	mux.HandleFunc("GET /api/v4/personal_access_tokens/self", func(w http.ResponseWriter, r *http.Request) {
		if k := s.use(r.Header.Get("Private-Token")); k == nil {
			fail(w, http.StatusUnauthorized)
		} else {
			respond(w, http.StatusOK, gitlabToken(k, true))
		}
	})
	for _, dir := range []string{"/projects/{project}/access_tokens", "/groups/acme/access_tokens", "/personal_access_tokens"} {
		handle("GET", dir, s.listTokens)
		handle("GET", dir+"/{id}", s.getToken)
		handle("POST", strings.Replace(dir, "/personal", "/users/5/personal", 1), s.createToken)
		handle("DELETE", dir+"/{id}", func(w http.ResponseWriter, r *http.Request) {
			if s.remove(r.PathValue("id")) {
				w.WriteHeader(http.StatusNoContent)
			} else {
				fail(w, http.StatusBadRequest)
			}
		})
	}
	const variables = "/projects/{project}/variables"
	handle("GET", variables, func(w http.ResponseWriter, _ *http.Request) { respond(w, http.StatusOK, []object{}) })
	handle("POST", variables, s.variable)
	for _, method := range []string{"GET", "PUT", "DELETE"} {
		handle(method, variables+"/{key}", s.variable)
	}
}

func gitlabToken(k *Key, active bool) object {
	id, _ := strconv.Atoi(k.ID) // create makes numbers
	return object{"id": id, "name": k.Label, "active": active, "user_id": 5, "scopes": []string{"read_api"}, "access_level": 20,
		"created_at": k.Created, "expires_at": k.Created.AddDate(0, 0, 90).Format(time.DateOnly)}
}

func (s *Service) listTokens(w http.ResponseWriter, r *http.Request) {
	page, _ := strconv.Atoi(r.FormValue("page")) // "" is the first
	from, tokens := (max(page, 1)-1)*pageSize, []object{}
	for _, k := range s.Keys[min(from, len(s.Keys)):min(from+pageSize, len(s.Keys))] {
		tokens = append(tokens, gitlabToken(k, true))
	}
	if from+pageSize < len(s.Keys) {
		w.Header().Set("X-Next-Page", strconv.Itoa(max(page, 1)+1))
	}
	respond(w, http.StatusOK, tokens)
}

func (s *Service) getToken(w http.ResponseWriter, r *http.Request) {
	for k := range s.deleted {
		if k.ID == r.PathValue("id") {
			respond(w, http.StatusOK, gitlabToken(k, false))
			return
		}
	}
	if k := s.find(r.PathValue("id")); k != nil {
		respond(w, http.StatusOK, gitlabToken(k, true))
	} else {
		fail(w, http.StatusNotFound)
	}
}

// createToken accepts only the scopes and role that its tokens have, and an expiry.
func (s *Service) createToken(w http.ResponseWriter, r *http.Request) {
	var q struct {
		Name    string
		Scopes  []string
		Level   int    `json:"access_level"`
		Expires string `json:"expires_at"`
	}
	if json.NewDecoder(r.Body).Decode(&q) != nil || strings.Join(q.Scopes, " ") != "read_api" || q.Expires == "" ||
		q.Level != 20 && !strings.Contains(r.URL.Path, "/users/") {
		fail(w, http.StatusBadRequest)
		return
	}
	k := s.create(q.Name)
	out := gitlabToken(k, true)
	out["token"] = k.Secret
	respond(w, http.StatusCreated, out)
}

func (s *Service) variable(w http.ResponseWriter, r *http.Request) {
	q := struct {
		Key, Value, Description string
		Masked, Raw             bool
	}{Key: r.PathValue("key")}
	sends := r.Method == http.MethodPost || r.Method == http.MethodPut
	if sends && (json.NewDecoder(r.Body).Decode(&q) != nil || !q.Raw || q.Masked && (len([]rune(q.Value)) < 8 || strings.ContainsAny(q.Value, " \n"))) {
		fail(w, http.StatusBadRequest)
		return
	}
	switch x := s.Secrets[q.Key]; {
	case r.Method == http.MethodPost && x != nil:
		fail(w, http.StatusBadRequest)
	case r.Method != http.MethodPost && x == nil:
		fail(w, http.StatusNotFound)
	case sends:
		s.write(q.Key, &Secret{Value: q.Value, Owner: q.Description})
		respond(w, http.StatusOK, object{"key": q.Key})
	case r.Method == http.MethodDelete:
		s.write(q.Key, nil)
		w.WriteHeader(http.StatusNoContent)
	default:
		respond(w, http.StatusOK, object{"key": q.Key, "value": x.Value, "description": x.Owner})
	}
}
