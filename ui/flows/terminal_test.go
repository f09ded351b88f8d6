//go:build unix

package flows

import (
	"bufio"
	"crypto/tls"
	"encoding/base32"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/invitation"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/testkit/testbrowser"
	"github.com/conclave-secrets/conclave/internal/testkit/testoidc"
)

// A shell runs the binary on a machine that knows nothing of the cluster.
type shell struct {
	*world
	home string
	env  []string
}

func (w *world) newShell(env ...string) shell {
	home := w.t.TempDir()
	return shell{w, home, append(env, "CONCLAVE_HOME="+home, "PATH="+os.Getenv("PATH"))}
}

func (s shell) command(line string) *exec.Cmd {
	cmd := exec.CommandContext(s.t.Context(), binary, strings.Fields(line)[1:]...)
	cmd.Env = s.env
	return cmd
}

func (s shell) wants(line string, succeeds bool, text string) {
	s.t.Helper()
	if out, err := s.command(line).CombinedOutput(); (err == nil) != succeeds || !strings.Contains(string(out), text) {
		s.t.Fatalf("%s: %v, want %q in:\n%s", line, err, text, out)
	}
}

// login starts a login, and returns its code. ends waits for the command, and checks its outcome.
func (s shell) login(line string) (code string, ends func(succeeds bool, text string)) {
	s.t.Helper()
	cmd := s.command(line)
	pipe, err := cmd.StderrPipe()
	s.must(err)
	s.must(cmd.Start())
	said := bufio.NewReader(pipe)
	first, err := said.ReadString('\n')
	if code = regexp.MustCompile(`[A-Z]{4}-[A-Z]{4}-[A-Z]{4}`).FindString(first); code == "" {
		s.t.Fatalf("%s says %q: %v", line, first, err)
	}
	return code, func(succeeds bool, text string) {
		s.t.Helper()
		rest, err := io.ReadAll(said)
		s.must(err)
		if err := cmd.Wait(); (err == nil) != succeeds || !strings.Contains(string(rest), text) {
			s.t.Fatalf("%s: %v, want %q in:\n%s", line, err, text, rest)
		}
	}
}

func shownLoginCommand(tab *testbrowser.Tab) (line string) {
	tab.Eval(&line, `() => document.getElementById("terminal-login").textContent`)
	return line
}

// A new user gets from the invitation to a terminal that reads a secret, with one command that the web UI shows.
func TestFromAnInvitationToATerminal(t *testing.T) {
	w := ownWorld(t, 3)
	w.put("kiosk/db", "pin", "canary")
	w.write("sys/auth/userpass", object{"type": "userpass"})
	w.write("sys/policies/acl/kiosk", object{"policy": `path "secret/data/kiosk/*" { capabilities = ["read"] }`})
	w.write("identity/mfa/method/totp", object{"method_name": "app", "period": 600, "enable_self_enrollment": true})
	w.write("identity/mfa/login-enforcement/all", object{"mfa_method_ids": "app", "auth_method_types": "userpass"})
	var made struct{ Code string }
	w.must(w.write("auth/userpass/invite/ida", object{"token_policies": "kiosk"}).Decode(&made))

	origin := "https://" + w.cluster.Nodes[1].HTTP
	visitor := func() *testbrowser.Tab {
		tab := w.anonymous()
		tab.Call("Security.setIgnoreCertificateErrors", object{"ignore": true}, nil) // the user has accepted the node's certificate
		return tab
	}
	tab := visitor()
	tab.Go(invitation.Invitation{Addresses: []string{"unused"}, Mount: "userpass", Name: "ida", Code: made.Code}.Line(origin))
	tab.Fill("New password", strongPassword)
	tab.Fill("Repeat the password", strongPassword)
	tab.Click("Set the password")
	var key string
	tab.Eval(&key, `() => document.getElementById("key").textContent`)
	secret, err := base32.StdEncoding.WithPadding(base32.NoPadding).DecodeString(key)
	w.must(err)
	app, began := factors.Method{Algorithm: "SHA1", Digits: 6, Period: engine.Duration(10 * time.Minute)}, time.Now()
	tab.Fill("Code", app.Code(secret, began))
	tab.Click("Sign in")
	tab.Sees("conclave login " + origin + " --ca-hash sha256:")
	tab.Check("invitation-accepted")
	line := shownLoginCommand(tab)

	laptop := w.newShell("BROWSER=true")
	laptop.wants("conclave login "+origin+"/ui/", false, "does not trust the certificate")
	code, ends := laptop.login(line)
	opened, err := os.ReadFile(filepath.Join(laptop.home, "sign-in.html"))
	w.must(err)
	link := regexp.MustCompile(`https://[^"]*`).FindString(string(opened))
	tab.Go(link)
	tab.Sees(code, "127.0.0.1", "userpass/ida", "kiosk")
	tab.Check("device-confirm")
	tab.Click("Approve")
	ends(true, "conclave init")
	tab.Go(link)
	tab.Sees("No login is waiting with this code")
	tab.Click("Sign out")
	const read = "conclave kv get kiosk/db --field pin"
	laptop.wants(read, true, "canary")
	laptop.wants("conclave token read", true, "auth/userpass/login/ida")

	// On a server without a browser. The sign-in takes the password and MFA, and the leader dies before the approval.
	server := w.newShell()
	code, ends = server.login(line)
	tab = visitor()
	tab.Go(w.origin + "/ui/device")
	tab.Fill("Name", "ida")
	tab.Fill("Password", strongPassword)
	tab.Click("Sign in")
	tab.Fill("Code", app.Code(secret, began.Add(10*time.Minute)))
	tab.Click("Sign in")
	tab.Sees("conclave login "+w.origin, line[strings.Index(line, "sha256:"):])
	tab.Check("device")
	w.leaderDies()
	tab.Fill("Code", strings.ToLower(code))
	tab.Click("Continue")
	tab.Click("Approve")
	ends(true, "as userpass/ida")
	server.wants(read, true, "canary")
	laptop.wants(read, true, "canary")

	code, ends = w.newShell().login("conclave login " + w.origin + "/ui/sign-in#used-link")
	tab.Go(w.origin + "/ui/device?code=" + code)
	tab.Click("Deny")
	ends(false, "denied in the web UI")

	admin := w.newShell("CONCLAVE_ADDR="+w.origin+"/ui/", "CONCLAVE_TOKEN="+w.cluster.RootToken.Reveal())
	admin.wants("conclave user suspend ida", true, "")
	laptop.wants(read, false, "not valid")
	server.wants(read, false, "not valid")
}

