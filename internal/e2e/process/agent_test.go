package process_test

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/internal/testkit/testvault"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A machine is a folder in which agents run, and a cluster with an AppRole for them.
type machine struct {
	t       *testing.T
	dir     string
	cluster *testprocess.Cluster
	root    shell
	nobody  shell // has no token
}

const agentLogin = "approle role_id=web secret_id=@secret-id"

func newMachine(t *testing.T, nodes int, role string) *machine {
	return machineWith(t, testprocess.Options{Nodes: nodes}, role)
}

// newProductionMachine is newMachine for a test of the manual. Its shell root is that of an administrator.
func newProductionMachine(t *testing.T, nodes int, role string) *machine {
	return machineWith(t, testprocess.Options{Nodes: nodes, Production: true}, role+" secret_id_ttl=90d")
}

func machineWith(t *testing.T, o testprocess.Options, role string) *machine {
	dir, err := os.MkdirTemp("", "agent") // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	c := startCluster(t, o)
	m := &machine{t, dir, c, shellOf(t, c.Nodes[0], c.RootToken), shellOf(t, c.Nodes[0], client.Token{})}
	m.root = m.root.with("CONCLAVE_ADDR=" + strings.Join(c.Addresses(), ","))
	m.nobody = m.nobody.with("CONCLAVE_ADDR="+strings.Join(c.Addresses(), ","), "COLOUR=blue")
	m.nobody.dir = dir
	m.root.input(`path "secret/*" { capabilities = ["read", "list", "create", "update"] }
		path "old/*" { capabilities = ["read"] }
		path "database/creds/*" { capabilities = ["read"] }`).shows("policy write web -")
	m.root.shows("auth enable approle")
	m.root.shows("write auth/approle/role/web role_id=web token_policies=web " + role)
	m.file("secret-id", m.root.shows("write -f auth/approle/role/web/secret-id --field secret_id"))
	m.root.shows("kv put app/db user=app password=s3cret-1")
	m.file("db.tmpl", `{{ with secret "secret/app/db" }}{{ .Data.data.password }}{{ end }}`)
	return m
}

func (m *machine) path(name string) string { return filepath.Join(m.dir, name) }

func (m *machine) file(name, text string) {
	if err := os.WriteFile(m.path(name), []byte(text), 0o600); err != nil {
		m.t.Fatal(err)
	}
}

// awaits returns the text of a file as soon as it matches a pattern, and is none of the old ones.
func (m *machine) awaits(name, pattern string, old ...string) (text string) {
	m.t.Helper()
	testwait.For(m.t, name+" matches "+pattern, func(context.Context) error {
		raw, err := os.ReadFile(m.path(name))
		if text = string(raw); err == nil && (!regexp.MustCompile(pattern).Match(raw) || len(old) > 0 && text == old[0]) {
			err = fmt.Errorf("it has %q", text)
		}
		return err
	})
	return text
}

// start starts an agent, which writes to the file "log".
func (m *machine) start(args ...string) *exec.Cmd {
	log, err := os.Create(m.path("log"))
	if err != nil {
		m.t.Fatal(err)
	}
	defer log.Close()
	cmd := m.nobody.command(append([]string{"agent", "--login", agentLogin}, args...)...)
	cmd.Stdout, cmd.Stderr = log, log
	background(m.t, cmd)
	m.t.Cleanup(func() {
		if text := m.awaits("log", ""); strings.Contains(text, "s3cret") || m.t.Failed() {
			m.t.Errorf("the log must have no secret:\n%s", text)
		}
	})
	return cmd
}

// ask sends a request to an agent, at a port or at the socket "api". Headers are NAME:VALUE.
func (m *machine) ask(address, method, path, body string, headers ...string) (code int, text string) {
	m.t.Helper()
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		if address == "" {
			return net.Dial("unix", m.path("api"))
		}
		return net.Dial("tcp", address)
	}}}
	request, err := http.NewRequestWithContext(testwait.Context(m.t), method, "http://"+cmp.Or(address, "localhost")+path, strings.NewReader(body))
	if err != nil {
		m.t.Fatal(err)
	}
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ":")
		request.Header.Set(name, value)
		if name == "Host" {
			request.Host = value
		}
	}
	got, err := c.Do(request)
	if err != nil {
		m.t.Fatal(err)
	}
	defer got.Body.Close()
	raw, err := io.ReadAll(got.Body)
	if err != nil {
		m.t.Fatal(err)
	}
	return got.StatusCode, string(raw)
}

