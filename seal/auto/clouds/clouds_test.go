package clouds

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/seal/auto"
	"github.com/conclave-secrets/conclave/seal/auto/autotest"
)

var withSDKs = flag.Bool("sdks", false, "compile the clouds' SDKs, which takes minutes, and try them against stand-ins")

func TestWrongSettings(t *testing.T) {
	for _, c := range []struct {
		kind           auto.Kind
		key, at, wrong string
	}{
		{AWS, "alias/conclave", "", ""},
		{AWS, "arn:aws:kms:eu-west-1:111122223333:key/1234abcd-12ab", "https://kms.example.com", ""},
		{AWS, "alias/conclave", "http://kms.example.com", "endpoint"},
		{AWS, "my key", "", "key"},
		{Google, "projects/p/locations/global/keyRings/r/cryptoKeys/k", "", ""},
		{Google, "projects/p/locations/global/keyRings/r/cryptoKeys/k/cryptoKeyVersions/1", "", "key"},
		{Azure, "https://v.vault.azure.net/keys/k", "", ""},
		{Azure, "https://v.vault.azure.net/keys/k/0123abcd", "", "key"},
	} {
		_, err := c.kind.New(map[string]string{"key": c.key, "endpoint": c.at})
		wrong := new(auto.SettingError)
		errors.As(err, &wrong)
		if wrong.Name != c.wrong {
			t.Errorf("%s %s %s: %v, want a mistake in %q", c.kind.Name, c.key, c.at, err, c.wrong)
		}
	}
}

// The real SDKs in the real conclave-keeper meet the contract against fakes of the three services. The fakes follow the services'
// API references: they verify what is sent and how responses are parsed, not that a real cloud agrees.
func TestAgainstStandIns(t *testing.T) {
	if !*withSDKs {
		testenv.Optional(t, "scripts/test-keeper runs this test")
	}
	path := autotest.BuildKeeper(t, "")
	s := &standIn{keys: map[string][]redact.Bytes{}}
	server := httptest.NewTLSServer(s.routes())
	defer server.Close()
	s.url = server.URL
	confine(t, path, server)

	subjects := map[string]struct {
		kind   auto.Kind
		prefix string
	}{
		"aws":    {AWS, "arn:aws:kms:eu-west-1:111122223333:key/"},
		"google": {Google, "projects/p/locations/global/keyRings/r/cryptoKeys/"},
		"azure":  {Azure, s.url + "/keys/"},
	}
	for name, c := range subjects {
		t.Run(name, func(t *testing.T) {
			values := func(key string) map[string]string { return map[string]string{"key": c.prefix + key, "endpoint": s.url} }
			autotest.Test(t, autotest.Subject{Kind: c.kind, NewKey: func(*testing.T) autotest.Key {
				name := rand.Text()
				change := func(to func([]redact.Bytes) []redact.Bytes) func() error {
					return func() error {
						s.mu.Lock()
						defer s.mu.Unlock()
						s.keys[name] = to(s.keys[name])
						return nil
					}
				}
				key := autotest.Key{Values: values(name), Credentials: []string{credential, bearer},
					Lose:   change(func([]redact.Bytes) []redact.Bytes { return nil }),
					Rotate: change(func(v []redact.Bytes) []redact.Bytes { return append(v, autotest.Secret()) }),
					Retire: change(func(v []redact.Bytes) []redact.Bytes { clear(v[:len(v)-1]); return v }),
				}
				autotest.Must(t, key.Rotate())
				return key
			}})
			autotest.Refused(t, autotest.Try(t, c.kind, values("none")), "there is no such key")
		})
	}
}

const credential, bearer = "a-static-credential", "a-bearer-token"

// confine replaces the environment with one that has static credentials, in which the SDKs reach only the fake. Any request to
// another host or to a metadata service goes to a trap on loopback, and fails the test.
func confine(t *testing.T, path string, server *httptest.Server) {
	trap := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("an SDK has asked for %s %s", r.Host, r.URL)
		w.WriteHeader(http.StatusForbidden)
	}))
	t.Cleanup(trap.Close)
	private, err := rsa.GenerateKey(rand.Reader, 2048)
	autotest.Must(t, err)
	account, err := json.Marshal(map[string]string{"type": "service_account", "project_id": "p", "client_email": "node@example.com",
		"token_uri":   server.URL + "/token",
		"private_key": string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(private)}))})
	autotest.Must(t, err)
	wanted := map[string]string{
		"PATH": path, "HOME": t.TempDir(), "HTTP_PROXY": trap.URL, "HTTPS_PROXY": trap.URL,
		"SSL_CERT_FILE": autotest.File(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))),

		"AWS_ACCESS_KEY_ID": "node", "AWS_SECRET_ACCESS_KEY": credential, "AWS_EC2_METADATA_DISABLED": "true",

		"GOOGLE_APPLICATION_CREDENTIALS": autotest.File(t, string(account)), "GCE_METADATA_HOST": trap.Listener.Addr().String(),

		// Only with the tenant adfs does the SDK skip asking Microsoft about the authority.
		"AZURE_TOKEN_CREDENTIALS": "EnvironmentCredential", "AZURE_AUTHORITY_HOST": server.URL, "AZURE_TENANT_ID": "adfs",
		"AZURE_CLIENT_ID": "node", "AZURE_CLIENT_SECRET": credential,
	}
	for _, v := range os.Environ() {
		name, _, _ := strings.Cut(v, "=")
		t.Setenv(name, "") // so that it is restored
		autotest.Must(t, os.Unsetenv(name))
	}
	for name, value := range wanted {
		t.Setenv(name, value)
	}
}

