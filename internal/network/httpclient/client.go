// Package httpclient builds every HTTP client of the product, including those given to third-party SDKs, so that
// timeouts, TLS, redirects, response limits and the proxy rule are decided in one place. docs/operations/outbound-http.md describes
// them for operators. Retries and the meaning of a response are the caller's business.
//
// Start at New.
package httpclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"time"

	"github.com/conclave-secrets/conclave/internal/network/tcpdial"
)

// Unlimited turns off Options.Timeout, Options.MaxBody or Options.MaxConns.
const Unlimited = -1

const (
	defaultTimeout = 30 * time.Second
	connectTimeout = 30 * time.Second // for TCP, and again for TLS
	defaultMaxBody = 1 << 20
	maxHeaderBytes = 1 << 20
)

// Options configures a client. The zero value suits an occasional API call.
type Options struct {
	// TLS has the trusted CAs and the client certificate. Nil: the system's CAs.
	TLS *tls.Config
	// Timeout limits a whole request, including the response body. 0: 30 seconds.
	Timeout time.Duration
	// StallTimeout closes a connection that has transferred nothing for this long. Set it for transfers whose Timeout
	// is Unlimited. 0: none.
	StallTimeout time.Duration
	// MaxBody limits a response body, in bytes. Reading beyond it returns a *TooLargeError. 0: 1 MiB.
	MaxBody int64
	// MaxConns limits the connections to one host, and enables their reuse. 0: a new connection for each request.
	MaxConns int
	// MaxIdleConns limits the idle connections to one host. 0: MaxConns.
	MaxIdleConns int
	// IdleTimeout is how long an idle connection is kept. 0: one minute.
	IdleTimeout time.Duration
	// NoProxy is for the cluster's own nodes and for metadata services, which are never reached through a proxy.
	NoProxy bool
	// CheckRedirect is that of http.Client. Nil: a redirect is returned to the caller, so that only configuration
	// decides where credentials are sent.
	CheckRedirect func(next *http.Request, via []*http.Request) error
	// Dial opens connections. Nil: TCP.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// New returns a client. It reads the proxy variables now, and connects to nothing yet.
func New(o Options) *http.Client {
	if o.CheckRedirect == nil {
		o.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	}
	return &http.Client{
		Transport:     &roundTripper{Transport(o), cmp.Or(o.MaxBody, defaultMaxBody)},
		Timeout:       max(cmp.Or(o.Timeout, defaultTimeout), 0),
		CheckRedirect: o.CheckRedirect,
	}
}

// Transport returns the connection pool alone, for reverse proxies. Timeout, MaxBody and CheckRedirect do not apply.
func Transport(o Options) *http.Transport {
	t := &http.Transport{
		DialContext:            o.dial,
		TLSClientConfig:        o.TLS,
		TLSHandshakeTimeout:    connectTimeout,
		MaxResponseHeaderBytes: maxHeaderBytes,
		DisableCompression:     true, // snapshots and image layers must arrive byte for byte
		DisableKeepAlives:      o.MaxConns == 0,
		MaxConnsPerHost:        max(o.MaxConns, 0),
		MaxIdleConnsPerHost:    cmp.Or(o.MaxIdleConns, max(o.MaxConns, 0)),
		IdleConnTimeout:        cmp.Or(o.IdleTimeout, time.Minute),
	}
	if !o.NoProxy {
		t.Proxy, t.OnProxyConnectResponse = proxyFromEnvironment(), checkTunnel
	}
	return t
}

func (o Options) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if o.Dial == nil {
		o.Dial = tcpdial.Dial
	}
	conn, err := o.Dial(ctx, network, address)
	if err != nil || o.StallTimeout == 0 {
		return conn, err
	}
	return &stallConn{conn, o.StallTimeout}, nil
}

// roundTripper limits response bodies, and tells a proxy's failures from the server's.
type roundTripper struct {
	*http.Transport
	maxBody int64
}

// RoundTrip implements http.RoundTripper.
func (t *roundTripper) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.Transport.RoundTrip(r)
	if err != nil {
		return nil, asProxyError(err)
	}
	if t.maxBody != Unlimited {
		response.Body = limitedBody{http.MaxBytesReader(nil, response.Body, t.maxBody)}
	}
	return response, nil
}
