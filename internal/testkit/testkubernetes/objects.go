package testkubernetes

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// Must sends a request as an administrator and returns the response. It is faster than Kubectl.
func (s *Server) Must(t testing.TB, method, path, body string) []byte {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "https://"+s.Address()+path, strings.NewReader(body))
	testserver.Need(t, err)
	r.Header = http.Header{"Authorization": {"Bearer " + s.Password}, "Content-Type": {"application/json"}}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(s.Authority))
	got, err := clientOf(roots).Do(r)
	testserver.Need(t, err)
	defer got.Body.Close()
	answer, err := io.ReadAll(got.Body)
	testserver.Need(t, err)
	if got.StatusCode/100 != 2 {
		t.Fatalf("%s %s: %s %s", method, path, got.Status, answer)
	}
	return answer
}

// Account makes a service account that has these cluster roles, and returns its token for the API server.
func (s *Server) Account(t testing.TB, namespace, name string, roles ...string) string {
	t.Helper()
	s.Must(t, http.MethodPost, "/api/v1/namespaces/"+namespace+"/serviceaccounts", fmt.Sprintf(`{"metadata":{"name":%q}}`, name))
	for _, role := range roles {
		s.Must(t, http.MethodPost, "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", fmt.Sprintf(
			`{"metadata":{"generateName":"test-"},"roleRef":{"kind":"ClusterRole","name":%q},"subjects":[{"kind":"ServiceAccount","namespace":%q,"name":%q}]}`, role, namespace, name))
	}
	return s.Token(t, namespace, name, "")
}

// Token returns a service account token. bound is the object that it is bound to, such as "Pod/web", or empty.
func (s *Server) Token(t testing.TB, namespace, account, bound string, audiences ...string) string {
	t.Helper()
	spec := map[string]any{"audiences": audiences}
	if kind, name, ok := strings.Cut(bound, "/"); ok {
		spec["boundObjectRef"] = map[string]string{"apiVersion": "v1", "kind": kind, "name": name}
	}
	request, err := json.Marshal(map[string]any{"spec": spec})
	testserver.Need(t, err)
	var made struct{ Status struct{ Token string } }
	testserver.Need(t, json.Unmarshal(s.Must(t, http.MethodPost, "/api/v1/namespaces/"+namespace+"/serviceaccounts/"+account+"/token", string(request)), &made))
	return made.Status.Token
}

// AwaitRight waits until an account may do something with a resource, such as "pods" or "tokenreviews.authentication.k8s.io".
// The API server authorizes from caches, which lag behind writes.
func (s *Server) AwaitRight(t testing.TB, namespace, account, verb, resource string) {
	t.Helper()
	resource, group, _ := strings.Cut(resource, ".")
	review := fmt.Sprintf(`{"spec":{"user":"system:serviceaccount:%s:%s","resourceAttributes":{"verb":%q,"resource":%q,"group":%q}}}`,
		namespace, account, verb, resource, group)
	testwait.Until(t, account+" may "+verb+" "+resource, func() bool {
		return bytes.Contains(bytes.ReplaceAll(s.Must(t, http.MethodPost, "/apis/authorization.k8s.io/v1/subjectaccessreviews", review), []byte(" "), nil),
			[]byte(`"allowed":true`))
	})
}

// Reviews is the resource that system:auth-delegator may create.
const Reviews = "tokenreviews.authentication.k8s.io"
