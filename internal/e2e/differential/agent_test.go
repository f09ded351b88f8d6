package differential

import (
	"bufio"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testvault"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// Vault Agent and conclave agent each run the configurations in testdata/agent.txtar against their own server. They write the same
// files with the same modes. Vault Agent also recovers from a revoked token at Conclave.
func TestAgents(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	archive, err := txtar.ParseFile("testdata/agent.txtar")
	if err != nil {
		t.Fatal(err)
	}
	p.write("sys/policies/acl/web", object{"policy": `path "secret/*" { capabilities = ["read", "list"] }`})
	p.write("sys/auth/approle", object{"type": "approle"})
	p.write("auth/approle/role/web", object{"role_id": "web", "token_policies": "web"})
	p.write("auth/approle/role/host", object{"role_id": "host", "token_policies": "web", "bind_secret_id": false, "secret_id_bound_cidrs": "127.0.0.1/32"})
	p.write("secret/data/app/db", object{"data": object{"url": "db://ada@host", "port": 5432, "tags": []string{"b", "a"}, "tls/mode": "on"}})
	for _, file := range archive.Files {
		if !strings.HasPrefix(file.Name, "config/") {
			continue
		}
		t.Run(filepath.Base(file.Name), func(t *testing.T) {
			t.Parallel()
			p := p.in(t)
			vault := p.vault.runAgent(archive, testenv.Program(t, "vault"), "agent", "-exit-after-auth", "-config", file.Name)
			conclave := p.conclave.runAgent(archive, binary, "agent", "--once", "--config", file.Name, "--address", p.cluster.Nodes[0].API, "--allow-write", "out")
			if len(vault) == 0 || !maps.Equal(vault, conclave) {
				t.Errorf("the agents write different files:\nVault:    %q\nConclave: %q", vault, conclave)
			}
		})
	}
	t.Run("a revoked token", func(t *testing.T) {
		t.Parallel()
		p.in(t).agentLogsInAgain()
	})
	t.Run("errors for tokens", func(t *testing.T) {
		t.Parallel()
		p.in(t).sameTokenErrors()
	})
}

// agentLogsInAgain revokes the token of a Vault Agent that uses Conclave. The token has a long TTL, so no renewal reveals that it is gone.
func (p *pair) agentLogsInAgain() {
	s, dir := p.conclave, p.t.TempDir()
	const config = `auto_auth {
		  method "approle" { config = { role_id_file_path = "role-id" } }
		  sink "file" { config = { path = "token" } }
		}
		template_config { static_secret_render_interval = "1s" }
		template {
		  contents = "{{ with secret \"secret/data/changing\" }}{{ .Data.data.value }}{{ end }}"
		  destination = "value"
		}`
	if err := errors.Join(os.WriteFile(filepath.Join(dir, "agent.hcl"), []byte(config), 0o600),
		os.WriteFile(filepath.Join(dir, "role-id"), []byte("host"), 0o600)); err != nil {
		p.t.Fatal(err)
	}
	s.write("secret/data/changing", object{"data": object{"value": "first"}})
	ctx, cancel := context.WithTimeout(p.t.Context(), testwait.Timeout)
	defer cancel()
	cmd := p.command(ctx, dir, testenv.Program(p.t, "vault"), "agent", "-config", "agent.hcl")
	cmd.Env = append(cmd.Env, "VAULT_ADDR="+s.address, "VAULT_CACERT="+s.caFile)
	out, err := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		p.t.Fatal(err)
	}
	defer func() {
		cancel()
		_ = cmd.Wait() // it was killed
	}()
	// await reads the agent's log until it has written each text, and returns the token and the rendered value.
	lines := bufio.NewScanner(out)
	await := func(texts ...string) (token, value string) {
		for len(texts) > 0 {
			if !lines.Scan() {
				p.t.Fatalf("the agent has not logged %q", texts)
			}
			p.t.Log(lines.Text())
			texts = slices.DeleteFunc(texts, func(text string) bool { return strings.Contains(lines.Text(), text) })
		}
		sink, sinkErr := os.ReadFile(filepath.Join(dir, "token"))
		rendered, err := os.ReadFile(filepath.Join(dir, "value"))
		if err := errors.Join(sinkErr, err); err != nil {
			p.t.Fatal(err)
		}
		return string(sink), string(rendered)
	}
	first, _ := await("token written", "(runner) rendered", "renewed auth token")
	s.write("auth/token/revoke", object{"token": first})
	s.write("secret/data/changing", object{"data": object{"value": "second"}})
	if second, value := await("token written", "(runner) rendered"); second == first || value != "second" {
		p.t.Errorf("the agent has rendered %q, want the new value with a new token", value)
	}
}

// sameTokenErrors compares the errors by which clients tell an invalid token from a missing one, and from one that lacks permission.
func (p *pair) sameTokenErrors() {
	errorsOf := func(s server) map[string]string {
		create := func(body object) string {
			body["policies"] = "default"
			return s.write("auth/token/create", body).Auth.Token
		}
		tokens := map[string]string{"missing": "", "valid": create(object{}), "revoked": create(object{}), "used up": create(object{"num_uses": 1}),
			"expired": create(object{"ttl": "1s"}), "expired batch": create(object{"ttl": "1s", "type": "batch"}),
			"unknown": "hvs.000000000000000000000000", "malformed": "wrong", "malformed batch": "hvb.AAAAAQ"}
		s.write("auth/token/revoke", object{"token": tokens["revoked"]})
		s.as(tokens["used up"]).read("auth/token/lookup-self")
		for _, name := range []string{"expired", "expired batch"} {
			testwait.Until(s.t, fmt.Sprintf("%s rejects the token %q", s.name, name), func() bool {
				return !s.as(tokens[name]).try(http.MethodGet, "auth/token/lookup-self", nil).ok()
			})
		}
		got := map[string]string{}
		for name, token := range tokens {
			r := s.as(token).try(http.MethodGet, "secret/data/app/db", nil)
			got[name] = fmt.Sprint(r.Status, r.Errors)
		}
		return got
	}
	conclave := errorsOf(p.conclave)
	for name, want := range errorsOf(p.vault) {
		if conclave[name] != want {
			p.t.Errorf("a token that is %s: got %q, Vault responds with %q", name, conclave[name], want)
		}
	}
}