func (m *machine) answers(address, path string, want int, piece string, headers ...string) {
	m.t.Helper()
	if code, text := m.ask(address, "GET", path, "", headers...); code != want || !strings.Contains(text, piece) {
		m.t.Errorf("%s with %v: %d %s, want %d and %q", path, headers, code, text, want, piece)
	}
}

const dbPath = "/v1/secret/data/app/db"

// resident is a figure of a process's memory in KiB, such as VmRSS.
func resident(t *testing.T, pid int, figure string) int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), figure+":")
	kib, bad := strconv.Atoi(strings.Fields(rest + " none")[0])
	if err = errors.Join(err, bad); err != nil {
		t.Fatal(err)
	}
	return kib
}

// Files and the API stay up to date while the agent loses its token, its folder and a node.
func TestAgent(t *testing.T) {
	t.Parallel()
	m, port := newMachine(t, 3, ""), testport.One(t)
	agent := m.start("--template", "db.tmpl:out/db", "--sink", "out/token", "--mode", "0640", "--command", "cat out/db >>changes",
		"--listen", m.path("api"), "--listen", port)
	m.awaits("changes", "^s3cret-1$")
	m.root.shows("kv put app/db user=other password=s3cret-1")
	m.root.shows("kv put app/db password=s3cret-2")
	m.awaits("changes", "^s3cret-1s3cret-2$")
	token := m.awaits("out/token", ".")
	for _, name := range []string{"out/db", "out/token", "api"} {
		if info, err := os.Stat(m.path(name)); err != nil || info.Mode().Perm() != 0o640 {
			t.Errorf("%s: %v, %v", name, info, err)
		}
	}

	m.answers("", dbPath, 200, "s3cret-2")
	m.answers(port, dbPath, 200, "s3cret-2")
	m.answers(port, dbPath, 200, "s3cret-2", "Host:LocalHost")
	m.answers(port, "/v1/sys/mounts", 403, "permission denied")
	m.answers(port, "/v1/sys/mounts", 200, "secret/", "X-Vault-Token:"+m.cluster.RootToken.Reveal())
	m.answers(port, dbPath, 403, "browsers", "Origin:https://example.com")
	m.answers(port, dbPath, 403, "browsers", "Sec-Fetch-Site:same-origin")
	m.answers(port, dbPath, 403, "localhost", "Host:rebound.example.com")
	m.answers(port, "/agent/v1/quit", 404, "only paths below")
	if curl, err := exec.LookPath("curl"); err == nil && os.Getuid() == 0 {
		other := exec.Command(curl, "-q", "-s", "--noproxy", "*", "http://"+port+dbPath)
		other.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		if out, err := other.Output(); err != nil || !strings.Contains(string(out), "--allow-user") {
			t.Errorf("another user gets %s, %v", out, err)
		}
	}
	m.nobody.run("agent", "--login", agentLogin, "--listen", m.path("api")).wants(t, 1, "another process is listening")

	m.nobody.with("CONCLAVE_TOKEN=" + token).shows("write -f auth/token/revoke-self")
	m.answers("", dbPath, 200, "s3cret-2")
	m.awaits("out/token", ".", token)

	m.root.shows("kv delete app/db")
	m.awaits("log", "rendering out/db: .*deleted")
	m.awaits("out/db", "^s3cret-2$")

	if err := errors.Join(m.cluster.Nodes[0].Kill(), os.Remove(m.path("api")), os.Rename(m.path("out"), m.path("gone"))); err != nil {
		t.Fatal(err)
	}
	m.file("out", "no folder")
	testwait.For(t, "a write through the agent", func(context.Context) error {
		if code, text := m.ask(port, "PUT", dbPath, `{"data":{"password":"s3cret-3"}}`); code != 200 {
			return errors.New(text)
		}
		return nil
	})
	m.awaits("log", "rendering out/db: not a directory")
	if err := os.Remove(m.path("out")); err != nil {
		t.Fatal(err)
	}
	m.awaits("changes", "^s3cret-1s3cret-2s3cret-3$")
	m.awaits("out/token", ".")
	testwait.For(t, "the socket is back", func(context.Context) error { _, err := os.Stat(m.path("api")); return err })

	// It may take some seconds to give back what the failures above have needed. Then it must stay small while it works.
	testwait.For(t, "at most 30 MiB are resident", func(context.Context) error {
		for range 300 {
			m.answers("", dbPath, 200, "s3cret-3")
		}
		pid := agent.Process.Pid
		all := resident(t, pid, "VmRSS")
		t.Logf("KiB: resident %d, of which its own %d and the binary's %d; at most %d", all, resident(t, pid, "RssAnon"),
			resident(t, pid, "RssFile"), resident(t, pid, "VmHWM"))
		if all > 30<<10 {
			return fmt.Errorf("%d KiB are", all)
		}
		return nil
	})
	if err := errors.Join(agent.Process.Signal(syscall.SIGTERM), agent.Wait()); err != nil {
		t.Errorf("at SIGTERM: %v", err)
	}
}

