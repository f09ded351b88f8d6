package logincmd

import (
	"context"
	"encoding/json"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/devicelogin"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A cluster is a web UI with an untrusted certificate, a node, and a user's machine.
type cluster struct {
	conclavev1.UnimplementedPathsServer
	conclavev1.UnimplementedStatusServer
	t                  *testing.T
	web                *httptest.Server
	node, caFile, hash string
	env                map[string]string
	terminal           string // what the user types; "": there is no terminal

	mu    sync.Mutex
	site  devicelogin.Site
	polls []error  // the responses before the token
	calls []string // path and token of each
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, env: map[string]string{"CONCLAVE_HOME": t.TempDir()}}
	c.node, c.caFile = clitest.Serve(t, func(s *grpc.Server) {
		conclavev1.RegisterPathsServer(s, c)
		conclavev1.RegisterStatusServer(s, c)
	})
	ca, err := os.ReadFile(c.caFile)
	if err != nil {
		t.Fatal(err)
	}
	c.site, c.hash = devicelogin.Site{ClusterID: "c1", Addresses: []string{c.node}, CA: string(ca)}, devicelogin.ParseCA(ca).Hash().String()
	c.web = httptest.NewUnstartedServer(c)
	c.web.Config.ErrorLog = log.New(io.Discard, "", 0)
	c.web.StartTLS()
	t.Cleanup(c.web.Close)
	return c
}

func (c *cluster) change(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
}

func (c *cluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.URL.String() != devicelogin.SitePath || r.Header.Get("Authorization") != "" {
		c.t.Errorf("the web UI got %s with %v", r.URL, r.Header)
	}
	if err := json.NewEncoder(w).Encode(c.site); err != nil {
		c.t.Error(err)
	}
}

func (c *cluster) Get(ctx context.Context, _ *conclavev1.GetStatusRequest) (*conclavev1.GetStatusResponse, error) {
	if token := metadata.ValueFromIncomingContext(ctx, "authorization"); len(token) > 0 {
		c.t.Errorf("a probe has the token %q", token)
	}
	return &conclavev1.GetStatusResponse{ClusterId: "c1"}, nil
}

func (c *cluster) CallOnce(ctx context.Context, r *conclavev1.CallPathRequest) (*conclavev1.CallPathResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls = append(c.calls, r.Path+strings.Join(metadata.ValueFromIncomingContext(ctx, "authorization"), ""))
	switch {
	case r.Path == devicelogin.Start:
		return &conclavev1.CallPathResponse{Data: []byte(`{"device_code": "canary", "user_code": "BCDF-GHJK-LMNP", "expires_in": 600}`)}, nil
	case r.Path == "auth/token/lookup-self":
		return &conclavev1.CallPathResponse{Data: []byte(`{"identity": "userpass/ann"}`)}, nil
	case len(c.polls) > 0:
		err := c.polls[0]
		c.polls = c.polls[1:]
		return nil, err
	}
	return &conclavev1.CallPathResponse{Auth: &conclavev1.PathAuth{ClientToken: "hvs.ann"}}, nil
}

// run runs "login", or "whoami", which stands for any later command. It returns all output, with the error and its hint.
func (c *cluster) run(code int, args ...string) string {
	c.t.Helper()
	inv, out, said := clitest.World(c.t, c.terminal, c.env)
	inv.InIsTerminal = c.terminal != ""
	root := &cobra.Command{Use: "conclave", SilenceErrors: true, SilenceUsage: true}
	inv.AddGlobalFlags(root)
	root.AddCommand(Command(inv), &cobra.Command{Use: "whoami", RunE: func(*cobra.Command, []string) error {
		return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
			origin, err := cli.PageOrigin(ctx, inv, c, "")
			if err == nil {
				out.WriteString(origin)
				_, err = c.Paths.Read(ctx, "auth/token/lookup-self", client.PathOptions{})
			}
			return err
		})
	}})
	root.SetArgs(args)
	err := root.ExecuteContext(c.t.Context())
	text := out.String() + said.String()
	if err != nil {
		text += err.Error() + " " + exit.Hint(err)
	}
	if exit.Code(err) != code || strings.Contains(text, "canary") || strings.Contains(text, "hvs.") {
		c.t.Fatalf("%q exits with %d, want %d and no secret:\n%s", args, exit.Code(err), code, text)
	}
	return text
}