// A standIn fakes all three services.
type standIn struct {
	url  string
	mu   sync.Mutex
	keys map[string][]redact.Bytes // versions by the last part of the key's name; an empty one is retired
}

// crypt encrypts with the newest version of a key, or decrypts with the version that the first byte names.
func (s *standIn) crypt(encrypt bool, name string, data []byte, context string) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	versions := s.keys[name[strings.LastIndexByte(name, '/')+1:]]
	version := len(versions) - 1
	if !encrypt && len(data) > 0 {
		version, data = int(data[0]), data[1:]
	}
	if version < 0 || version >= len(versions) || versions[version].Len() == 0 {
		return nil, errors.New("there is no such key")
	}
	aead, err := auto.GCM(versions[version])
	switch {
	case err != nil:
		return nil, err
	case encrypt:
		return aead.Seal([]byte{byte(version)}, nil, data, []byte(context)), nil
	}
	return aead.Open(nil, nil, data, []byte(context))
}

type object = map[string]any

// handler responds with an object, or with an error in a form that all three SDKs parse.
func handler[In any](handle func(*http.Request, In) (object, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var in In
		var out object
		err := json.NewDecoder(r.Body).Decode(&in)
		if err == nil {
			out, err = handle(r, in)
		}
		if err != nil {
			w.WriteHeader(http.StatusBadRequest)
			out = object{"__type": "NotFoundException", "message": err.Error(), "error": object{"message": err.Error()}}
		}
		json.NewEncoder(w).Encode(out)
	}
}

func (s *standIn) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /{$}", handler(s.aws))
	mux.HandleFunc("POST /v1/{call...}", handler(s.google))
	mux.HandleFunc("POST /token", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(object{"access_token": bearer, "token_type": "Bearer", "expires_in": 3600})
	})
	mux.HandleFunc("GET /adfs/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(object{"issuer": s.url + "/adfs", "authorization_endpoint": s.url + "/authorize", "token_endpoint": s.url + "/token"})
	})
	azure := func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+bearer {
			// The resource names the vault's domain, which is its address without the first label. It is never called.
			_, domain, _ := strings.Cut(r.Host, ".")
			w.Header().Set("WWW-Authenticate", fmt.Sprintf(`Bearer authorization="%s/adfs", resource="https://%s"`, s.url, domain))
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		handler(s.azure)(w, r)
	}
	mux.HandleFunc("POST /keys/{name}/wrapkey", azure)
	mux.HandleFunc("POST /keys/{name}/{version}/unwrapkey", azure)
	return mux
}

func (s *standIn) aws(r *http.Request, in struct {
	KeyID                     string
	Plaintext, CiphertextBlob []byte
	EncryptionContext         map[string]string
}) (object, error) {
	if !strings.Contains(r.Header.Get("Authorization"), "/eu-west-1/kms/aws4_request") || in.EncryptionContext["conclave"] != "unseal" {
		return nil, errors.New("the request is not signed for the key's region, or lacks the context")
	}
	if r.Header.Get("X-Amz-Target") == "TrentService.Encrypt" {
		out, err := s.crypt(true, in.KeyID, in.Plaintext, "")
		return object{"CiphertextBlob": out}, err
	}
	out, err := s.crypt(false, in.KeyID, in.CiphertextBlob, "")
	return object{"Plaintext": out}, err
}

func (s *standIn) google(r *http.Request, in struct{ Plaintext, Ciphertext, AdditionalAuthenticatedData []byte }) (object, error) {
	if !strings.HasPrefix(r.Header.Get("Authorization"), "Bearer ") {
		return nil, errors.New("the request has no token")
	}
	name, verb, _ := strings.Cut(r.PathValue("call"), ":")
	if verb == "encrypt" {
		out, err := s.crypt(true, name, in.Plaintext, string(in.AdditionalAuthenticatedData))
		return object{"ciphertext": out}, err
	}
	out, err := s.crypt(false, name, in.Ciphertext, string(in.AdditionalAuthenticatedData))
	return object{"plaintext": out}, err
}

// azure leaves the version out of what it encrypts, as the service does.
func (s *standIn) azure(r *http.Request, in struct{ Alg, Value string }) (object, error) {
	name, encoding := r.PathValue("name"), base64.RawURLEncoding
	data, err := encoding.DecodeString(in.Value)
	if err != nil || in.Alg != "RSA-OAEP-256" {
		return nil, errors.New("the request has a wrong value or algorithm")
	}
	if r.PathValue("version") == "" {
		out, err := s.crypt(true, name, data, "")
		if err != nil {
			return nil, err
		}
		return object{"kid": fmt.Sprintf("%s/keys/%s/%d", s.url, name, out[0]), "value": encoding.EncodeToString(out[1:])}, nil
	}
	version, err := strconv.Atoi(r.PathValue("version"))
	if err != nil {
		return nil, err
	}
	out, err := s.crypt(false, name, append([]byte{byte(version)}, data...), "")
	return object{"value": encoding.EncodeToString(out)}, err
}
