package autotest

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"syscall"
	"testing"

	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/internal/testkit/testvault"
)

// A Vault is a real server of Vault or OpenBao, with TLS and a transit engine.
type Vault struct {
	*testserver.Server
	client *http.Client
	root   string
}

// StartVault starts vault or bao from the PATH for the duration of a test, and skips the test if neither is installed.
func StartVault(t testing.TB) *Vault {
	t.Helper()
	program, err := testserver.Program("bao")
	if err != nil {
		program, err = testserver.Program("vault")
	}
	testserver.Need(t, err)
	s, err := testserver.New("Vault", "root") // it need not switch users, and another user may not have access to the program
	Must(t, err)
	s.Env = testvault.Offline()
	t.Cleanup(func() { Must(t, s.Stop(syscall.SIGTERM)) })
	v := &Vault{Server: s, client: &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: certfile.Authorities([]byte(s.Authority))}}}}
	Must(t, s.Write("vault.hcl", fmt.Appendf(nil, `
		disable_mlock      = true
		disable_clustering = true
		storage "inmem" {}
		listener "tcp" {
		  address       = %q
		  tls_cert_file = %q
		  tls_key_file  = %q
		}`, s.Address(), s.Path(testserver.Certificate), s.Path(testserver.Key))))
	Must(t, s.Start(func(ctx context.Context) error { return v.send(ctx, http.MethodGet, "sys/seal-status", nil, nil) },
		program, "server", "-config=vault.hcl"))
	var made struct {
		Keys      []string `json:"keys"`
		RootToken string   `json:"root_token"`
	}
	Must(t, v.send(t.Context(), http.MethodPut, "sys/init", Fields{"secret_shares": 1, "secret_threshold": 1}, &made))
	v.root = made.RootToken
	Must(t, v.Write("sys/unseal", Fields{"key": made.Keys[0]}))
	Must(t, v.Write("sys/mounts/transit", Fields{"type": "transit"}))
	return v
}

// Fields are the body of a request.
type Fields map[string]any

// Write writes to a path as root.
func (v *Vault) Write(path string, f Fields) error {
	return v.send(context.Background(), http.MethodPost, path, f, nil)
}

// Token creates a token at a path such as "auth/token/create".
func (v *Vault) Token(t testing.TB, path string, f Fields) string {
	t.Helper()
	var made struct {
		Auth struct {
			Token string `json:"client_token"`
		}
	}
	Must(t, v.send(t.Context(), http.MethodPost, path, f, &made))
	return made.Auth.Token
}

// Renewed reports whether a token has been renewed since its creation.
func (v *Vault) Renewed(t testing.TB, token string) bool {
	t.Helper()
	var found struct{ Data Fields }
	Must(t, v.send(t.Context(), http.MethodPost, "auth/token/lookup", Fields{"token": token}, &found))
	return found.Data["last_renewal_time"] != nil
}

// NewKey creates a key, a policy of the same name and a periodic token, as described in the manual.
func (v *Vault) NewKey(t *testing.T) Key {
	t.Helper()
	name := "k" + string(bytes.ToLower([]byte(rand.Text())))
	at := "transit/keys/" + name
	Must(t, v.Write(at, Fields{}))
	Must(t, v.Write("sys/policies/acl/"+name, Fields{"policy": fmt.Sprintf(`
		path "transit/encrypt/%[1]s" { capabilities = ["update"] }
		path "transit/decrypt/%[1]s" { capabilities = ["update"] }`, name)}))
	token := v.Token(t, "auth/token/create-orphan", Fields{"policies": []string{name}, "period": "720h"})
	newest := 1
	return Key{
		Values:      map[string]string{"address": "https://" + v.Address(), "key": name, "token_file": File(t, token+"\n"), "ca_file": File(t, v.Authority)},
		Credentials: []string{token},
		Lose: func() error {
			return errors.Join(v.Write(at+"/config", Fields{"deletion_allowed": true}), v.send(t.Context(), http.MethodDelete, at, nil, nil))
		},
		Rotate: func() error { newest++; return v.Write(at+"/rotate", Fields{}) },
		Retire: func() error { return v.Write(at+"/config", Fields{"min_decryption_version": newest}) },
	}
}

func (v *Vault) send(ctx context.Context, method, path string, f Fields, answer any) error {
	body, err := json.Marshal(f)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, method, "https://"+v.Address()+"/v1/"+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("X-Vault-Token", v.root)
	response, err := v.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	switch body, err = io.ReadAll(response.Body); {
	case err != nil:
		return err
	case response.StatusCode/100 != 2:
		return fmt.Errorf("%s: %s: %s", path, response.Status, body)
	case answer == nil:
		return nil
	}
	return json.Unmarshal(body, answer)
}