func (c *cluster) wantCalls(want ...string) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Equal(c.calls, want) {
		c.t.Errorf("the node got %q, want %q", c.calls, want)
	}
	c.calls = nil
}

func (c *cluster) wantNothingStored() {
	c.t.Helper()
	if files, err := os.ReadDir(c.env["CONCLAVE_HOME"]); err != nil || len(files) > 0 {
		c.t.Errorf("the home has %v: %v", files, err)
	}
}

func wantText(t *testing.T, got string, want ...string) {
	t.Helper()
	for _, text := range want {
		if !strings.Contains(got, text) {
			t.Errorf("%q is missing in:\n%s", text, got)
		}
	}
}

func refusal(t *testing.T, code codes.Code, reason conclavev1.Reason, message string) error {
	s, err := status.New(code, message).WithDetails(&conclavev1.ErrorDetail{Reason: reason, Outcome: conclavev1.Outcome_OUTCOME_NOT_DONE})
	if err != nil {
		t.Fatal(err)
	}
	return s.Err()
}

const lookupAsAnn = "auth/token/lookup-selfBearer hvs.ann"

func TestLoginWithAURL(t *testing.T) {
	c := newCluster(t)
	c.env["CONCLAVE_TOKEN"], c.env["BROWSER"] = "hvs.of-another-cluster", filepath.Join(t.TempDir(), "missing")
	c.change(func() {
		c.polls = []error{refusal(t, codes.InvalidArgument, conclavev1.Reason_REASON_INVALID, devicelogin.Pending)}
	})
	said := c.run(exit.OK, "login", c.web.URL+"/ui/sign-in?next=%zz#canary", "--ca-hash", c.hash)
	wantText(t, said, "The browser failed to start", "enter the code BCDF-GHJK-LMNP", c.web.URL+"/ui/device\n", "as userpass/ann", "'conclave init'")
	c.wantCalls(devicelogin.Start, devicelogin.Token, devicelogin.Token, lookupAsAnn)

	// The CA is known from now on.
	if said := c.run(exit.OK, "login", c.web.URL+"/", "--no-browser"); strings.Contains(said, "browser") {
		t.Errorf("with --no-browser:\n%s", said)
	}
	c.wantCalls(devicelogin.Start, devicelogin.Token, lookupAsAnn)
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("p"), 0o600); err != nil {
		t.Fatal(err)
	}
	c.run(exit.OK, "login", c.web.URL, "userpass", "ann", "password=@"+password)
	c.wantCalls("auth/userpass/login/ann")

	c.web.Close() // later commands need only the profile
	wantText(t, c.run(exit.OK, "whoami"), c.web.URL)
	c.run(exit.OK, "whoami", "--address", c.web.URL+"/ui/projects")
	c.env["CONCLAVE_ADDR"] = c.web.URL + "/ui/"
	c.run(exit.OK, "whoami")
	c.wantCalls(lookupAsAnn, lookupAsAnn, lookupAsAnn)
}

func TestAnUnknownCAIsNeverTrustedSilently(t *testing.T) {
	c := newCluster(t)
	c.env["CONCLAVE_TOKEN"] = "hvs.mine"
	wantText(t, c.run(exit.Denied, "login", c.web.URL), "does not trust", c.web.URL+"/ui/device")
	wantText(t, c.run(exit.Denied, "login", c.web.URL, "--ca-hash", strings.Repeat("0", 64)), "does not match")
	wantText(t, c.run(exit.Denied, "login", c.web.URL, "--ca-hash", strings.Repeat("0", 64), "--cacert", c.caFile), "does not match")
	c.terminal = "y\n"
	wantText(t, c.run(exit.Denied, "login", c.web.URL), c.hash, "not confirmed")
	c.terminal = "yes\n"
	wantText(t, c.run(exit.Denied, "whoami", "--address", c.web.URL), "does not trust")

	// A second certificate beside the right one would be trusted too.
	pinned := c.site.CA
	c.change(func() { c.site.CA += string(devicelogin.CA{[]byte("another")}.PEM()) })
	wantText(t, c.run(exit.Denied, "login", c.web.URL, "--ca-hash", c.hash), "does not match")
	c.wantCalls()
	c.wantNothingStored()

	c.change(func() { c.site.CA = pinned })
	wantText(t, c.run(exit.OK, "login", c.web.URL), c.hash, "as userpass/ann")
	c.terminal = ""
	c.change(func() { c.site.CA = string(devicelogin.CA{[]byte("another")}.PEM()) })
	wantText(t, c.run(exit.Denied, "login", c.web.URL), "does not trust")
}

