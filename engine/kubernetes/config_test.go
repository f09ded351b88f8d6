package kubernetes

import (
	"encoding/pem"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/testkit/testkubeapi"
	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
)

type body = map[string]any

// newCluster returns a mount that is configured for a stand-in with the namespaces shop and bank, and the role "web", which issues tokens
// for an existing service account.
func newCluster(t *testing.T) (*testmount.Mount, *testkubeapi.Server) {
	m := testmount.New(t, New())
	s := testkubeapi.New(t, m.Now, "shop", "bank")
	s.Add(webAccount, nil)
	m.Write("config", s.Config()).Warns()
	m.Write("roles/web", `{"allowed_kubernetes_namespaces": "shop", "service_account_name": "web"}`).Warns()
	return m, s
}

const webAccount = "serviceaccounts/shop/web"

func TestConfigurationIsChecked(t *testing.T) {
	for config, want := range map[string]string{
		`{}`:                                     "",
		`{"kubernetes_host": "k8s.example.com"}`: "",
		`{"kubernetes_host": "http://k8s.example.com"}`:                     "kubernetes_host would send",
		`{"kubernetes_ca_cert": "x"}`:                                       "kubernetes_host must",
		`{"service_account_jwt": "t"}`:                                      "kubernetes_host must",
		`{"kubernetes_host": "k8s.example.com", "kubernetes_ca_cert": "x"}`: "kubernetes_ca_cert is not",
		`{"connection": "k8s"}`:                                             "",
		`{"connection": "k8s", "service_account_jwt": "t"}`:                 "connection replaces",
		`{"connection": "missing"}`:                                         "there is no connection",
		`{"connection": "github"}`:                                          "not of type kubernetes",
	} {
		m := testmount.New(t, New())
		m.Connections["k8s"] = `{"type": "kubernetes", "url": "https://k8s.example.com", "token": "t"}`
		m.Connections["github"] = `{"type": "github", "url": "https://github.example.com", "token": "t"}`
		if !m.Write("config", config).Accepted(want) {
			m.Read("config").NotFound()
		}
	}
}

func TestTheStoredTokenIsNotSentElsewhere(t *testing.T) {
	m, s := newCluster(t)
	m.Read("config").Has("kubernetes_host="+s.URL, "service_account_jwt=")
	m.Write("config", `{"disable_local_ca_jwt": true}`).OK()
	m.Write("config", `{"kubernetes_host": "a.example.com"}`).Denied("send service_account_jwt again")
	m.Write("config", `{"kubernetes_host": "a.example.com", "service_account_jwt": "t"}`).OK()
	m.Write("config", body{"kubernetes_ca_cert": testCA(t)}).Denied("send service_account_jwt again")
	m.Sudo = true
	m.Write("config", `{"kubernetes_host": "b.example.com"}`).OK()
	m.Sudo = false
	m.Write("config", `{"kubernetes_host": "c.example.com", "service_account_jwt": " \n"}`).Warns("has no credential")
	m.Write("config", body{"kubernetes_host": s.URL}).OK()
	m.Write("creds/web", nil).Invalid("has no credential")
	m.Write("config", body{"service_account_jwt": testkubeapi.Admin + "\n"}).OK()
	m.Write("creds/web", nil).OK()
}

func TestAConnectionNeedsPermissionAndIsInUse(t *testing.T) {
	m, s := newCluster(t)
	m.Delete("config").Warns()
	m.Connections["prod"], m.Denied = s.Connection(), []string{"sys/connections/prod/use"}
	m.Write("config", `{"connection": "prod"}`).Denied("sys/connections/prod/use")
	m.Denied = nil
	m.Write("config", `{"connection": "prod"}`).Warns()
	r := m.Write("creds/web", nil)
	if !s.Accepts(r.Get("service_account_token")) {
		t.Error("the token does not work")
	}
	for name, want := range map[string]bool{"prod": true, "other": false} {
		var uses []connection.Use
		m.Call(func(c *engine.Call) (err error) { uses, err = backend{}.ConnectionUses(c, name); return err }).OK()
		if len(uses) > 0 != want {
			t.Errorf("the mount uses %s: got %v, want %v", name, uses, want)
		}
	}
	m.Call(func(c *engine.Call) error { // as if the connection had led elsewhere when the mount was configured
		return engine.PutJSON(c, engine.Path{connection.TargetsDir, "prod"}, map[string]string{"first": "other"})
	}).OK()
	m.Write("creds/web", nil).Invalid("now leads to another address")
	m.Write("config", nil).Warns("This write confirms that")
	m.Write("creds/web", nil).OK()
	m.Connections["limited"] = strings.Replace(m.Connections["prod"], "{", `{"allowed_prefixes": ["shop"], `, 1)
	m.Write("config", `{"connection": "limited"}`).Invalid("has limits")
	m.Write("config", `{"connection": "prod"}`).OK()
	m.Delete("config").Warns("leases cannot be revoked")
	m.Revoke(r.Intent).Invalid("has no credential")
}

func testCA(t *testing.T) string {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
}
