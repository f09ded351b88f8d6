// Package testkubeapi is an in-process stand-in for a Kubernetes API server, as far as engine/kubernetes and sync use one: it validates
// only Secrets, and issues tokens that depend on their service account and bound Secret. It follows a test's clock. Package
// testkubernetes runs the real server instead.
//
// Start at New. The actions of its testfault.Hook are a verb and a resource, such as "delete secrets" and "create serviceaccounts/token".
package testkubeapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testfault"
	"github.com/conclave-secrets/conclave/internal/testkit/testnet"
)

// Admin is the token that may do everything.
const Admin = "cAnArY-token-of-the-engine"

// An Object is the JSON of a Kubernetes object.
type Object = map[string]any

// A Token is what the server knows about an issued token.
type Token struct {
	// Account and Secret are keys of Server.Objects. Secret is "" for an unbound token.
	Account, Secret string
	Audiences       []string
	Expires         time.Time
}

// A Server serves the API at URL.
type Server struct {
	testfault.Hook
	URL string

	mu sync.Mutex
	// The fields below may be used in Change.

	// Objects has keys such as "serviceaccounts/shop/web", or "namespaces/shop" for an object of the whole cluster.
	Objects map[string]Object
	Tokens  map[string]Token
	// MaxTTL shortens longer tokens, unless it is 0.
	MaxTTL time.Duration

	now    func() time.Time
	serial int
}

// New starts a server with some namespaces, until the test ends.
func New(t testing.TB, now func() time.Time, namespaces ...string) *Server {
	s := &Server{Objects: map[string]Object{}, Tokens: map[string]Token{}, now: now}
	for _, name := range namespaces {
		s.Add("namespaces/"+name, nil)
	}
	server := testnet.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q := parse(r)
		w.Header().Set("Content-Type", "application/json")
		s.Next(q.action).Respond(w, r, t.Context().Done(), func(w http.ResponseWriter) { s.Change(func() { s.serve(w, q) }) }, reject)
	}))
	s.URL = server.URL
	return s
}

// Config returns the body of the engine's config.
func (s *Server) Config() string {
	return fmt.Sprintf(`{"kubernetes_host": %q, "service_account_jwt": %q}`, s.URL, Admin)
}

// Connection returns the body of a connection.
func (s *Server) Connection() string {
	return fmt.Sprintf(`{"type": "kubernetes", "url": %q, "token": %q}`, s.URL, Admin)
}

