package connection

import (
	"cmp"
	"net/http"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
)

// A Client has what a driver or an engine needs to make the SDK clients of a connection. Use it outside the transaction, and close it.
// The question of an engine.Ask has its Connection, not the Client.
type Client struct {
	Connection
	HTTP *http.Client
	// IdentityToken signs a short-lived token of the cluster. It is nil if the connection has a stored credential.
	IdentityToken func() (string, error)

	hook   *reach.Hook
	driver Driver // nil: this binary has none for the type
}

// Open returns a client, which connects to nothing yet. subject is that of its identity tokens, if it uses them.
func (c Connection) Open(call *engine.Call, subject string) (*Client, error) {
	http, err := c.httpClient()
	if err != nil {
		return nil, err
	}
	client := &Client{Connection: c, HTTP: http}
	if host, ok := call.Tx.(Host); ok {
		client.driver = host.ConnectionDriver(c.Type)
	}
	if c.Type == Webhook {
		client.hook, err = reach.NewHook(c.hookSettings())
	}
	if c.Audience == "" || err != nil {
		return client, err
	}
	issuer, ok := call.Tx.(TokenIssuer)
	if !ok {
		return nil, invalid("this node cannot sign identity tokens")
	}
	client.IdentityToken, err = issuer.ClusterToken(subject, c.Audience)
	return client, err
}

func (c *Connection) hookSettings() reach.HookSettings {
	return reach.HookSettings{Field: "url", URL: c.URL, Username: cmp.Or(c.Username, c.Type), Password: c.Password.Bytes(), TLS: reach.TLS{Authority: c.Authority}}
}

func (c *Connection) httpClient() (*http.Client, error) {
	settings := c.hookSettings()
	if c.Type == AWS && c.URL == "" { // the SDK chooses the host of each service
		if c.Authority != "" {
			return nil, invalid("tls_ca requires url")
		}
		settings.URL = "https://amazonaws.com"
	}
	return settings.Client()
}

// Close closes idle network connections.
func (c *Client) Close() {
	if c.HTTP.CloseIdleConnections(); c.hook != nil {
		c.hook.Close()
	}
}

// Hook returns the webhook.
func (c *Client) Hook() *reach.Hook { return c.hook }