func TestTerminalLoginWithSSO(t *testing.T) {
	p := testoidc.Start(t)
	w := newWorld(t)
	w.offer("oidc", "the company", p.Config())
	defer w.withdraw("oidc")
	w.write("auth/oidc/role/people", testoidc.Role("client"))

	code, ends := w.newShell().login("conclave login --no-browser " + w.origin)
	tab := w.anonymous()
	tab.Go(w.origin + "/ui/device?code=" + code)
	tab.Click("Sign in with the company")
	tab.Sees("Account")
	tab.Fill("Account", "ann")
	tab.Click("Allow")
	tab.Sees(code, "oidc/ann@example.com")
	tab.Click("Approve")
	ends(true, "as oidc/ann@example.com")
	tab.Go(w.origin + "/ui/device")
	tab.Sees("conclave login " + w.origin)
}

// The load balancer has a certificate that the machine trusts, forwards only HTTP, and replaces the Host header.
func TestTerminalLoginBehindALoadBalancer(t *testing.T) {
	w := newWorld(t)
	w.user("uma", `path "secret/data/uma/*" { capabilities = ["read"] }`)
	ca, err := os.ReadFile(w.cluster.CAFile())
	w.must(err)
	node := &url.URL{Scheme: "https", Host: w.cluster.Nodes[0].HTTP}
	balancer := httptest.NewTLSServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(node) },
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: certfile.Authorities(ca)}, DisableKeepAlives: true}})
	defer balancer.Close()
	roots := filepath.Join(t.TempDir(), "roots.pem")
	w.must(os.WriteFile(roots, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: balancer.Certificate().Raw}), 0o600))

	laptop := w.newShell("SSL_CERT_FILE=" + roots)
	code, ends := laptop.login("conclave login " + balancer.URL + "/ui/search?q=x")
	tab := w.anonymous()
	tab.Call("Security.setIgnoreCertificateErrors", object{"ignore": true}, nil)
	tab.Go(balancer.URL + "/ui/device?code=" + code)
	signIn(tab, "uma")
	tab.Click("Approve")
	ends(true, "as userpass/uma")
	tab.Go(balancer.URL + "/ui/device")
	tab.Sees("conclave login " + balancer.URL + " --ca-hash")
	laptop.wants("conclave ui --print", true, balancer.URL+"/ui/sign-in#")

	laptop.wants("conclave logout", true, "Removed")
	tab.Go(balancer.URL + "/ui/")
	tab.Lacks("Sign out")
}
