package cli

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/conclave-secrets/conclave/internal/network/httpclient"
)

// linkLocal is the address of the metadata service in all three clouds.
const linkLocal = "169.254.169.254"

// cloudTLS is nil, for the system's CAs, except in tests.
var cloudTLS *tls.Config

// A cloudTransport sends the requests of one login, in sequence, and records why the last one failed. The clouds' SDKs report that
// only in texts that quote responses, which may contain credentials.
type cloudTransport struct{ failure error }

func (t *cloudTransport) client(timeout time.Duration) *http.Client {
	c := httpclient.New(httpclient.Options{Timeout: timeout})
	c.Transport = t
	return c
}

// Timeouts of one request.
const (
	metadataTimeout = 5 * time.Second
	cloudAPITimeout = 15 * time.Second
)

// RoundTrip implements http.RoundTripper. Only metadata services use plain HTTP, and they bypass the proxy at any address.
func (t *cloudTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := httpclient.New(httpclient.Options{TLS: cloudTLS, NoProxy: r.URL.Scheme == "http", MaxBody: MaxSecretBytes}).Transport.RoundTrip(r)
	switch t.failure = nil; {
	case err != nil:
		t.failure = fmt.Errorf("%s is unreachable: %w", r.URL.Host, err)
	case response.StatusCode != http.StatusOK:
		t.failure = fmt.Errorf("%s responds with status %d", r.URL.Host, response.StatusCode)
	}
	return response, err
}

// cause replaces an SDK's error.
func (t *cloudTransport) cause() error {
	if t.failure != nil {
		return t.failure
	}
	return errors.New("the credentials are invalid, or the response has no token")
}

// variable returns an environment variable, or otherwise if it is empty.
func (inv *Invocation) variable(name, otherwise string) string {
	value, _ := inv.Env(name)
	return cmp.Or(value, otherwise)
}