// runAgent runs an agent in a new folder with the archive's files and fresh credentials. It returns the mode and the contents of each
// file in out/. A token is replaced by its policies.
func (s server) runAgent(archive *txtar.Archive, program string, args ...string) map[string]string {
	s.t.Helper()
	dir := s.t.TempDir()
	reader, keyErr := ecdh.X25519().GenerateKey(rand.Reader)
	ca, caErr := os.ReadFile(s.caFile)
	if err := errors.Join(keyErr, caErr, os.Mkdir(filepath.Join(dir, "out"), 0o700)); err != nil {
		s.t.Fatal(err)
	}
	publicKey, err := json.Marshal(object{"curve25519_public_key": reader.PublicKey().Bytes()})
	if err != nil {
		s.t.Fatal(err)
	}
	for _, file := range slices.Concat(archive.Files, []txtar.File{{Name: "ca/ca.pem", Data: ca}, {Name: "reader.json", Data: publicKey},
		{Name: "my files/secret-id", Data: []byte(s.write("auth/approle/role/web/secret-id", nil).text("secret_id") + " \t\r\n")},
		{Name: "wrapped-id", Data: []byte(s.wrappedSecretID() + "\n")}}) {
		name := filepath.Join(dir, file.Name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, file.Data, 0o600)); err != nil {
			s.t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), testwait.Timeout)
	defer cancel()
	// Only Vault Agent applies the umask to a sink's mode.
	cmd := exec.CommandContext(ctx, "sh", append([]string{"-c", `umask 0; exec "$@"`, "sh", program}, args...)...)
	cmd.Dir, cmd.Env = dir, append(testvault.Offline(), "HOME="+dir, "PATH="+os.Getenv("PATH"), "VAULT_ADDR="+s.address)
	if out, err := cmd.CombinedOutput(); err != nil {
		s.t.Fatalf("%s: %v\n%s", s.name, err, out)
	}
	out, files := os.DirFS(filepath.Join(dir, "out")), map[string]string{}
	names, err := fs.Glob(out, "*")
	if err != nil {
		s.t.Fatal(err)
	}
	for _, name := range names {
		text, readErr := fs.ReadFile(out, name)
		info, statErr := fs.Stat(out, name)
		if err := errors.Join(readErr, statErr); err != nil {
			s.t.Fatal(err)
		}
		if strings.Contains(name, "encrypted") {
			text = s.decryptSink(text, reader)
		}
		if strings.Contains(name, "wrapped") {
			text = s.unwrapSink(text)
		}
		if strings.Contains(name, "token") {
			text = fmt.Append(nil, s.as(string(text)).read("auth/token/lookup-self").Data["policies"])
		}
		files[name] = fmt.Sprintf("%v %s", info.Mode(), text)
	}
	return files
}

func (s server) wrappedSecretID() string {
	s.t.Helper()
	wrapping := *s.client
	wrapping.Transport = withHeader{s.client.Transport, "X-Vault-Wrap-TTL", "10m"}
	s.client = &wrapping
	return s.write("auth/approle/role/web/secret-id", nil).WrapInfo.Token
}

type withHeader struct {
	next        http.RoundTripper
	name, value string
}

func (h withHeader) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set(h.name, h.value)
	return h.next.RoundTrip(r)
}

func (s server) unwrapSink(text []byte) []byte {
	s.t.Helper()
	var info struct {
		Token        string `json:"token"`
		TTL          int    `json:"ttl"`
		CreationPath string `json:"creation_path"`
	}
	if err := json.Unmarshal(text, &info); err != nil || info.TTL != 300 || info.CreationPath != "sys/wrapping/wrap" {
		s.t.Fatalf("%s: the wrapped sink has %s: %v", s.name, text, err)
	}
	return []byte(s.as(info.Token).write("sys/wrapping/unwrap", nil).text("token"))
}

// decryptSink decrypts a sink with derive_key = true and aad = "web", as its reader does.
func (s server) decryptSink(text []byte, reader *ecdh.PrivateKey) []byte {
	s.t.Helper()
	check := func(err error) {
		if err != nil {
			s.t.Fatalf("%s: decrypting a sink: %v", s.name, err)
		}
	}
	var sink struct {
		Key     []byte `json:"curve25519_public_key"`
		Nonce   []byte `json:"nonce"`
		Payload []byte `json:"encrypted_payload"`
	}
	check(json.Unmarshal(text, &sink))
	writer, err := ecdh.X25519().NewPublicKey(sink.Key)
	check(err)
	shared, err := reader.ECDH(writer)
	check(err)
	a, b := string(sink.Key), string(reader.PublicKey().Bytes())
	key, err := hkdf.Key(sha256.New, shared, []byte(min(a, b)), max(a, b), len(shared))
	check(err)
	block, err := aes.NewCipher(key)
	check(err)
	gcm, err := cipher.NewGCM(block)
	check(err)
	text, err = gcm.Open(nil, sink.Nonce, sink.Payload, []byte("web"))
	check(err)
	return text
}