// Change runs a function while no request is served.
func (s *Server) Change(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

// Add creates an object, as a person would.
func (s *Server) Add(key string, labels map[string]string) {
	s.Change(func() {
		s.Objects[key] = Object{"metadata": Object{"name": key[strings.LastIndexByte(key, '/')+1:], "labels": labels}}
	})
}

// Keys lists the objects other than namespaces, sorted.
func (s *Server) Keys() (keys []string) {
	s.Change(func() { keys = slices.Sorted(maps.Keys(s.Objects)) })
	return slices.DeleteFunc(keys, func(key string) bool { return strings.HasPrefix(key, "namespaces/") })
}

// Accepts reports whether an issued token works now.
func (s *Server) Accepts(token string) (valid bool) {
	s.Change(func() {
		t := s.Tokens[token]
		valid = s.now().Before(t.Expires) && s.Objects[t.Account] != nil && (t.Secret == "" || s.Objects[t.Secret] != nil)
	})
	return valid
}

type request struct {
	action, bearer                   string
	group, namespace, resource, name string
	body                             []byte
}

func parse(r *http.Request) request {
	q := request{bearer: strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")}
	q.body, _ = io.ReadAll(r.Body) // an incomplete body is no valid JSON
	group, rest, _ := strings.Cut(r.URL.Path, "/v1/")
	parts := strings.Split(rest, "/")
	if len(parts) > 2 && parts[0] == "namespaces" {
		q.namespace, parts = parts[1], parts[2:]
	}
	parts = append(parts, "", "")
	q.group, q.resource, q.name = group, parts[0], parts[1]
	verb := map[string]string{http.MethodGet: "get", http.MethodPost: "create", http.MethodPatch: "patch", http.MethodDelete: "delete"}[r.Method]
	q.action = strings.TrimSuffix(verb+" "+q.resource+"/"+parts[2], "/")
	return q
}

func (q request) key(resource, name string) string {
	return strings.Replace(resource+"/"+q.namespace+"/"+name, "//", "/", 1)
}

const core, rbac = "/api", "/apis/rbac.authorization.k8s.io"

var resources = map[string]struct {
	group      string
	namespaced bool
}{
	"namespaces": {core, false}, "secrets": {core, true}, "serviceaccounts": {core, true},
	"roles": {rbac, true}, "rolebindings": {rbac, true}, "clusterroles": {rbac, false}, "clusterrolebindings": {rbac, false},
}

func (s *Server) serve(w http.ResponseWriter, q request) {
	kind, key := resources[q.resource], q.key(q.resource, q.name)
	switch {
	case q.bearer != Admin:
		reject(w, http.StatusUnauthorized, "Unauthorized")
	case kind.group != q.group || kind.namespaced != (q.namespace != ""), kind.namespaced && s.Objects["namespaces/"+q.namespace] == nil:
		reject(w, http.StatusNotFound, "NotFound")
	case q.action == "create "+q.resource:
		s.create(w, q)
	case s.Objects[key] == nil:
		reject(w, http.StatusNotFound, "NotFound")
	case q.action == "create serviceaccounts/token":
		s.issue(w, q)
	case q.action == "patch secrets":
		patchSecret(w, s.Objects[key], q.body)
	case q.action == "get "+q.resource:
		respond(w, http.StatusOK, s.Objects[key])
	case q.action == "delete "+q.resource:
		delete(s.Objects, key)
		respond(w, http.StatusOK, Object{"apiVersion": "v1", "kind": "Status", "status": "Success"})
	default:
		reject(w, http.StatusMethodNotAllowed, "MethodNotAllowed")
	}
}

func (s *Server) create(w http.ResponseWriter, q request) {
	var o Object
	err := json.Unmarshal(q.body, &o)
	meta, _ := o["metadata"].(Object)
	name, _ := meta["name"].(string)
	switch key := q.key(q.resource, name); {
	case err != nil || name == "" || q.resource == "secrets" && !validSecret(o):
		reject(w, http.StatusUnprocessableEntity, "Invalid")
	case s.Objects[key] != nil:
		reject(w, http.StatusConflict, "AlreadyExists")
	default:
		s.serial++
		meta["uid"], s.Objects[key] = fmt.Sprint("uid-", s.serial), o
		respond(w, http.StatusCreated, o)
	}
}

func (s *Server) issue(w http.ResponseWriter, q request) {
	var in struct {
		Spec struct {
			Audiences         []string
			ExpirationSeconds int64
			BoundObjectRef    *struct{ Name, UID string }
		}
	}
	err := json.Unmarshal(q.body, &in)
	ttl := time.Duration(in.Spec.ExpirationSeconds) * time.Second
	if err != nil || ttl < 10*time.Minute {
		reject(w, http.StatusUnprocessableEntity, "Invalid")
		return
	}
	ttl = min(ttl, cmp.Or(s.MaxTTL, ttl))
	t := Token{Account: q.key(q.resource, q.name), Audiences: in.Spec.Audiences, Expires: s.now().Add(ttl)}
	if bound := in.Spec.BoundObjectRef; bound != nil {
		t.Secret = q.key("secrets", bound.Name)
		if meta, _ := s.Objects[t.Secret]["metadata"].(Object); meta == nil || bound.UID != "" && meta["uid"] != bound.UID {
			reject(w, http.StatusNotFound, "NotFound")
			return
		}
	}
	s.serial++
	token := fmt.Sprintf("cAnArY-service-account-token-%06d", s.serial)
	s.Tokens[token] = t
	respond(w, http.StatusCreated, Object{"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
		"spec":   Object{"audiences": t.Audiences, "expirationSeconds": ttl / time.Second},
		"status": Object{"token": token, "expirationTimestamp": t.Expires.UTC().Format(time.RFC3339)}})
}

func respond(w http.ResponseWriter, status int, body Object) {
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // the client may be gone
}

// reject has a canary in its message, which the client must not pass on.
func reject(w http.ResponseWriter, status int, reason string) {
	respond(w, status, Object{"apiVersion": "v1", "kind": "Status", "status": "Failure", "code": status, "reason": reason, "message": "cAnArY"})
}
