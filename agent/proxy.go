package agent

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/command/offline"
	"github.com/conclave-secrets/conclave/internal/network/httpclient"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/transport/door"
)

const (
	apiPrefix       = "/v1/"
	tokenHeader     = "X-Vault-Token"
	responseTimeout = 30 * time.Second // how long to wait for a node's response headers
)

// A proxy forwards requests to a node's HTTP API, so that clients get exactly the node's responses.
type proxy struct {
	*agent
	transport http.RoundTripper
	pass      *httputil.ReverseProxy

	mu    sync.Mutex
	nodes []string // the last node to respond comes first; guarded by mu, and replaced as a whole
}

func (a *agent) newProxy() (*proxy, error) {
	config, err := a.Client.TLS()
	if err != nil {
		return nil, err
	}
	config.Certificates, config.GetClientCertificate = nil, nil // otherwise every caller could log in with the agent's certificate
	transport := httpclient.Transport(httpclient.Options{TLS: config, NoProxy: true, MaxConns: httpclient.Unlimited,
		Dial: (&net.Dialer{Timeout: client.DefaultDialTimeout}).DialContext})
	// A dead node must be noticed quickly, also during a watch, so that the next one is tried.
	transport.TLSHandshakeTimeout, transport.ResponseHeaderTimeout = client.DefaultAttemptTimeout, responseTimeout
	transport.ForceAttemptHTTP2, transport.HTTP2 = true, &http.HTTP2Config{SendPingTimeout: 5 * time.Second, PingTimeout: 3 * time.Second}
	p := &proxy{agent: a, transport: transport}
	p.pass = &httputil.ReverseProxy{Rewrite: func(*httputil.ProxyRequest) {}, Transport: p, ErrorHandler: p.fail,
		BufferPool: &buffers{}, ErrorLog: log.New(io.Discard, "", 0)}
	return p, nil
}

func (p *proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.Contains(r.Header.Get("Accept"), "text/event-stream") { // a watch streams indefinitely
		c := http.NewResponseController(w)
		if err := errors.Join(c.SetReadDeadline(time.Time{}), c.SetWriteDeadline(time.Time{})); err != nil {
			p.fail(w, r, err)
			return
		}
	}
	r.Body = http.MaxBytesReader(w, r.Body, door.MaxBody)
	p.pass.ServeHTTP(w, r)
}

var (
	errNoNode  = errors.New("no node responds at its HTTP address")
	errUnknown = errors.New("the connection to the node was lost before it responded; check whether the request took effect before you retry")
)

// fail responds with a node's status codes: 503 means not done, and 409 an unknown outcome.
func (p *proxy) fail(w http.ResponseWriter, _ *http.Request, err error) {
	code := http.StatusServiceUnavailable
	switch {
	case errors.As(err, new(*http.MaxBytesError)):
		code = http.StatusRequestEntityTooLarge
	case errors.Is(err, errUnknown):
		code = http.StatusConflict
	case errors.Is(err, client.ErrDenied):
		code = http.StatusForbidden
	}
	reject(w, code, "agent: "+err.Error())
}

func reject(w http.ResponseWriter, code int, text string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(map[string][]string{"errors": {text}}) // the client is gone if this fails
}

// RoundTrip implements http.RoundTripper.
func (p *proxy) RoundTrip(r *http.Request) (*http.Response, error) {
	var body []byte
	if r.Body != nil {
		var err error
		if body, err = io.ReadAll(r.Body); err != nil {
			return nil, err
		}
	}
	own := r.Header.Get(tokenHeader) != "" || strings.HasPrefix(r.Header.Get("Authorization"), "Bearer ")
	if p.config.NoToken || own && !p.config.ForceToken {
		return p.sendToNodes(r, body)
	}
	got, err := p.sendWithToken(r, body)
	if errors.Is(err, errNoNode) || offline.Silence(err) != "" || err == nil && got.StatusCode == http.StatusServiceUnavailable {
		if kept := p.fromCache(r); kept != nil {
			discard(got)
			return kept, nil
		}
	}
	if err != nil {
		return nil, err
	}
	return got, p.toCache(r, got)
}