// A deleted secret does not stop the others in its template. A listing omits it, and a direct read keeps its last value.
func TestAgentAfterADeletion(t *testing.T) {
	t.Parallel()
	m := newMachine(t, 1, "")
	for _, name := range []string{"a", "b", "c"} {
		m.root.shows("kv put shop/" + name + " v=" + name)
	}
	m.file("listed.tmpl", `{{ range secrets "secret/shop" }}{{ (secret (print "secret/shop/" .)).Data.data.v }}{{ end }}`)
	m.file("named.tmpl", `{{ (secret "secret/shop/a").Data.data.v }}{{ (secret "secret/shop/c").Data.data.v }}`)
	m.start("--template", "listed.tmpl:listed", "--template", "named.tmpl:named")
	m.awaits("listed", "^abc$")
	m.awaits("named", "^ac$")
	m.root.shows("delete secret/metadata/shop/a")
	m.root.shows("kv delete shop/b") // it stays in listings
	m.awaits("log", "rendering named: .*last value")
	m.root.shows("kv put shop/c v=new")
	m.awaits("listed", "^new$")
	m.awaits("named", "^anew$")
}

// A user of a database is renewed, and replaced before it or its token ends.
func TestAgentReplacesUsers(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	actions := map[string]int{}
	database := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var asked struct{ Action string }
		if err := json.NewDecoder(r.Body).Decode(&asked); err != nil {
			w.WriteHeader(http.StatusBadRequest)
		}
		mu.Lock()
		defer mu.Unlock()
		actions[asked.Action]++
	}))
	t.Cleanup(database.Close)
	count := func(action string) int { mu.Lock(); defer mu.Unlock(); return actions[action] }
	m := newMachine(t, 1, "token_ttl=1h")
	m.root.shows("secrets enable database")
	m.root.input("pw").shows("write database/config/own plugin_name=webhook username=admin password=- allowed_roles=* connection_url=" + database.URL)
	m.root.shows("write database/roles/brief db_name=own default_ttl=5s max_ttl=10s creation_statements=readers")
	m.root.shows("write database/roles/long db_name=own default_ttl=1h creation_statements=readers")
	for _, role := range []string{"brief", "long"} {
		m.file(role+".tmpl", `{{ with secret "database/creds/`+role+`" }}{{ .Data.username }}{{ end }}`)
	}
	m.start("--template", "brief.tmpl:brief", "--template", "long.tmpl:long", "--template", "long.tmpl:same", "--sink", "token", "--listen", m.path("api"))
	brief, long := m.awaits("brief", "^v-"), m.awaits("long", "^v-")
	m.awaits("same", "^"+long+"$")
	m.awaits("brief", "^v-", brief)
	if count("renew") == 0 {
		t.Error("the user was replaced without a renewal")
	}
	m.awaits("long", "^"+long+"$")
	m.nobody.with("CONCLAVE_TOKEN=" + m.awaits("token", ".")).shows("write -f auth/token/revoke-self")
	m.answers("", dbPath, 200, "s3cret-1")
	m.awaits("long", "^v-", long)
}

