package differential

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/internal/testkit/testvault"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// binary is the path of the conclave binary.
var binary string

func TestMain(m *testing.M) {
	if testenv.LeftToShard("clients") {
		return
	}
	dir, err := os.MkdirTemp("", "conclave-differential-")
	if err == nil {
		binary, err = testprocess.Build(context.Background(), dir)
	}
	code := 1
	if err == nil {
		code = m.Run()
	}
	if err = errors.Join(err, shared.Stop(), os.RemoveAll(dir)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// object is a JSON object.
type object = map[string]any

// A server is Vault or a Conclave node, as one client reaches it over TLS.
type server struct {
	t       *testing.T
	name    string
	address string // a URL without a path
	caFile  string
	token   string
	client  *http.Client
}

// A pair is a Vault and a Conclave node. Both have kv 2 at secret/, and their clients have the root tokens.
type pair struct {
	t               *testing.T
	vault, conclave server
	cluster         *testprocess.Cluster
}

// processes are the servers of a pair.
type processes struct {
	dir     string
	vault   *testvault.Server
	cluster *testprocess.Cluster
}

var shared = testserver.Share(startProcesses)

func startProcesses() (_ *processes, err error) {
	p := &processes{}
	if p.dir, err = os.MkdirTemp("", "conclave-pair-"); err != nil {
		return nil, err
	}
	if p.vault, err = testvault.Run(testvault.Options{Program: "vault", TLS: true}, p.dir, os.Stderr); err != nil {
		return nil, errors.Join(err, os.RemoveAll(p.dir))
	}
	ctx, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
	defer cancel()
	if p.cluster, err = testprocess.Start(ctx, testprocess.Options{Binary: binary, Dir: p.dir, Nodes: 1}); err != nil {
		p.vault.Stop()
		return nil, errors.Join(err, os.RemoveAll(p.dir))
	}
	return p, nil
}

func (p *processes) Stop() error {
	p.vault.Stop()
	return errors.Join(p.cluster.Stop(), os.RemoveAll(p.dir))
}

// newPair starts both servers for a test that migrates them, lists their contents or changes their settings.
func newPair(t *testing.T) *pair {
	t.Helper()
	return pairOf(t, shared.Own(t))
}

// sharedPair returns the servers that the other tests share. owned are the paths of the mounts and groups that this test creates,
// and that no other test may use. They are deleted first, so that the test can be repeated.
func sharedPair(t *testing.T, owned ...string) *pair {
	t.Helper()
	p := pairOf(t, shared.Get(t))
	for _, s := range p.both() {
		for _, path := range owned {
			s.must(http.MethodDelete, path, nil)
		}
	}
	return p
}

func pairOf(t *testing.T, p *processes) *pair {
	testenv.KeepLogs(t, p.dir)
	return &pair{t: t, cluster: p.cluster,
		vault: server{t: t, name: "Vault", address: p.vault.Address, caFile: p.vault.CAFile, token: testvault.Token}.presenting(),
		conclave: server{t: t, name: "Conclave", address: "https://" + p.cluster.Nodes[0].HTTP, caFile: p.cluster.CAFile(),
			token: p.cluster.RootToken.Reveal()}.presenting()}
}

// in returns the pair for a subtest.
func (p pair) in(t *testing.T) *pair {
	p.t, p.vault.t, p.conclave.t = t, t, t
	return &p
}

func (p *pair) both() []server { return []server{p.vault, p.conclave} }

// as returns the server for a client with another token.
func (s server) as(token string) server {
	s.token = token
	return s
}

// presenting returns the server for a client with these TLS certificates.
func (s server) presenting(certificates ...tls.Certificate) server {
	ca, err := os.ReadFile(s.caFile)
	if err != nil {
		s.t.Fatal(err)
	}
	config := &tls.Config{RootCAs: certfile.Authorities(ca)}
	if len(certificates) > 0 { // sent even if the server names other CAs
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &certificates[0], nil }
	}
	s.client = &http.Client{Transport: &http.Transport{TLSClientConfig: config}, Timeout: 2 * time.Minute}
	s.t.Cleanup(s.client.CloseIdleConnections)
	return s
}

// A response is the status and the envelope of a response.
type response struct {
	Status        int      `json:"-"`
	Data          object   `json:"data"`
	Errors        []string `json:"errors"`
	Warnings      []string `json:"warnings"`
	LeaseID       string   `json:"lease_id"`
	LeaseDuration int      `json:"lease_duration"`
	Renewable     bool     `json:"renewable"`
	Auth          struct {
		Token         string            `json:"client_token"`
		Policies      []string          `json:"policies"`
		Metadata      map[string]string `json:"metadata"`
		LeaseDuration int               `json:"lease_duration"`
		Renewable     bool              `json:"renewable"`
		EntityID      string            `json:"entity_id"`
	} `json:"auth"`
	WrapInfo struct {
		Token string `json:"token"`
	} `json:"wrap_info"`
}

func (r response) ok() bool { return r.Status < 300 }

func (r response) text(field string) string {
	text, _ := r.Data[field].(string)
	return text
}

// try sends a request. The method may be LIST.
func (s server) try(method, path string, body object) (r response) {
	s.t.Helper()
	var encoded bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&encoded).Encode(body); err != nil {
			s.t.Fatal(err)
		}
	}
	request, err := http.NewRequestWithContext(s.t.Context(), method, s.address+"/v1/"+path, &encoded)
	if err != nil {
		s.t.Fatal(err)
	}
	if s.token != "" {
		request.Header.Set("X-Vault-Token", s.token)
	}
	got, err := s.client.Do(request)
	if err != nil {
		s.t.Fatalf("%s: %v", s.name, err)
	}
	defer got.Body.Close()
	raw, err := io.ReadAll(got.Body)
	if err == nil && len(raw) > 0 {
		err = json.Unmarshal(raw, &r)
	}
	if err != nil {
		s.t.Fatalf("%s: %s %s: %v", s.name, method, path, err)
	}
	r.Status = got.StatusCode
	return r
}

