package museum

import (
	"crypto/hmac"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"

	"github.com/conclave-secrets/conclave/auth/jose/josetest"
)

// Fixtures store these addresses and credentials, so they never change. The ports are below those of testport.
const (
	ProviderURL    = "http://" + providerAddress
	ProviderSecret = "shared-with-the-provider" // OIDC client secret, webhook signing key and rotator password
	LDAPAddress    = "127.0.0.1:9872"
	DatabasePort   = 9873 // on 127.0.0.1

	providerAddress = "127.0.0.1:9871"
)

// A Provider is a mock of the HTTP services that a fixture's records name: an OIDC issuer, the key sets of Google and
// Azure, an alert webhook and a rotator webhook. It accepts only ProviderSecret.
type Provider struct {
	*httptest.Server

	mu       sync.Mutex
	received strings.Builder // guarded by mu; the bodies of authenticated webhook requests
}

// StartProvider starts a Provider with Contents.Key. The caller closes it.
func StartProvider(keyDER []byte) (*Provider, error) {
	key, err := x509.ParsePKCS1PrivateKey(keyDER)
	if err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", providerAddress)
	if err != nil {
		return nil, err
	}
	p := &Provider{}
	p.Server = &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		response, err := p.respond(r, key)
		if err == nil {
			err = json.NewEncoder(w).Encode(response)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusUnauthorized)
		}
	})}}
	p.Start()
	return p, nil
}

var errWrongSecret = errors.New("wrong secret")

func (p *Provider) respond(r *http.Request, key *rsa.PrivateKey) (Object, error) {
	_, password, _ := r.BasicAuth()
	switch r.URL.Path {
	case "/.well-known/openid-configuration":
		return Object{"issuer": ProviderURL, "jwks_uri": ProviderURL + "/keys",
			"authorization_endpoint": ProviderURL + "/authorize", "token_endpoint": ProviderURL + "/token"}, nil
	case "/keys", "/oauth2/v3/certs":
		return Object{"keys": []Object{josetest.JWK("fixture", key.Public())}}, nil
	case "/token": // the authorization code is the ID token
		if password != ProviderSecret {
			return nil, errWrongSecret
		}
		return Object{"id_token": r.FormValue("code"), "access_token": "unused", "token_type": "Bearer"}, nil
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, 1<<20))
	if err != nil {
		return nil, err
	}
	mac := hmac.New(sha256.New, []byte(ProviderSecret))
	fmt.Fprintf(mac, "%s.%s", r.Header.Get("Conclave-Timestamp"), body)
	if password != ProviderSecret && r.Header.Get("Conclave-Signature") != fmt.Sprintf("sha256=%x", mac.Sum(nil)) {
		return nil, errWrongSecret
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.received.Write(body)
	return Object{}, nil
}

// Received returns an error unless an authenticated webhook request has contained text.
func (p *Provider) Received(text string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !strings.Contains(p.received.String(), text) {
		return fmt.Errorf("no webhook request has %q: got %s", text, &p.received)
	}
	return nil
}