// Vault Agent sees a lease's full TTL, although its renewable token's is shorter. Otherwise it would keep creating database users.
func TestVaultAgentSeesTheFullLease(t *testing.T) {
	t.Parallel()
	database := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(database.Close)
	vault, m := vaultProgram(t), newMachine(t, 1, "token_ttl=10s")
	m.root.shows("secrets enable database")
	m.root.input("pw").shows("write database/config/own plugin_name=webhook username=admin password=- allowed_roles=* connection_url=" + database.URL)
	m.root.shows("write database/roles/long db_name=own default_ttl=1h creation_statements=readers")
	m.file("role-id", "web")
	m.file("agent.hcl", `
		auto_auth {
		  method "approle" { config = { role_id_file_path = "role-id", secret_id_file_path = "secret-id" } }
		}
		template {
		  contents    = "{{ with secret \"database/creds/long\" }}{{ .Data.username }} {{ .LeaseDuration }}{{ end }}"
		  destination = "user"
		}`)
	cmd := exec.Command(vault, "agent", "-config", "agent.hcl")
	cmd.Dir = m.dir
	cmd.Env = append(testvault.Offline(), "HOME="+m.dir, "VAULT_ADDR=https://"+m.cluster.Nodes[0].HTTP, "VAULT_CACERT="+m.cluster.CAFile())
	background(t, cmd)
	m.awaits("user", `^v-\S+ 3600$`)
}

// A listener with TLS serves HTTPS, and can require a client certificate.
func TestAgentListenerWithTLS(t *testing.T) {
	t.Parallel()
	m, open, closed := newMachine(t, 1, ""), testport.One(t), testport.One(t)
	files, err := testserver.New("agent", "root")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := files.Stop(syscall.SIGTERM); err != nil {
			t.Error(err)
		}
	})
	m.file("ca.pem", files.Authority)
	keys := fmt.Sprintf("tls_cert_file = %q, tls_key_file = %q", files.Path(testserver.Certificate), files.Path(testserver.Key))
	m.file("agent.hcl", fmt.Sprintf(`
		api_proxy { use_auto_auth_token = true, allow_users = ["any"] }
		listener "tcp" { address = %q, %s }
		listener "tcp" { address = %q, %[2]s, tls_require_and_verify_client_cert = true, tls_client_ca_file = "ca.pem" }`, open, keys, closed))
	m.start("--config", "agent.hcl")
	m.awaits("log", "serving the API at "+closed)
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: certfile.Authorities([]byte(files.Authority))}}}
	for address, want := range map[string]bool{open: true, closed: false} {
		got, err := c.Get("https://" + address + dbPath)
		if served := err == nil && got.Body.Close() == nil && got.StatusCode == http.StatusOK; served != want {
			t.Errorf("%s without a client certificate: got %v, %v; want a secret: %v", address, got, err, want)
		}
	}
}

