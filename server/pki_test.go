package server

import (
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"io"
	"net/http"
	"strings"
	"testing"

	"golang.org/x/crypto/ocsp"

	"github.com/conclave-secrets/conclave/auth/userpass"
	"github.com/conclave-secrets/conclave/engine/pki"
)

// The listener without TLS serves CA certificates, CRLs and OCSP, and nothing else, whatever token a request has.
func TestThePKIListenerServesOnlyRevocationData(t *testing.T) {
	t.Parallel()
	cfg := withLogins(Config{PKI: PKIConfig{Address: "127.0.0.1:0"}})
	cfg.Catalog.Engines["pki"], cfg.Catalog.Auth["userpass"] = pki.New(), userpass.New()
	f := foundClusterWith(t, cfg)
	f.write("sys/mounts/a/pki", map[string]any{"type": "pki"})
	f.write("sys/auth/userpass", map[string]any{"type": "userpass"})
	f.write("secret/data/ca", map[string]any{"data": map[string]any{"a": "b"}})
	var made struct {
		Serial string `json:"serial_number"`
	}
	if err := f.write("a/pki/root/generate/internal", map[string]any{"common_name": "Root", "key_type": "ec"}).Decode(&made); err != nil {
		t.Fatal(err)
	}
	origin := f.status(f.first).PKIURL
	ask := func(request string, body []byte, want int) []byte {
		t.Helper()
		method, path, _ := strings.Cut(request, " ")
		q, err := http.NewRequestWithContext(f.ctx, method, origin+path, bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		q.Header.Set("X-Vault-Token", f.made.RootToken)
		r, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(q)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		if body, err = io.ReadAll(r.Body); err != nil || r.StatusCode != want {
			t.Errorf("%s: got %d %q, %v; want %d", request, r.StatusCode, body, err, want)
		}
		return body
	}
	root, err := x509.ParseCertificate(ask("GET /v1/a/pki/ca", nil, http.StatusOK))
	if err != nil {
		t.Fatal(err)
	}
	request, err := ocsp.CreateRequest(root, root, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, how := range []string{"POST /v1/a/pki/ocsp", "GET /v1/a/pki/ocsp/" + base64.StdEncoding.EncodeToString(request)} {
		if r, err := ocsp.ParseResponse(ask(how, request, http.StatusOK), root); err != nil || r.Status != ocsp.Good {
			t.Errorf("%s: %+v, %v", how, r, err)
		}
	}
	for path := range strings.FieldsSeq("ca/pem ca_chain crl crl/pem issuer/default/der issuer/default/pem issuer/default/crl/der issuer/default/crl/pem") {
		ask("GET /v1/a/pki/"+path, nil, http.StatusOK)
		ask("HEAD /v1/a/pki/"+path, nil, http.StatusOK)
	}
	for _, path := range []string{"/ui/", "/v1/sys/health", "/v1/a/pki/cert/ca", "/v1/a/pki/cert/" + made.Serial + "/raw", "/v1/a/pki/acme/directory"} {
		ask("GET "+path, nil, http.StatusNotFound)
	}
	// These look like paths of the listener. Without a token, the API does not reveal whether they exist.
	for _, request := range []string{"GET /v1/secret/data/ca", "POST /v1/a/pki/roles/ocsp", "POST /v1/auth/userpass/login/ocsp"} {
		ask(request, nil, http.StatusForbidden)
	}
	ask("DELETE /v1/a/pki/crl", nil, http.StatusMethodNotAllowed)
	ask("POST /v1/a/pki/ocsp", make([]byte, 64<<10+1), http.StatusRequestEntityTooLarge)
}

func TestThePKISettingsAreChecked(t *testing.T) {
	for pki, want := range map[PKIConfig]string{
		{Address: ":8203", URL: "http://pki.example.com/"}: "",
		{Address: "8203"}:                                    "pki.address must be HOST:PORT",
		{Address: ":8200"}:                                   "pki.address must have another port",
		{URL: "http://pki.example.com"}:                      "pki.url needs pki.address",
		{Address: ":8203", URL: "https://pki.example.com"}:   "pki.url must be http://HOST",
		{Address: ":8203", URL: "http://pki.example.com/v1"}: "pki.url must be http://HOST",
	} {
		cfg := Config{DataDir: "data", PKI: pki}
		cfg.Defaults()
		if err := cfg.Validate(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", pki, err, want)
		}
	}
}