// must sends a request that has to succeed.
func (s server) must(method, path string, body object) response {
	s.t.Helper()
	r := s.try(method, path, body)
	if !r.ok() {
		s.t.Fatalf("%s: %s %s: status %d: %v", s.name, method, path, r.Status, r.Errors)
	}
	return r
}

func (s server) write(path string, body object) response {
	s.t.Helper()
	return s.must(http.MethodPost, path, body)
}

func (s server) read(path string) response {
	s.t.Helper()
	return s.must(http.MethodGet, path, nil)
}

// accessor returns the accessor of the auth method at a path.
func (s server) accessor(mount string) string {
	s.t.Helper()
	accessor, _ := s.read("sys/auth").Data[mount+"/"].(object)["accessor"].(string)
	return accessor
}

// write sends the same write to both servers, which have to accept it.
func (p *pair) write(path string, body object) {
	p.t.Helper()
	for _, s := range p.both() {
		s.write(path, body)
	}
}

// same sends a request to both servers. Their status has to be equal, and so has each named field, in value and type.
func (p *pair) same(method, path string, body object, fields ...string) (vault, conclave response) {
	p.t.Helper()
	vault, conclave = p.vault.try(method, path, body), p.conclave.try(method, path, body)
	if vault.Status != conclave.Status {
		p.t.Errorf("%s %s: Vault responds with %d %v, Conclave with %d %v", method, path, vault.Status, vault.Errors, conclave.Status, conclave.Errors)
		return vault, conclave
	}
	for _, name := range fields {
		if !reflect.DeepEqual(vault.Data[name], conclave.Data[name]) {
			p.t.Errorf("%s %s: %s is %#v at Vault, %#v at Conclave", method, path, name, vault.Data[name], conclave.Data[name])
		}
	}
	return vault, conclave
}

// A login is the result of a login, as far as both servers have to agree on it.
type login struct {
	Accepted  bool
	Aliases   []string // the names of the entity's aliases
	Policies  []string // those of the token and of its entity
	TTL       int
	Renewable bool
}

// login logs in. It returns the result, and the token if there is one.
func (s server) login(path string, body object) (l login, token string) {
	s.t.Helper()
	auth := s.as("").try(http.MethodPost, path, body).Auth
	if auth.Token == "" {
		return l, ""
	}
	l = login{Accepted: true, Policies: slices.Sorted(slices.Values(auth.Policies)), TTL: auth.LeaseDuration, Renewable: auth.Renewable}
	if auth.EntityID != "" {
		aliases, _ := s.read("identity/entity/id/" + auth.EntityID).Data["aliases"].([]any)
		for _, alias := range aliases {
			l.Aliases = append(l.Aliases, fmt.Sprint(alias.(object)["name"]))
		}
		slices.Sort(l.Aliases)
	}
	return l, auth.Token
}

// sameLogin logs in at both servers, which have to agree. It returns Vault's result.
func (p *pair) sameLogin(path string, body object) login {
	p.t.Helper()
	vault, _ := p.vault.login(path, body)
	if conclave, _ := p.conclave.login(path, body); !reflect.DeepEqual(vault, conclave) {
		p.t.Errorf("login at %s:\nVault:    %+v\nConclave: %+v", path, vault, conclave)
	}
	return vault
}

// A result is what a command printed, and its exit code.
type result struct {
	stdout, stderr string
	code           int
}

// run runs the conclave command. CONCLAVE_ variables select the node, and VAULT_ variables select Vault.
func (p *pair) run(args ...string) result {
	p.t.Helper()
	var stdout, stderr strings.Builder
	cmd := exec.CommandContext(p.t.Context(), binary, args...)
	cmd.Env = []string{"HOME=" + p.t.TempDir(), "VAULT_ADDR=" + p.vault.address, "VAULT_CACERT=" + p.vault.caFile, "VAULT_TOKEN=" + p.vault.token,
		"CONCLAVE_ADDR=" + p.cluster.Nodes[0].API, "CONCLAVE_CACERT=" + p.conclave.caFile, "CONCLAVE_TOKEN=" + p.conclave.token}
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil && !errors.As(err, new(*exec.ExitError)) {
		p.t.Fatal(err)
	}
	return result{stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()}
}
