package hosts

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/conclave-secrets/conclave/internal/testkit/testhost"
	"github.com/conclave-secrets/conclave/internal/testkit/testoidc"
)

// The production page's public URL has a DNS name with the addresses of all nodes.
const (
	publicHost = "secrets.example.com"
	publicURL  = "https://" + publicHost + ":8200"
)

// outside has the services that the nodes call. They run in the test's process, with one certificate for *.example.com.
type outside struct {
	t           *testing.T
	certificate tls.Certificate
	pem         []byte
}

func newOutside(t *testing.T) *outside {
	donor := httptest.NewTLSServer(nil)
	donor.Close()
	return &outside{t, donor.TLS.Certificates[0], pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: donor.Certificate().Raw})}
}

func (o *outside) need(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

func (o *outside) tls() *tls.Config {
	return &tls.Config{Certificates: []tls.Certificate{o.certificate}}
}

// introduceTo makes a machine resolve and trust the services.
func (o *outside) introduceTo(m *testhost.Machine) {
	m.WriteFile("/etc/ssl/certs/ca-certificates.crt", o.pem)
	m.Run("echo " + testhost.OwnAddress + " logs.example.com id.example.com gitlab.example.com >>/etc/hosts")
}

// startProvider starts an identity provider that redirects only to the public URL.
func (o *outside) startProvider() testoidc.Provider {
	key, err := x509.MarshalPKCS8PrivateKey(o.certificate.PrivateKey)
	o.need(err)
	return testoidc.StartAt(o.t, testoidc.Site{Address: testhost.OwnAddress, Name: "id.example.com", CertPEM: o.pem,
		KeyPEM: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), Redirect: publicURL + "/ui/sign-in/oidc"})
}

const gitLabURL = "https://gitlab.example.com:8443"

// startGitLab serves the signing keys of a CI service, and returns the token of a job for the branch main of acme/shop.
func (o *outside) startGitLab() (jobToken string) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	o.need(err)
	pages := http.NewServeMux()
	pages.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(map[string]string{"issuer": gitLabURL, "jwks_uri": gitLabURL + "/keys"}) // the node reports a failure
	})
	pages.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "1", Use: "sig"}}})
	})
	listener, err := tls.Listen("tcp", net.JoinHostPort(testhost.OwnAddress, "8443"), o.tls())
	o.need(err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: pages}}
	server.Start()
	o.t.Cleanup(server.Close)

	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: jose.JSONWebKey{Key: key, KeyID: "1"}}, nil)
	o.need(err)
	jobToken, err = jwt.Signed(signer).Claims(map[string]any{"iss": gitLabURL, "aud": "conclave",
		"iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix(),
		"sub": "project_path:acme/shop:ref_type:branch:ref:main", "project_path": "acme/shop", "project_id": "7",
		"ref_type": "branch", "ref": "main", "pipeline_source": "push"}).Serialize()
	o.need(err)
	return jobToken
}

// browser returns a client without cookies that trusts the cluster and the services. It tries each address of a name, as browsers do.
func (o *outside) browser(caFile string, nodes []*testhost.Machine) *http.Client {
	ca, err := os.ReadFile(caFile)
	o.need(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(append(ca, o.pem...))
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		host, port, err := net.SplitHostPort(address)
		if host != publicHost {
			return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(testhost.OwnAddress, port))
		}
		for _, m := range nodes {
			conn, failure := new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(m.Address, port))
			if failure == nil {
				return conn, nil
			}
			err = errors.Join(err, failure)
		}
		return nil, err
	}
	jar, err := cookiejar.New(nil)
	o.need(err)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DialContext: dial}
	o.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Jar: jar}
}
