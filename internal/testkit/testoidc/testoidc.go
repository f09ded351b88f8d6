// Package testoidc runs a real OpenID Connect provider for tests: oidc-provider from npm, which scripts/test-deps installs. It
// requires PKCE, and returns email addresses and groups only from userinfo.
package testoidc

import (
	"bufio"
	"crypto/rand"
	_ "embed" // for the script
	"errors"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
)

//go:embed provider.mjs
var script string

// A Provider listens on localhost, which browsers treat as a different site from a node at 127.0.0.1.
type Provider struct{ Issuer, secret string }

// Start starts a provider for a test, or skips the test.
func Start(t testing.TB) Provider {
	t.Helper()
	return start(t)
}

// A Site is where a provider serves HTTPS, for nodes on other machines.
type Site struct {
	Address, Name   string // an IP address, and the host name that resolves to it
	CertPEM, KeyPEM []byte
	Redirect        string // the client's redirect URI
}

// StartAt is Start for a provider that is not on localhost.
func StartAt(t testing.TB, s Site) Provider {
	t.Helper()
	return start(t, "ADDRESS="+s.Address, "NAME="+s.Name, "CERT="+string(s.CertPEM), "KEY="+string(s.KeyPEM), "REDIRECT="+s.Redirect)
}

// Secret returns the secret of the client "conclave".
func (p Provider) Secret() string { return p.secret }

func start(t testing.TB, env ...string) Provider {
	t.Helper()
	node := testenv.Program(t, "node")
	library := testenv.Program(t, "oidc-provider", filepath.Join(os.Getenv("CONCLAVE_TEST_TOOLS"), "oidc/node_modules/oidc-provider/lib/index.js"))
	p, complaints := Provider{secret: rand.Text()}, &strings.Builder{}
	cmd := exec.Command(node, "--input-type=module", "--eval", script)
	cmd.Env, cmd.Stderr = append(env, "PROVIDER="+library, "SECRET="+p.secret), complaints
	life, err := cmd.StdinPipe() // it exits when this is closed
	testserver.Need(t, err)
	out, err := cmd.StdoutPipe()
	testserver.Need(t, err)
	testserver.Need(t, cmd.Start())
	t.Cleanup(func() {
		life.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("the provider: %v\n%s", err, complaints)
		}
	})
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if issuer, ok := strings.CutPrefix(lines.Text(), "issuer "); ok {
			p.Issuer = issuer
			return p
		}
	}
	t.Fatal("the provider does not start")
	return p
}

// Config returns what auth/oidc/config needs for this provider. The default role is people.
// The provider also has the clients "post", with the same secret, and "public".
func (p Provider) Config() map[string]any {
	return map[string]any{"oidc_discovery_url": p.Issuer, "oidc_client_id": "conclave", "oidc_client_secret": p.secret, "default_role": "people"}
}

// Role returns a role for the CLI and the web UI, which gives the group developers the policy dev.
func Role(mode string) map[string]any {
	return map[string]any{"user_claim": "email", "oidc_scopes": "email,groups", "groups_claim": "groups", "callback_mode": mode,
		"group_policies": map[string]string{"developers": "dev"}, "allowed_redirect_uris": "http://localhost/oidc/callback,http://127.0.0.1/ui/sign-in/oidc"}
}

var (
	form   = regexp.MustCompile(`<form[^>]* action="([^"]*)"`)
	hidden = regexp.MustCompile(`<input type="hidden" name="([^"]*)" value="([^"]*)"`)
)

// SignIn opens a URL and submits each form, as a user would.
func SignIn(t testing.TB, address, account string) {
	t.Helper()
	jar, err := cookiejar.New(nil)
	testserver.Need(t, err)
	browser := &http.Client{Jar: jar}
	defer browser.CloseIdleConnections()
	SignInWith(t, browser, address, account)
}

// SignInWith is SignIn with a browser that keeps its cookies. It stops at the first page that is not the provider's.
func SignInWith(t testing.TB, browser *http.Client, address, account string) {
	t.Helper()
	response, err := browser.Get(address)
	for range 8 {
		// The CLI may exit before it responds to the browser. Its exit code reports the result.
		var failed *url.Error
		if errors.As(err, &failed) && strings.Contains(failed.URL, "/oidc/callback") {
			return
		}
		testserver.Need(t, err)
		page, readErr := io.ReadAll(response.Body)
		response.Body.Close()
		if path := response.Request.URL.Path; path == "/oidc/callback" || strings.HasPrefix(path, "/ui/") {
			return
		}
		testserver.Need(t, readErr)
		action := form.FindSubmatch(page)
		if action == nil {
			return
		}
		values := url.Values{"account": {account}}
		for _, field := range hidden.FindAllSubmatch(page, -1) {
			values.Set(string(field[1]), html.UnescapeString(string(field[2])))
		}
		to, parseErr := response.Request.URL.Parse(string(action[1]))
		testserver.Need(t, parseErr)
		response, err = browser.PostForm(to.String(), values)
	}
	t.Fatal("the provider's forms have no end")
}