func TestATrustedWebUINeedsNoHash(t *testing.T) {
	c := newCluster(t)
	c.run(exit.OK, "login", c.web.URL, "--cacert", c.caFile)

	c = newCluster(t)
	relay := httptest.NewServer(c)
	defer relay.Close()
	c.env["CONCLAVE_TOKEN"] = "hvs.ann"
	c.run(exit.OK, "whoami", "--address", relay.URL+"/ui/")
	c.wantCalls(lookupAsAnn)
	c.env["CONCLAVE_ADDR"] = "other.invalid"
	wantText(t, c.run(exit.OK, "login", strings.ToUpper(relay.URL)), "CONCLAVE_ADDR names another address")
}

func TestLoginsThatFail(t *testing.T) {
	c := newCluster(t)
	for words, args := range map[string][]string{
		"has no TLS":           {"http://secrets.invalid/ui/#canary"},
		"does not begin with":  {"https://ann:canary@secrets.invalid"},
		"64 hexadecimal":       {c.web.URL, "--ca-hash", ""},
		"needs the web UI's":   {"userpass", "ann", "--ca-hash", c.hash},
		"without a method":     {c.web.URL, "oidc", "--no-browser"},
		"needs an auth method": {c.web.URL, "--path", "sso"},
	} {
		wantText(t, c.run(exit.Usage, append([]string{"login"}, args...)...), words)
	}
	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	wantText(t, c.run(exit.Server, "login", other.URL), "does not describe a Conclave cluster", "404")

	login := []string{"login", c.web.URL, "--ca-hash", c.hash}
	c.change(func() { c.site.ClusterID = "c2" })
	wantText(t, c.run(exit.Server, login...), c.node+" (the node belongs to another cluster)")

	// Behind a load balancer, only the web UI may be reachable.
	c.change(func() { c.site.ClusterID, c.site.Addresses = "c1", []string{other.Listener.Addr().String()} })
	wantText(t, c.run(exit.Server, login...), "its gRPC API does not", other.Listener.Addr().String(), "--address HOST:PORT")
	c.wantCalls()
	c.wantNothingStored()

	c.change(func() {
		c.polls = []error{refusal(t, codes.PermissionDenied, conclavev1.Reason_REASON_DENIED, "the login was denied")}
	})
	login = append(login, "--address", c.node)
	wantText(t, c.run(exit.Denied, login...), "the login was denied")
	if _, err := os.Stat(filepath.Join(c.env["CONCLAVE_HOME"], "token")); err == nil {
		t.Error("a denied login has stored a token")
	}
	c.run(exit.OK, login...)
}

// The pinned hash says nothing about the addresses, so a certificate from any other CA counts only for the name that the user gave.
func TestAnUnverifiedResponseCannotChooseAnotherHost(t *testing.T) {
	c := newCluster(t)
	pinned := devicelogin.CA{[]byte("another")}
	c.change(func() { c.site.CA = string(pinned.PEM()) })
	unverified := strings.Replace(c.web.URL, "127.0.0.1", "localhost", 1) // not a name in the certificate
	c.run(exit.Server, "login", unverified, "--ca-hash", pinned.Hash().String(), "--cacert", c.caFile)
	c.wantCalls()
	c.run(exit.OK, "login", c.web.URL, "--cacert", c.caFile)
}
