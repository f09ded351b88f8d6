package connection

import (
	"cmp"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/google/go-github/v88/github"
	gitlab "gitlab.com/gitlab-org/api/client-go/v3"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/cloud/kube"
)

// A Client makes the SDK clients of a connection. Use it outside the transaction, and close it. The question of an engine.Ask has its
// Connection, not the Client.
type Client struct {
	Connection
	http          *http.Client
	hook          *reach.Hook
	identityToken identityToken // nil: it has a stored credential
}

type identityToken func() (string, error)

// GetIdentityToken implements stscreds.IdentityTokenRetriever.
func (sign identityToken) GetIdentityToken() ([]byte, error) {
	token, err := sign()
	return []byte(token), err
}

// Open returns a client, which connects to nothing yet. subject is that of its identity tokens, if it uses them.
func (c Connection) Open(call *engine.Call, subject string) (*Client, error) {
	http, err := c.httpClient()
	if err != nil {
		return nil, err
	}
	client := &Client{Connection: c, http: http}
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
	client.identityToken, err = issuer.ClusterToken(subject, c.Audience)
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
	if c.http.CloseIdleConnections(); c.hook != nil {
		c.hook.Close()
	}
}

// AWS returns the configuration for the clients of AWS services. They do not retry, because a repeated request could create a second key.
func (c *Client) AWS() aws.Config {
	config := c.AWSAs(c.AccessKeyID, c.SecretAccessKey)
	const session = "conclave"
	switch {
	case c.identityToken != nil:
		config.Credentials = aws.NewCredentialsCache(stscreds.NewWebIdentityRoleProvider(sts.NewFromConfig(config), c.RoleARN, c.identityToken,
			func(o *stscreds.WebIdentityRoleOptions) { o.RoleSessionName = session }))
	case c.RoleARN != "":
		config.Credentials = aws.NewCredentialsCache(stscreds.NewAssumeRoleProvider(sts.NewFromConfig(config), c.RoleARN,
			func(o *stscreds.AssumeRoleOptions) { o.RoleSessionName = session }))
	}
	return config
}

// AWSAs is like AWS, with another access key.
func (c *Client) AWSAs(id string, secret engine.Secret) aws.Config {
	config := aws.Config{Region: c.Region, HTTPClient: c.http, Credentials: credentials.NewStaticCredentialsProvider(id, string(secret), ""),
		Retryer: func() aws.Retryer { return aws.NopRetryer{} }}
	if c.URL != "" {
		config.BaseEndpoint = aws.String(c.URL)
	}
	return config
}

// Kubernetes returns the API server, with a token.
func (c *Client) Kubernetes() (cluster kube.Cluster, err error) {
	cluster = kube.Cluster{URL: c.URL, HTTP: c.http, Token: string(c.Token)}
	if c.identityToken != nil {
		cluster.Token, err = c.identityToken()
	}
	return cluster, err
}

// GitHub returns a client of GitHub's REST API.
func (c *Client) GitHub() (*github.Client, error) {
	own := *c.http // the library adds the token to the client that it gets
	return github.NewClient(github.WithHTTPClient(&own), github.WithURLs(&c.URL, nil), github.WithAuthToken(string(c.Token)))
}

// GitLab returns a client of GitLab's REST API. It does not retry.
func (c *Client) GitLab() (*gitlab.Client, error) { return c.GitLabAs(c.Token) }

// GitLabAs is like GitLab, with another token.
func (c *Client) GitLabAs(token engine.Secret) (*gitlab.Client, error) {
	return gitlab.NewClient(string(token), gitlab.WithBaseURL(c.URL), gitlab.WithHTTPClient(c.http), gitlab.WithoutRetries())
}

// Hook returns the webhook.
func (c *Client) Hook() *reach.Hook { return c.hook }
