// Package connection holds the accounts at other services that the cluster uses. One record for each account serves key rotation,
// sync and discovery. The records are in the system mount, at sys/connections.
//
// This package and those below it have only records and interfaces. The packages below internal/driver implement the interfaces with
// the providers' SDKs, and the catalogue hands them to the core.
//
// Start at Open, and at Driver.
package connection

import (
	"cmp"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"regexp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/network/throttle"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// A Type is a kind of service.
type Type = string

// The types of connections.
const (
	AWS        Type = "aws"
	Kubernetes Type = "kubernetes"
	GitHub     Type = "github"
	GitLab     Type = "gitlab"
	Webhook    Type = "webhook"
)

// A Connection is the record of an account. It never uses the credentials of the node that it runs on, which its author need not have.
type Connection struct {
	Type      Type   `json:"type" doc:"aws, kubernetes, github, gitlab or webhook"`
	URL       string `json:"url" doc:"address of the API; by default the public one of AWS, GitHub or GitLab"`
	Authority string `json:"tls_ca" doc:"CA of the API's certificate, in PEM; by default the system's"`

	Region          string        `json:"region" doc:"aws: the region"`
	AccessKeyID     string        `json:"access_key_id" doc:"aws: ID of an access key"`
	SecretAccessKey engine.Secret `json:"secret_access_key,omitzero" secret:"true" doc:"aws: its secret"`
	RoleARN         string        `json:"role_arn" doc:"aws: a role to assume, with the access key or the identity token"`

	Token    engine.Secret `json:"token,omitzero" secret:"true" doc:"kubernetes, github, gitlab: an access token"`
	Audience string        `json:"identity_token_audience" doc:"aws, kubernetes: authenticate with the cluster's identity token, for this audience"`

	AppID          engine.Int    `json:"app_id,omitempty" doc:"github: the ID of a GitHub App, to log in as that instead of with a token"`
	InstallationID engine.Int    `json:"installation_id,omitempty" doc:"github: the ID of the app's installation"`
	PrivateKey     engine.Secret `json:"private_key,omitzero" secret:"true" doc:"github: a private key of the app, in PEM"`

	Username string        `json:"username" doc:"webhook: the user name"`
	Password engine.Secret `json:"password,omitzero" secret:"true" doc:"webhook: the password"`

	Limits

	Account string `json:"account" doc:"aws: the account's ID; the cluster sets it"`
}

const (
	maxField      = 16 << 10
	subjectPrefix = "connection:" // of its identity tokens
)

// ownFields are the fields that each type takes besides type, url and tls_ca.
var ownFields = map[Type][]string{
	AWS:        {"region", "access_key_id", "secret_access_key", "role_arn", "identity_token_audience"},
	Kubernetes: {"token", "identity_token_audience"},
	GitHub:     {"token"},
	GitLab:     {"token"},
	Webhook:    {"username", "password"},
}

// Check fills in defaults, and returns an engine.InvalidError if the settings cannot work.
func (c *Connection) Check() error {
	own, known := ownFields[c.Type]
	if !known {
		return engine.Invalid("type must be aws, kubernetes, github, gitlab or webhook")
	}
	c.Token, c.SecretAccessKey = engine.Secret(strings.TrimSpace(string(c.Token))), engine.Secret(strings.TrimSpace(string(c.SecretAccessKey)))
	for _, f := range [][2]string{{"region", c.Region}, {"access_key_id", c.AccessKeyID}, {"secret_access_key", string(c.SecretAccessKey)},
		{"role_arn", c.RoleARN}, {"token", string(c.Token)}, {"identity_token_audience", c.Audience}, {"username", c.Username}, {"password", string(c.Password)}} {
		switch name, value := f[0], f[1]; {
		case value != "" && !slices.Contains(own, name):
			return engine.Invalid("a connection of type %s has no %s", c.Type, name)
		case len(value) > maxField || strings.ContainsAny(value, "\r\n\x00"):
			return engine.Invalid("%s must be one line of at most %d bytes", name, maxField)
		}
	}
	if len(c.URL) > 2048 || len(c.Authority) > 4*maxField {
		return engine.Invalid("url or tls_ca is too long")
	}
	c.URL = cmp.Or(c.URL, map[Type]string{GitHub: "https://api.github.com", GitLab: "https://gitlab.com"}[c.Type])
	if err := c.checkApp(); err != nil {
		return err
	}
	if err := c.checkCredential(); err != nil {
		return err
	}
	if err := c.check(c.Type); err != nil {
		return err
	}
	_, err := c.httpClient()
	return err
}

func (c *Connection) checkCredential() error {
	field, credential := c.Credential()
	switch {
	case credential != "" && c.Audience != "":
		return engine.Invalid("set either %s or identity_token_audience, and the other to an empty value", field)
	case credential == "" && c.Audience == "":
		return engine.Invalid("%s is missing", field)
	case c.Type == Webhook && c.Username == "":
		return engine.Invalid("username is missing")
	case c.Type != AWS:
		return nil
	case !regexp.MustCompile(`^[a-z0-9-]{1,32}$`).MatchString(c.Region):
		return engine.Invalid("region must name a region, such as eu-central-1")
	case c.Audience != "" && c.RoleARN == "":
		return engine.Invalid("identity_token_audience requires role_arn")
	case credential != "" && c.AccessKeyID == "":
		return engine.Invalid("access_key_id is missing")
	}
	return nil
}

// pemBoundary gets a line of its own, because a form's password field removes line breaks.
var pemBoundary = lazyregexp.New(`\s*(-----(BEGIN|END) [A-Z ]+-----)\s*`)

// checkApp also normalizes the key.
func (c *Connection) checkApp() error {
	switch {
	case c.AppID == 0 && c.InstallationID == 0 && c.PrivateKey == "":
		return nil
	case c.Type != GitHub:
		return engine.Invalid("app_id, installation_id and private_key are only for github")
	case c.Token != "":
		return engine.Invalid("set either token or private_key with app_id and installation_id, and the others to empty values or 0")
	case c.AppID <= 0 || c.InstallationID <= 0 || c.PrivateKey == "":
		return engine.Invalid("app_id, installation_id and private_key must be set together")
	}
	c.PrivateKey = engine.Secret(strings.TrimSpace(pemBoundary.ReplaceAllString(string(textfile.PEM([]byte(c.PrivateKey))), "\n$1\n")))
	_, err := c.AppKey()
	return err
}

// AppKey returns the private key of a GitHub App, or an engine.InvalidError.
func (c *Connection) AppKey() (*rsa.PrivateKey, error) {
	if block, _ := pem.Decode([]byte(c.PrivateKey)); block != nil && len(c.PrivateKey) <= maxField {
		if key, err := x509.ParsePKCS1PrivateKey(block.Bytes); err == nil {
			return key, nil
		}
		parsed, _ := x509.ParsePKCS8PrivateKey(block.Bytes) // the error below says more
		if key, ok := parsed.(*rsa.PrivateKey); ok {
			return key, nil
		}
	}
	return nil, engine.Invalid("private_key must be an unencrypted RSA private key in PEM: use the .pem file that GitHub has generated for the app")
}

// Credential returns the stored secret, and the name of its field.
func (c *Connection) Credential() (field string, value engine.Secret) {
	switch {
	case c.Type == AWS:
		return "secret_access_key", c.SecretAccessKey
	case c.Type == Webhook:
		return "password", c.Password
	case c.PrivateKey != "":
		return "private_key", c.PrivateKey
	}
	return "token", c.Token
}

// Records are the connections in the system mount.
var Records = engine.Records[Connection]{What: "connection", Path: "connections", Dir: "connection"}

// A Host is a transaction that can see beyond its mount.
type Host interface {
	// ConnectionRecord returns the value of Records.At(name) in the system mount, or nil.
	ConnectionRecord(name string) ([]byte, error)
	// SystemTx returns the transaction as the system mount sees it.
	SystemTx() (engine.Tx, error)
	// ConnectionDriver returns the driver of a type, or nil.
	ConnectionDriver(Type) Driver
	// ConnectionPool returns the node's pool, and its clock if that is not real time.
	ConnectionPool() (*Pool, throttle.Clock)
}

// A TokenIssuer is a transaction that signs identity tokens for the cluster itself.
type TokenIssuer interface {
	// ClusterToken returns a function that signs a short-lived token. The function may be called after the transaction has ended.
	ClusterToken(subject, audience string) (func() (string, error), error)
}

// Open returns the client of a stored connection. It does not check the caller's permission: see CheckUse. What keeps using a
// connection calls Accept and OpenFor instead.
func Open(c *engine.Call, name string) (*Client, error) {
	if err := engine.CheckName(Records.What, name); err != nil {
		return nil, err
	}
	var record []byte
	if host, ok := services.Of[Host](c); ok {
		var err error
		if record, err = host.ConnectionRecord(name); err != nil {
			return nil, err
		}
	}
	if record == nil {
		return nil, engine.Invalid("there is no connection %s: create it with: conclave sync connection write %[1]s", name)
	}
	var settings Connection
	if err := engine.DecodeJSON(record, &settings); err != nil {
		return nil, err
	}
	return settings.Open(c, subjectPrefix+name)
}

// UsePath is the path on which a caller needs the capability update to act with a connection's credential.
func UsePath(name string) string { return "sys/" + Records.Path + "/" + name + "/use" }

// CheckUse returns an engine.DeniedError unless the caller may use a connection.
func CheckUse(c *engine.Call, name string) error {
	if rights, ok := services.Of[engine.Rights](c); ok && rights.May(UsePath(name), engine.VerbWrite) {
		return nil
	}
	return &engine.DeniedError{Why: "using the connection " + name + " requires the capability update on " + UsePath(name)}
}
