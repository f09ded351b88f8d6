package museum

import (
	"crypto"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth/jose/josetest"
	"github.com/conclave-secrets/conclave/client"
)

// Values that the fixtures' roles and MFA method are bound to.
const (
	AzureID     = "11111111-1111-1111-1111-111111111111" // tenant and principal
	RedirectURI = "http://localhost/oidc/callback"
	PasskeyHost = "museum.example"
	PasskeyID   = "dGhlIGZpeHR1cmUncyBwYXNza2V5"
)

// Logins has, by mount, the logins that need a signature. They sign at the time of the call, because auth methods
// check expiry against the machine's clock.
var Logins = map[string]func(*Session) *client.Answer{
	"services": jwtLogin("services", "build", Object{"iss": "museum", "aud": "conclave", "sub": "build"}),
	"pods": jwtLogin("pods", "web", Object{"aud": "conclave", "sub": "system:serviceaccount:shop:web",
		"kubernetes.io": Object{"namespace": "shop", "serviceaccount": Object{"name": "web", "uid": "7"}}}),
	"google": jwtLogin("google", "web", Object{"iss": "https://accounts.google.com", "aud": "http://vault/web", "sub": "7",
		"email": "web@museum.iam.gserviceaccount.com", "email_verified": true,
		"google": Object{"compute_engine": Object{"project_id": "museum", "instance_id": "7", "zone": "europe-west3-a"}}}),
	"microsoft": jwtLogin("microsoft", "web", Object{"iss": "https://sts.windows.net/" + AzureID + "/", "aud": "conclave", "tid": AzureID, "oid": AzureID}),
	"amazon":    func(s *Session) *client.Answer { return s.Send(s.EC2Login("first nonce")) },
	"company":   oidcLogin,
	"hosts": func(s *Session) *client.Answer {
		host := s.WithCertificate("web")
		defer func() { s.Fail(host.Close()) }()
		return host.Write("", "auth/hosts/login", Object{})
	},
}

func jwtLogin(mount, role string, claims Object) func(*Session) *client.Answer {
	return func(s *Session) *client.Answer {
		return s.Write("", "auth/"+mount+"/login", Object{"role": role, "jwt": s.jwt(claims)})
	}
}

func oidcLogin(s *Session) *client.Answer {
	const nonce = "a client nonce of sufficient length"
	begun := s.Write("", "auth/company/oidc/auth_url", Object{"role": "staff", "redirect_uri": RedirectURI, "client_nonce": nonce})
	_, encoded, _ := strings.Cut(s.Field(begun, "auth_url"), "?")
	query, err := url.ParseQuery(encoded)
	s.Fail(err)
	code := s.jwt(Object{"iss": ProviderURL, "aud": "conclave", "sub": "ada", "nonce": query.Get("nonce")})
	return s.Send(Exhibit{Path: "auth/company/oidc/callback", Options: url.Values{"state": query["state"], "code": {code}, "client_nonce": {nonce}}})
}

// EC2Login returns the login request of an EC2 instance.
func (s *Session) EC2Login(nonce string) Exhibit {
	document := []byte(`{"accountId":"123456789012","instanceId":"i-7","imageId":"ami-7","region":"eu-west-1","pendingTime":"2020-01-01T00:00:00Z"}`)
	return Exhibit{Path: "auth/amazon/login", Body: Object{"role": "vm", "identity": document, "signature": s.sign(document), "nonce": nonce}}
}

// WithCertificate returns a new session that presents one of Contents.Certificates.
func (s *Session) WithCertificate(name string) *Session {
	key, err := x509.ParsePKCS1PrivateKey(s.Key)
	s.Fail(err)
	config := s.config
	config.TLS = config.TLS.Clone()
	config.TLS.Certificates = []tls.Certificate{{Certificate: [][]byte{s.Certificates[name]}, PrivateKey: key}}
	return &Session{s.Contents, s.ctx, config, map[string]*client.Client{}, s.err}
}

// ProvePasskey passes MFA for the named token with a WebAuthn assertion.
func (s *Session) ProvePasskey(as string) {
	challenge := s.Field(s.Read(as, "sys/mfa/self"), "methods.0.passkey_challenge")
	clientData, err := json.Marshal(Object{"type": "webauthn.get", "challenge": challenge, "origin": "https://" + PasskeyHost})
	s.Fail(err)
	authenticatorData := append(digest([]byte(PasskeyHost)), 1, 0, 0, 0, 0) // user present; no counter
	assertion := "passkey." + PasskeyID
	for _, part := range [][]byte{authenticatorData, clientData, s.sign(slices.Concat(authenticatorData, digest(clientData)))} {
		assertion += "." + josetest.Encode(part)
	}
	s.Write(as, "sys/mfa/prove", Object{"mfa_payload": Object{"app": []string{assertion}}})
}

func (s *Session) jwt(claims Object) string {
	all := Object{"iat": s.Now().Unix(), "exp": s.Now().Add(time.Hour).Unix()}
	maps.Copy(all, claims)
	payload, err := json.Marshal(all)
	s.Fail(err)
	signed := josetest.Encode([]byte(`{"alg":"RS256","kid":"fixture"}`)) + "." + josetest.Encode(payload)
	return signed + "." + josetest.Encode(s.sign([]byte(signed)))
}

func (s *Session) sign(message []byte) (signature []byte) {
	key, err := x509.ParsePKCS1PrivateKey(s.Key)
	if err == nil {
		signature, err = rsa.SignPKCS1v15(nil, key, crypto.SHA256, digest(message))
	}
	s.Fail(err)
	return signature
}

func digest(p []byte) []byte {
	sum := sha256.Sum256(p)
	return sum[:]
}