// The copy serves an agent that starts during an outage, and is gone once the cluster rejects the login.
func TestAgentInAnOutage(t *testing.T) {
	t.Parallel()
	m := newMachine(t, 1, "")
	node, offline := m.cluster.Nodes[0], []string{"--template", "db.tmpl:db", "--offline", "1h", "--offline-file", "copy"}
	once := func(more ...string) said {
		return m.nobody.run(append(append([]string{"agent", "--login", agentLogin, "--once"}, offline...), more...)...)
	}
	first := m.start(append(offline, "--listen", m.path("api"))...)
	m.awaits("db", "s3cret-1")
	m.answers("", dbPath, 200, "s3cret-1")
	if err := node.Kill(); err != nil {
		t.Fatal(err)
	}
	m.answers("", dbPath, 200, "s3cret-1")
	m.answers("", dbPath, 503, "no node", "X-Vault-Token:other")
	if err := errors.Join(first.Process.Signal(syscall.SIGTERM), first.Wait(), os.Remove(m.path("db"))); err != nil {
		t.Fatal(err)
	}
	if text := m.awaits("copy", "."); strings.Contains(text, "s3cret") || strings.Contains(text, "app/db") {
		t.Errorf("the copy is readable: %q", text)
	}
	m.file("other-key", strings.Repeat("k", 32))
	once("--offline-key", "other-key").wants(t, 2, "starts empty")

	m.start(append(offline, "--listen", m.path("api"), "--sink", "token")...)
	m.awaits("db", "s3cret-1")
	m.answers("", dbPath, 200, "s3cret-1")
	m.answers("", "/v1/secret/data/unread", 503, "agent: ")
	if err := errors.Join(node.Start(), node.Unseal(testwait.Context(t))); err != nil {
		t.Fatal(err)
	}
	m.root.shows("kv put app/db password=s3cret-2")
	m.awaits("db", "s3cret-2")

	m.root.shows("auth disable approle --yes")
	testwait.For(t, "the copy is gone", func(context.Context) error {
		m.ask("", "GET", "/v1/sys/mounts", "")
		if _, err := os.Stat(m.path("copy")); err == nil {
			return errors.New("it is there")
		}
		return nil
	})
	m.awaits("db", "s3cret-2")
}

// Vault's own agent renders the same text from the same configuration, and Vault's command line works through the socket.
func TestAgentLikeVaults(t *testing.T) {
	t.Parallel()
	vault, m := vaultProgram(t), newMachine(t, 1, "")
	m.root.shows("secrets enable kv --path old")
	m.root.shows("write old/mail host=mx ttl=1h")
	m.root.input(`{"data":{"text":"a <b> & ` +
		`\"c\"\n\nend","port":5432,"half":0.5,"on":true,"list":["x","y"],"deep":{"k":"v"},"coded":"aGk/Pz8=","json":"{\"a\":[1,2]}"}}`).
		shows("write secret/data/app/all -")
	m.root.shows("kv put app/db password=s3cret-2")
	text, err := os.ReadFile("testdata/agent.tmpl")
	if err != nil {
		t.Fatal(err)
	}
	m.file("all.tmpl", string(text))
	m.file("role-id", "web\n")
	m.file("agent.hcl", fmt.Sprintf(`
		exit_after_auth = true
		vault {
		  address = "https://%s"
		  ca_cert = %q
		}
		auto_auth {
		  method "approle" {
		    config = {
		      role_id_file_path                   = "role-id"
		      secret_id_file_path                 = "secret-id"
		      remove_secret_id_file_after_reading = false
		    }
		  }
		  sink "file" {
		    config = { path = "token" }
		  }
		}
		template {
		  source      = "all.tmpl"
		  destination = "all"
		  perms       = 0640
		}`, m.cluster.Nodes[0].HTTP, m.cluster.CAFile()))
	run := func(env string, args ...string) string {
		cmd := exec.CommandContext(testwait.Context(t), vault, args...)
		cmd.Dir, cmd.Env = m.dir, append(testvault.Offline(), "HOME="+m.dir, "COLOUR=blue", env)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("vault %v: %v\n%s", args, err, out)
		}
		return string(out)
	}
	run("A=b", "agent", "-config", "agent.hcl")
	want := m.awaits("all", "s3cret-2")
	m.file("all", "")
	m.nobody.shows("agent --config agent.hcl", "wrote all")
	if got := m.awaits("all", ""); got != want {
		t.Errorf("we render\n%s\nand Vault's agent\n%s", got, want)
	}

	m.start("--listen", m.path("api"))
	m.awaits("log", "serving the API")
	address := "VAULT_ADDR=unix://" + m.path("api")
	run(address, "kv", "put", "secret/app/new", "a=through")
	if got := run(address, "kv", "get", "-field=a", "secret/app/new") + run(address, "kv", "list", "secret/app"); !strings.Contains(got, "through") ||
		!strings.Contains(got, "db\n") {
		t.Errorf("vault prints %q", got)
	}
}
