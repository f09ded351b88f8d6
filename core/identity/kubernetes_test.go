//go:build unix

package identity_test

import (
	"cmp"
	"context"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/identity"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/provider/kube"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testkubernetes"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// opening is an engine whose read-only route opens a Kubernetes connection for the test.
type opening struct {
	signing
	opened *kube.Cluster
}

func (o opening) Routes(map[string]string) ([]engine.Route, error) {
	return []engine.Route{engine.NewRoute(engine.Route{Verb: read, Path: "open", Summary: "Open"}, func(c *engine.Call, _ *struct{}) (*struct{}, error) {
		client, err := connection.Open(c, "prod")
		if err == nil {
			*o.opened, err = kube.Of(client)
		}
		return nil, err
	})}, nil
}

// whoAmI returns the user name and groups that the API server sees, or the status of its rejection.
func whoAmI(ctx context.Context, c kube.Cluster) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.URL+"/apis/authentication.k8s.io/v1/selfsubjectreviews",
		strings.NewReader(`{"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}`))
	if err != nil {
		return "", err
	}
	request.Header = http.Header{"Authorization": {"Bearer " + c.Token}, "Content-Type": {"application/json"}}
	response, err := c.HTTP.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusCreated {
		return response.Status, nil
	}
	var review struct {
		Status struct {
			UserInfo struct {
				Username string
				Groups   []string
			}
		}
	}
	err = json.NewDecoder(response.Body).Decode(&review)
	return fmt.Sprint(review.Status.UserInfo), err
}

// A real API server discovers the issuer, and accepts the tokens of a workload and of a connection, also after a rotation.
func TestKubernetesAcceptsTokens(t *testing.T) {
	testenv.Program(t, "kube-apiserver")
	t.Parallel()
	var cluster kube.Cluster
	f := coretest.Org{Harness: coretest.NewWith(t, map[string]engine.Backend{"identity": identity.Backend{}, "signing": opening{opened: &cluster}})}
	f.RaiseLevel()
	f.Advance(time.Since(f.Now())) // the API server uses the real clock
	public := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		code, body := f.SendHTTP(core.Caller{}, r.Method, r.URL.Path, "", "")
		w.WriteHeader(code)
		_, _ = io.WriteString(w, body)
	}))
	t.Cleanup(public.Close)
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: public.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	f.AdminWrite(oidc+"config", `{"issuer": %q}`, public.URL)
	f.AdminWrite(oidc+"role/deploy",
		`{"key": "default", "client_id": "kubernetes", "subject": "role", "template": "{\"groups\": {{identity.entity.groups.names}}}"}`)
	f.AdminWrite(oidc+"role/other", `{"key": "default"}`)
	f.AdminWrite("sys/mounts/signing", `{"type": "signing"}`)
	f.AdminWrite("sys/auth/userpass", `{"type": "userpass"}`)
	f.AdminWrite("auth/userpass/users/ann", `{"password": "p"}`)
	f.PutPolicy("tokens", `path "identity/oidc/token/*" { capabilities = ["read"] }`)
	ann := issuing{f, coretest.CallerOf(f.LoginAnn())}
	f.AdminWrite("identity/group/name/ops", `{"policies": "tokens", "member_entity_ids": "userpass/ann"}`)

	api := testkubernetes.Start(t, "--oidc-issuer-url="+public.URL+"/v1/identity/oidc", "--oidc-client-id=kubernetes", "--oidc-ca-file="+ca,
		"--oidc-username-prefix=conclave:", "--oidc-groups-claim=groups", "--oidc-groups-prefix=conclave:")
	f.AdminWrite("sys/connections/prod", `{"type": "kubernetes", "url": "https://%s", "tls_ca": %q, "identity_token_audience": "kubernetes"}`,
		api.Address(), api.Authority)
	f.Must(f.Root, read, "signing/open", "")
	t.Cleanup(cluster.HTTP.CloseIdleConnections)
	as := func(token string) string {
		c := cluster
		c.Token = cmp.Or(token, c.Token)
		who, err := whoAmI(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		return who
	}
	testwait.Until(t, "the API server has discovered the issuer", func() bool { return as("") != "401 Unauthorized" })
	before := ann.token("deploy")
	f.AdminWrite(oidc+"key/default/rotate", `{}`)
	const workload = "{conclave:role:deploy [conclave:ops system:authenticated]}"
	for token, want := range map[string]string{"": "{conclave:connection:prod [system:authenticated]}", before: workload, ann.token("deploy"): workload,
		ann.token("other"): "401 Unauthorized"} {
		if got := as(token); got != want {
			t.Errorf("the API server sees %s, want %s", got, want)
		}
	}
}
