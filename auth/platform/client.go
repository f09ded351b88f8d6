package platform

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/jose"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/network/httpclient"
)

// Limits on outbound requests. Anyone can attempt a login, so connections limits the load that unauthenticated clients can put on
// the platform.
const (
	timeout        = 5 * time.Second
	connections    = 32
	maxAnswerBytes = 1 << 20
	maxClients     = 64
	retry          = 2 * time.Second
)

// A Client calls a platform's API, and reuses connections. The zero value is ready to use.
type Client struct {
	mu   sync.Mutex
	byCA map[string]*http.Client // guarded by mu
}

// A Request only reads, whatever its method, so it may be sent twice.
type Request struct {
	System      string // in errors: "the API server of Kubernetes"
	Method, URL string
	CA          string // CA certificates in PEM; "" means the system roots
	Header      http.Header
	Body        []byte
}

// Unavailable returns the error for a login that cannot be checked now. why must quote neither a request nor a response.
func Unavailable(system, why string) error {
	what := system + " is unavailable: " + why
	return &auth.UnavailableError{What: what, Retry: retry, Cause: errors.New(what)}
}

// A RateLimitError is the cause of Ask's error for status 429.
type RateLimitError struct {
	After time.Duration // from Retry-After; 0: there is none
	error
}

func rateLimited(system, retryAfter string) error {
	seconds, _ := strconv.ParseUint(retryAfter, 10, 31) // 0 if it is absent or a date
	after := time.Duration(seconds) * time.Second
	if until, err := http.ParseTime(retryAfter); err == nil {
		after = max(0, time.Until(until))
	}
	err := Unavailable(system, "it returned status 429")
	return &auth.UnavailableError{What: err.Error(), Retry: retry, Cause: &RateLimitError{after, err}}
}

// Ask sends a request, and returns the response's status and body. If the system is down, slow or overloaded, the error comes
// from Unavailable.
func (c *Client) Ask(ctx context.Context, q Request) (status int, body []byte, err error) {
	client, err := c.trusting(q.CA)
	if err != nil {
		return 0, nil, Unavailable(q.System, "its CA certificate is invalid")
	}
	r, err := http.NewRequestWithContext(ctx, q.Method, q.URL, bytes.NewReader(q.Body))
	if err != nil {
		return 0, nil, Unavailable(q.System, "its address is invalid")
	}
	maps.Copy(r.Header, q.Header)
	r.Host = cmp.Or(r.Header.Get("Host"), r.Host)
	r.Header["Idempotency-Key"] = nil // is not sent, and lets net/http try again if a kept connection was closed
	answer, err := client.Do(r)
	if err == nil {
		defer answer.Body.Close()
		body, err = io.ReadAll(answer.Body)
	}
	switch {
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return 0, nil, Unavailable(q.System, "its certificate is not trusted; if it was rebuilt, an administrator must reconfigure the auth method")
	case err != nil:
		return 0, nil, Unavailable(q.System, reach.Why(ctx, err))
	case answer.StatusCode == http.StatusTooManyRequests:
		return 0, nil, rateLimited(q.System, answer.Header.Get("Retry-After"))
	case answer.StatusCode >= http.StatusInternalServerError, answer.StatusCode/100 == 3:
		return 0, nil, Unavailable(q.System, fmt.Sprintf("it returned status %d", answer.StatusCode))
	}
	return answer.StatusCode, body, nil
}

func (c *Client) trusting(ca string) (*http.Client, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if found := c.byCA[ca]; found != nil {
		return found, nil
	}
	trust, err := jose.TLS(ca)
	if err != nil {
		return nil, err
	}
	if c.byCA == nil || len(c.byCA) >= maxClients { // idle connections of the old ones end by themselves
		c.byCA = map[string]*http.Client{}
	}
	c.byCA[ca] = httpclient.New(httpclient.Options{TLS: trust, Timeout: timeout, MaxBody: maxAnswerBytes, MaxConns: connections})
	return c.byCA[ca], nil
}
