package testprovider

import (
	"crypto/rand"
	"encoding/json"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/nacl/box"
)

var gitHubName = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// countBeside counts the secrets in the repository or environment of a name.
func (s *Service) countBeside(name string) (n int) {
	place := func(name string) string { return name[:strings.LastIndexByte(name, '/')+1] }
	for other := range s.Secrets {
		if place(other) == place(name) {
			n++
		}
	}
	return n
}

// serveGitHub has the repository acme/shop. The names of its environments' secrets begin with the environment and a slash.
func (s *Service) serveGitHub(t testing.TB, mux *http.ServeMux) {
	public, private, err := box.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	handle := func(method, path string, serve func(w http.ResponseWriter, r *http.Request, name string)) {
		mux.HandleFunc(method+" /github"+path, func(w http.ResponseWriter, r *http.Request) {
			name := r.PathValue("name")
			if r.Header.Get("Authorization") != "Bearer "+Admin && !s.isInstallation(r) {
				fail(w, http.StatusUnauthorized)
			} else if environment := r.PathValue("environment"); environment != "" {
				serve(w, r, environment+"/"+name)
			} else {
				serve(w, r, name)
			}
		})
	}
	handle("GET", "/user", func(w http.ResponseWriter, r *http.Request, _ string) {
		if s.isInstallation(r) {
			respond(w, http.StatusForbidden, object{"message": "Resource not accessible by integration"})
		} else {
			respond(w, http.StatusOK, object{"login": "deploy"})
		}
	})
	s.serveGitHubApp(mux)
	for _, dir := range []string{"/repos/acme/shop/actions/secrets/", "/repos/acme/shop/environments/{environment}/secrets/"} {
		handle("GET", dir+"public-key", func(w http.ResponseWriter, _ *http.Request, _ string) {
			respond(w, http.StatusOK, object{"key_id": "k1", "key": public[:]})
		})
		handle("GET", strings.TrimSuffix(dir, "/"), func(w http.ResponseWriter, _ *http.Request, name string) {
			secrets := []object{}
			for full, x := range s.Secrets {
				if own, ok := strings.CutPrefix(full, name); ok && !strings.Contains(own, "/") {
					secrets = append(secrets, object{"name": own, "created_at": x.Created.Format(time.RFC3339), "updated_at": x.Updated.Format(time.RFC3339)})
				}
			}
			respond(w, http.StatusOK, object{"total_count": len(secrets), "secrets": secrets})
		})
		handle("PUT", dir+"{name}", func(w http.ResponseWriter, r *http.Request, name string) {
			var q struct {
				Key   string `json:"key_id"`
				Value []byte `json:"encrypted_value"`
			}
			err := json.NewDecoder(r.Body).Decode(&q)
			if value, ok := box.OpenAnonymous(nil, q.Value, public, private); err != nil || !ok || q.Key != "k1" {
				fail(w, http.StatusUnprocessableEntity)
			} else if !gitHubName.MatchString(r.PathValue("name")) || strings.HasPrefix(strings.ToUpper(r.PathValue("name")), "GITHUB_") || len(value) > 48<<10 {
				fail(w, http.StatusUnprocessableEntity)
			} else if s.Secrets[name] == nil && s.countBeside(name) >= 100 {
				fail(w, http.StatusBadRequest)
			} else {
				s.write(name, &Secret{Value: string(value)})
				w.WriteHeader(http.StatusNoContent)
			}
		})
		handle("DELETE", dir+"{name}", func(w http.ResponseWriter, _ *http.Request, name string) {
			if s.Secrets[name] == nil {
				fail(w, http.StatusNotFound)
			} else {
				s.write(name, nil)
				w.WriteHeader(http.StatusNoContent)
			}
		})
	}
}
