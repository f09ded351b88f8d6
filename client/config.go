package client

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	mathrand "math/rand/v2"
	"net"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// DefaultPort is the port of the gRPC API, used for addresses without one.
const DefaultPort = "8210"

// Defaults of the durations in Config.
const (
	DefaultTimeout        = 30 * time.Second
	DefaultAttemptTimeout = 5 * time.Second
	DefaultDialTimeout    = 2 * time.Second
	DefaultRetryFor       = 10 * time.Second
)

// A Config says how to reach a cluster. Zero means the stated default; only
// Addresses must be given. New copies what it keeps.
type Config struct {
	// Addresses of nodes, HOST or HOST:PORT. The first that serves is used and
	// remembered, so the order is a preference.
	Addresses []string

	// CAFile and CAPEM give the CA that signs the nodes' certificates: a file, or the PEM text itself. Both empty: the system's root
	// CAs.
	CAFile string
	CAPEM  []byte

	// CertFile and KeyFile are a client certificate with its chain, and its key, in PEM, for the Certificate login. Each login reads
	// them again. Empty KeyFile: the key is in CertFile.
	CertFile, KeyFile string

	// TLS, if set, replaces the four fields above. TLS cannot be disabled, because each call carries a token.
	TLS *tls.Config

	// NodeID, if set, is the ID of the only node that is accepted, at any address. The node's certificate contains its ID, and after
	// a move it is the only name that matches until the node is unsealed. Empty: the certificate must match the address's host.
	NodeID string

	// Token is the credential. The zero Token sends none, which is enough for
	// Status, Init and Unseal.
	Token Token

	// Login obtains tokens, renews them, and logs in again before they expire: AppRole, Userpass, JWTFile or TokenFile. It replaces
	// Token. The first call logs in. After a denial the client logs in again, at most every 30 seconds, and repeats the call if the new
	// token has other permissions.
	Login Login

	// Logger receives the failures of background tasks, such as renewing a token. Nil: slog.Default().
	Logger *slog.Logger

	// Reason is the reason for the access: it is recorded in the audit log, and a policy can require one. One line of at most 512
	// bytes, not secret. Empty: none is sent.
	Reason string

	// Consistency is the default for reads. Zero: linearizable.
	Consistency Consistency

	// Timeout limits each call including its retries, in addition to the call's context. Zero: 30 s, and longer while overloaded nodes
	// ask the call to retry: until the context's deadline, or for 5 minutes if it has none. Negative: no timeout, but the same
	// limit for those retries. The default does not apply to a call that uploads a snapshot.
	Timeout time.Duration
	// AttemptTimeout limits one attempt at one node, so that the call moves on from a node that accepts it and never responds. Zero:
	// 5 s.
	AttemptTimeout time.Duration
	// DialTimeout limits how long a call waits for one connection before it tries the next node. Zero: 2 s.
	DialTimeout time.Duration
	// RetryFor limits how long a call is retried while no node serves it and nothing was done. It does not apply to a write of
	// unknown outcome, which is retried until the context is done. It starts again whenever an overloaded node asks the call to
	// retry, unless it is below its default. Zero: 10 s. Negative: one round.
	RetryFor time.Duration

	fixedTimeout bool        // the caller has set Timeout
	fixed        *fixedToken // set by FromEnvironment; it is renewed only if it is still Token

	// Clock, Entropy, Jitter and Dial are seams for tests. Nil means the
	// machine's clock, crypto/rand, math/rand and TCP. Jitter returns numbers
	// in [0, 1).
	Clock   Clock
	Entropy io.Reader
	Jitter  func() float64
	Dial    func(ctx context.Context, address string) (net.Conn, error)
}

// A Clock returns the time and waits.
type Clock interface {
	Now() time.Time
	// Wait returns nil after d, or the cause of ctx when that ends first.
	Wait(ctx context.Context, d time.Duration) error
}

type machineClock struct{}

func (machineClock) Now() time.Time { return time.Now() }

func (machineClock) Wait(ctx context.Context, d time.Duration) error {
	return backoff.Sleep(ctx, d)
}

func (c Config) withDefaults() Config {
	c.fixedTimeout = c.Timeout > 0
	setDefault(&c.Timeout, DefaultTimeout)
	setDefault(&c.AttemptTimeout, DefaultAttemptTimeout)
	setDefault(&c.DialTimeout, DefaultDialTimeout)
	setDefault(&c.RetryFor, DefaultRetryFor)
	if c.Clock == nil {
		c.Clock = machineClock{}
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.Entropy == nil {
		c.Entropy = rand.Reader
	}
	if c.Jitter == nil {
		c.Jitter = mathrand.Float64
	}
	if c.Dial == nil {
		dialer := &net.Dialer{Timeout: c.DialTimeout}
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return dialer.DialContext(ctx, "tcp", address)
		}
	}
	return c
}

func setDefault(d *time.Duration, to time.Duration) {
	if *d == 0 {
		*d = to
	}
}

// addresses returns the addresses with their ports, without duplicates.
func (c Config) addresses() ([]string, error) {
	if len(c.Addresses) == 0 {
		return nil, errors.New("configuring client: no node address given")
	}
	var out []string
	seen := map[string]bool{}
	for _, a := range c.Addresses {
		full, err := withPort(a)
		if err != nil {
			return nil, err
		}
		if !seen[full] {
			seen[full] = true
			out = append(out, full)
		}
	}
	return out, nil
}

func withPort(address string) (string, error) {
	host, port, err := net.SplitHostPort(address)
	switch {
	case strings.Contains(address, "://"):
		return "", fmt.Errorf("configuring client: address %q is not HOST:PORT but a URL; the port is that of the gRPC API, %s unless configured otherwise",
			address, DefaultPort)
	case err == nil && host != "" && port != "":
		return address, nil
	}
	// The address lacks a port or is malformed. It lacks a port exactly if adding one makes it well-formed.
	full := address + ":" + DefaultPort
	if ip := net.ParseIP(address); ip != nil {
		full = net.JoinHostPort(address, DefaultPort)
	}
	if host, _, err := net.SplitHostPort(full); err != nil || host == "" {
		return "", fmt.Errorf("configuring client: address %q is not HOST:PORT", address)
	}
	return full, nil
}

// nodeSuffix completes a node's id to the name in its certificate.
const nodeSuffix = ".node.conclave"

// tlsConfig returns the settings for connections to nodes.
func (c Config) tlsConfig() (*tls.Config, error) {
	if c.TLS != nil {
		return c.TLS.Clone(), nil
	}
	out := &tls.Config{MinVersion: tls.VersionTLS13}
	if err := c.showing(out); err != nil {
		return nil, err
	}
	if c.NodeID != "" {
		out.ServerName = c.NodeID + nodeSuffix
	}
	pem := c.CAPEM
	if c.CAFile != "" {
		read, err := bounded.PEM.ReadFile(c.CAFile)
		if err != nil {
			return nil, fmt.Errorf("reading the CA certificate: %w", err)
		}
		pem = append(append([]byte{}, pem...), read...)
	}
	if len(pem) == 0 {
		return out, nil // the system's root CAs
	}
	if out.RootCAs = x509.NewCertPool(); !out.RootCAs.AppendCertsFromPEM(textfile.PEM(pem)) {
		return nil, fmt.Errorf("reading the CA certificate: no PEM certificate in %s", caName(c.CAFile))
	}
	return out, nil
}

func caName(file string) string {
	if file == "" {
		return "the given text"
	}
	return file
}