// sendWithToken sends the request with the agent's token, and retries if that token has expired or was revoked, or if a new login
// gives one with other permissions.
func (p *proxy) sendWithToken(r *http.Request, body []byte) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Del("Authorization")
	token, _, err := p.token.get(r.Context())
	if err != nil {
		return nil, err
	}
	r.Header.Set(tokenHeader, token.Reveal())
	got, err := p.sendToNodes(r, body)
	if err != nil || got.StatusCode != http.StatusForbidden {
		return got, err
	}
	replaced := p.Client.ReportDenial(r.Context(), token)
	if p.checkToken(r.Context(), !replaced) != nil { // the token's own goroutine reports that failure
		return got, nil
	}
	next, _, err := p.token.get(r.Context())
	if err != nil || next == token {
		return got, nil
	}
	discard(got)
	r.Header.Set(tokenHeader, next.Reveal())
	return p.sendToNodes(r, body)
}

// sendToNodes tries the known nodes in turn, and then newly discovered ones.
func (p *proxy) sendToNodes(r *http.Request, body []byte) (got *http.Response, err error) {
	p.mu.Lock()
	nodes := p.nodes
	p.mu.Unlock()
	err = errNoNode
	for i, searched := 0, false; i < len(nodes) || !searched; i++ {
		if i == len(nodes) {
			searched = true
			found := sliceops.RemoveAll(p.Nodes(r.Context()), nodes)
			nodes = slices.Concat(nodes, found)
			if len(found) == 0 {
				break
			}
		}
		answer, failure := p.send(r, body, nodes[i])
		if failure == nil {
			discard(got)
			got = answer
		}
		switch err = failure; {
		case errors.Is(failure, errUnknown):
			discard(got)
			return nil, failure
		case failure == nil && got.StatusCode != http.StatusServiceUnavailable:
			p.mu.Lock()
			defer p.mu.Unlock()
			p.nodes = slices.Concat(nodes[i:], nodes[:i])
			return got, nil
		}
	}
	if got != nil { // a node's 503 is more informative than a connection failure
		return got, nil
	}
	return nil, err
}

func (p *proxy) send(r *http.Request, body []byte, node string) (*http.Response, error) {
	at, err := url.Parse(node)
	if err != nil || at.Scheme != "https" && !reach.Loopback(at.Hostname()) {
		return nil, fmt.Errorf("%w: %s is not an HTTPS URL", errNoNode, node)
	}
	var sent atomic.Bool
	out := r.Clone(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{WroteHeaders: func() { sent.Store(true) }}))
	out.URL.Scheme, out.URL.Host, out.Host = at.Scheme, at.Host, ""
	out.Body, out.ContentLength, out.TransferEncoding = http.NoBody, int64(len(body)), nil
	if len(body) > 0 {
		out.Body = io.NopCloser(bytes.NewReader(body))
	}
	got, err := p.transport.RoundTrip(out)
	switch {
	case err == nil:
		return got, nil
	case sent.Load() && !reads(r) && r.Header.Get("Idempotency-Key") == "":
		return nil, errUnknown
	}
	return nil, fmt.Errorf("%w: %w", errNoNode, err)
}

func reads(r *http.Request) bool {
	return slices.Contains([]string{http.MethodGet, http.MethodHead, "LIST", "SCAN"}, r.Method)
}

func discard(got *http.Response) {
	if got != nil {
		got.Body.Close()
	}
}

// buffers is a buffer pool, which avoids an allocation for each response.
type buffers struct{ pool sync.Pool }

func (b *buffers) Get() []byte {
	if p, ok := b.pool.Get().(*[]byte); ok {
		return *p
	}
	return make([]byte, 8<<10)
}

func (b *buffers) Put(p []byte) { b.pool.Put(&p) }
