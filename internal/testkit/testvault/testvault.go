// Package testvault runs a real Vault or OpenBao in development mode on loopback, as an oracle for tests.
package testvault

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// Token is the server's root token.
const Token = "root-of-the-old-server"

// Offline returns the environment variables that every vault process needs. Without them its libraries probe the metadata
// addresses of clouds, and check for updates.
func Offline() []string {
	return []string{"SNOWFLAKE_DISABLE_PLATFORM_DETECTION=true", "CHECKPOINT_DISABLE=1"}
}

// Options configure a server.
type Options struct {
	Program string // vault or bao
	TLS     bool
}

// A Server is a running server.
type Server struct {
	Address string // a URL without a path
	CAFile  string // empty without TLS
	PID     int
	Stop    func()
}

// Start starts a server that runs until the test ends. The test is skipped if the program is not installed.
func Start(t testing.TB, o Options) *Server {
	t.Helper()
	s, err := Run(o, t.TempDir(), t.Output())
	testserver.Need(t, err)
	t.Cleanup(s.Stop)
	return s
}

// Run starts a server that keeps its files in dir, and returns when its kv mount serves requests. The caller stops it.
func Run(o Options, dir string, log io.Writer) (*Server, error) {
	program, err := testserver.Program(o.Program)
	if err != nil {
		return nil, err
	}
	listen, err := freePair()
	if err != nil {
		return nil, err
	}
	config := filepath.Join(dir, "server.hcl") // OpenBao would copy all of its data for each transaction
	if err := os.WriteFile(config, []byte(`storage "inmem" { disable_transactions = "true" }`), 0o600); err != nil {
		return nil, err
	}
	s := &Server{Address: "http://" + listen}
	cmd := exec.Command(program, "server", "-config", config, "-dev", "-dev-no-store-token", "-dev-listen-address", listen, "-log-level", "error")
	if o.TLS {
		s.Address, s.CAFile = "https://"+listen, filepath.Join(dir, "vault-ca.pem")
		cmd.Args = append(cmd.Args, "-dev-tls", "-dev-tls-cert-dir", dir)
	}
	cmd.Env = append(Offline(), "GOGC=400", "HOME="+dir, "VAULT_DEV_ROOT_TOKEN_ID="+Token, "BAO_DEV_ROOT_TOKEN_ID="+Token)
	cmd.Stderr = log
	if s.Stop, err = testserver.Spawn(cmd); err != nil {
		return nil, err
	}
	s.PID = cmd.Process.Pid
	ctx, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
	defer cancel()
	err = testwait.Poll(ctx, func(ctx context.Context) error {
		if !s.ready(ctx) {
			return fmt.Errorf("%s does not serve requests at %s", o.Program, s.Address)
		}
		return nil
	})
	if err != nil {
		s.Stop()
		return nil, err
	}
	return s, nil
}

// freePair returns a free address whose next port is free too, because the server listens on both.
func freePair() (string, error) {
	for {
		free, err := testport.Free(2)
		if err != nil {
			return "", err
		}
		if netip.MustParseAddrPort(free[1]).Port()+1 == netip.MustParseAddrPort(free[0]).Port() {
			return free[1], nil
		}
	}
}

func (s *Server) ready(ctx context.Context) bool {
	transport := &http.Transport{DisableKeepAlives: true}
	if ca, err := os.ReadFile(s.CAFile); err == nil { // the server writes it while it starts
		transport.TLSClientConfig = &tls.Config{RootCAs: certfile.Authorities(ca)}
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.Address+"/v1/secret/config", nil)
	if err != nil {
		return false
	}
	request.Header.Set("X-Vault-Token", Token)
	response, err := transport.RoundTrip(request)
	return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
}
