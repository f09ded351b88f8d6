package connection

import (
	"cmp"
	"net/http"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/network/errtext"
	"github.com/conclave-secrets/conclave/internal/network/httpclient"
	"github.com/conclave-secrets/conclave/internal/network/throttle"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// A Client has what a driver or an engine needs to make the SDK clients of a connection. Use it outside the transaction.
// The question of an engine.Ask has its Connection, not the Client.
type Client struct {
	Connection
	// HTTP keeps to the provider's rate limit and pause, repeats a throttled request, and redacts the messages of errors.
	HTTP *http.Client
	// IdentityToken signs a short-lived token of the cluster. It is nil if the connection has a stored credential.
	IdentityToken func() (string, error)
	// RevisionKey is a secret of the cluster, with which a driver encrypts the digests of values that it stores at a destination. It is
	// empty while a node of an earlier release could not decrypt them.
	RevisionKey engine.Secret

	account   *account
	transport *throttle.Transport
	driver    Driver // nil: this binary has none for the type
}

// Open returns a client, which connects to nothing yet. subject is that of its identity tokens, if it uses them.
func (c Connection) Open(call *engine.Call, subject string) (_ *Client, err error) {
	client, pool, clock := &Client{Connection: c}, &Pool{}, throttle.Clock(nil)
	if host, ok := services.Of[Host](call); ok {
		client.driver = host.ConnectionDriver(c.Type)
		pool, clock = host.ConnectionPool()
	}
	if client.account, err = pool.account(c, subject, clock); err != nil {
		return nil, err
	}
	_, credential := c.Credential()
	client.HTTP = new(*client.account.http)
	client.transport = &throttle.Transport{Gate: client.account.gate,
		Next: &errtext.Transport{Next: client.HTTP.Transport, Secrets: []string{string(credential), c.AccessKeyID}}}
	client.HTTP.Transport = client.transport
	if throttled, ok := client.driver.(Throttler); ok {
		client.transport.Rules = throttled.Rules()
	}
	if c.Audience == "" {
		return client, nil
	}
	issuer, ok := services.Of[TokenIssuer](call)
	if !ok {
		return nil, engine.Invalid("this node cannot sign identity tokens")
	}
	client.IdentityToken, err = issuer.ClusterToken(subject, c.Audience)
	return client, err
}

// WithoutRetries makes the client return throttled responses, for a caller with a retry policy of its own.
func (c *Client) WithoutRetries() { c.transport.Once = true }

// Paused returns what is left of a pause that the provider has asked for, and the error that a request would get meanwhile.
func (c *Client) Paused() (left time.Duration, why error) {
	left, until := c.account.gate.Paused()
	return left, &engine.OutsideError{System: systems[c.Type], Why: (&throttle.Error{Until: until}).Error()}
}

func (c *Connection) hookSettings() reach.HookSettings {
	return reach.HookSettings{Field: "url", URL: c.URL, Username: cmp.Or(c.Username, c.Type), Password: c.Password.Bytes(), TLS: reach.TLS{Authority: c.Authority},
		// A request must not wait for a network connection after the gate has let it pass. Providers close idle ones after 20 seconds or more.
		MaxOpen: httpclient.Unlimited, MaxIdle: 16, Idle: 15 * time.Second}
}

func (c *Connection) httpClient() (*http.Client, error) {
	settings := c.hookSettings()
	if c.Type == AWS && c.URL == "" { // the SDK chooses the host of each service
		if c.Authority != "" {
			return nil, engine.Invalid("tls_ca requires url")
		}
		settings.URL = "https://amazonaws.com"
	}
	return settings.Client()
}

// Hook returns the webhook.
func (c *Client) Hook() *reach.Hook { return c.hookSettings().Hook(c.HTTP) }
