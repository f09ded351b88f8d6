package database

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/nametemplate"
	"github.com/conclave-secrets/conclave/password"
	"github.com/conclave-secrets/conclave/rotation"
)

// config is the record of a database.
type config struct {
	Plugin           string          `json:"plugin_name"`
	URL              string          `json:"connection_url"`
	Username         string          `json:"username"`
	Password         engine.Secret   `json:"password"`
	Next             engine.Secret   `json:"next"`                // the new password of an unfinished rotation; see rotate.go
	Former           []engine.Secret `json:"former,omitempty"`    // earlier values of Next, which a late request may still set
	Generated        string          `json:"generated,omitempty"` // the hash of the last password that a rotation has set
	AllowedRoles     engine.Strings  `json:"allowed_roles"`
	Verify           bool            `json:"verify_connection"`
	PasswordPolicy   string          `json:"password_policy"`
	UsernameTemplate string          `json:"username_template"`
	Rotation         Statements      `json:"rotation"`
	MaxOpen          int             `json:"max_open_connections"`
	MaxIdle          int             `json:"max_idle_connections"`
	MaxLifetime      engine.Duration `json:"max_connection_lifetime"`
	// LifetimeSent is the form in which MaxLifetime was sent: a string such as 3600s, or neverSent. It is empty if it was sent as a
	// number, or to an earlier release.
	LifetimeSent   string        `json:"lifetime_sent,omitempty"`
	Plain          bool          `json:"plain"`
	TLSAuthority   string        `json:"tls_ca"`
	TLSCertificate string        `json:"tls_certificate"`
	TLSKey         engine.Secret `json:"private_key"`
	TLSServerName  string        `json:"tls_server_name"`
	CACert         string        `json:"ca_cert,omitempty"` // as it was sent in that field, which only Redis has
	NoEscaping     bool          `json:"disable_escaping,omitempty"`
	Resets         int           `json:"resets"` // increased by each reset, so that pools are opened anew

	// Server is the number of the current server, and Newest the highest so far. Before holds the settings of the servers that the
	// config pointed to earlier. See servers.go.
	Server int      `json:"server,omitempty"`
	Newest int      `json:"newest_server,omitempty"`
	Before []config `json:"before,omitempty"`
}

// passwords returns all passwords that the database may have for the user.
func (c *config) passwords() []engine.Secret {
	all := []engine.Secret{c.Password}
	if c.Next != "" {
		all = append(all, c.Next)
	}
	return append(all, c.Former...)
}

func (c *config) settings(password engine.Secret) Settings {
	return Settings{URL: c.URL, Username: c.Username, Password: password.Bytes(), Plain: c.Plain,
		Authority: c.TLSAuthority, Certificate: c.TLSCertificate, Key: c.TLSKey.Bytes(), ServerName: c.TLSServerName,
		MaxOpen: c.MaxOpen, MaxIdle: c.MaxIdle, MaxLifetime: time.Duration(c.MaxLifetime)}
}

// connections returns how many connections a node may have at once.
func (c *config) connections() int { return Settings{MaxOpen: c.MaxOpen}.Connections() }

var configs = engine.Records[config]{What: "config", Path: "config", Dir: "config"}

// retiredPath is the path of a deleted config whose users may still exist.
func retiredPath(name string) engine.Path { return engine.Path{"retired", name} }

// configAt reads a record; nil: there is none.
func configAt(tx engine.Tx, at engine.Path) (*config, error) {
	c := &config{}
	found, err := engine.GetJSON(tx, at, c)
	if err != nil || !found {
		return nil, err
	}
	return c, nil
}

// pluginOf returns the plug-in of a config; nil: there is no config of that name.
func (b *Backend) pluginOf(c *engine.Call, name string) (Plugin, error) {
	by, err := configAt(c, configs.At(name))
	if err != nil || by == nil {
		return nil, err
	}
	return b.plugin(by.Plugin)
}

// existingConfig reads the config of a request that needs it.
func existingConfig(c *engine.Call, name string) (*config, error) {
	_, found, err := configs.Need(c, name, noConfig)
	return found, err
}

const noConfig = "no config of that name: write config/NAME first"

type configName struct {
	Name string `path:"name" doc:"name of the config"`
}

// writeConfigRequest has the fields to change; nil: not sent.
type writeConfigRequest struct {
	configName
	Plugin           *engine.Text         `json:"plugin_name" doc:"kind of the database, such as postgresql-database-plugin"`
	URL              *engine.Text         `json:"connection_url" secret:"true" doc:"address of the database, with {{username}} and {{password}} as placeholders"`
	Host             *engine.Text         `json:"host" doc:"host of a Redis server, instead of a connection_url"`
	Port             *engine.Int          `json:"port" doc:"port of a Redis server"`
	TLS              *engine.Bool         `json:"tls" doc:"whether the Redis server uses TLS"`
	Username         *engine.Text         `json:"username" doc:"user to log in as"`
	Password         *engine.Text         `json:"password" secret:"true" doc:"password of that user; never shown"`
	AllowedRoles     *engine.Strings      `json:"allowed_roles" doc:"roles that may use it; * stands for anything"`
	Verify           *engine.Bool         `json:"verify_connection" doc:"whether to test the login before this is written; the default is true"`
	PasswordPolicy   *engine.Text         `json:"password_policy" doc:"password policy of users and of rotations; empty: 20 letters, digits and underscores"`
	UsernameTemplate *engine.Text         `json:"username_template" doc:"template of user names; empty: the default"`
	Rotation         *Statements          `json:"root_rotation_statements" doc:"statements of rotate-root; empty: the default"`
	MaxOpen          *engine.Int          `json:"max_open_connections" doc:"connections that a node may have at the same time; 0: 4, negative: no limit"`
	MaxIdle          *engine.Int          `json:"max_idle_connections" doc:"unused connections that a node keeps; 0: all, negative: none"`
	MaxLifetime      *engine.SentDuration `json:"max_connection_lifetime" doc:"time after which a connection is not used again; 0: without limit"`
	Authentication   *engine.Text         `json:"password_authentication" doc:"scram-sha-256 (the database does not see the passwords of users) or password"`
	TLSAuthority     *engine.Text         `json:"tls_ca" limit:"1MiB" doc:"certificate authority of the database's certificate, in PEM"`
	TLSCertificate   *engine.Text         `json:"tls_certificate" doc:"certificate, in PEM, to log in with"`
	TLSKey           *engine.Text         `json:"private_key" secret:"true" doc:"key of that certificate, in PEM; never shown"`
	TLSServerName    *engine.Text         `json:"tls_server_name" doc:"name in the certificate of the database, if it is not the name of its host"`
	CACert           *engine.Text         `json:"ca_cert" limit:"1MiB" doc:"another name of tls_ca"`
	NoEscaping       *engine.Bool         `json:"disable_escaping" doc:"stored but ignored: user name and password may contain any characters, because they are not substituted into connection_url"`
	ForgetFormer     engine.Bool          `json:"forget_former_servers" doc:"stop revoking users on this config's former servers, because they are gone or have only changed address"`
}

// noCACert is what Terraform's provider sends as ca_cert of a Redis server where nobody has set it.
const noCACert = "0"

func (q *writeConfigRequest) apply(c *config) error {
	q.takePassword()
	switch {
	case q.CACert != nil:
		c.CACert = string(*q.CACert)
		if c.CACert == noCACert {
			q.CACert = new(engine.Text(""))
		}
	case q.TLSAuthority != nil:
		c.CACert = ""
	}
	if q.TLSAuthority == nil {
		q.TLSAuthority = q.CACert
	}
	for to, from := range map[*string]*engine.Text{&c.Plugin: q.Plugin, &c.URL: q.URL, &c.Username: q.Username,
		&c.PasswordPolicy: q.PasswordPolicy, &c.UsernameTemplate: q.UsernameTemplate,
		&c.TLSAuthority: q.TLSAuthority, &c.TLSCertificate: q.TLSCertificate, (*string)(&c.TLSKey): q.TLSKey, &c.TLSServerName: q.TLSServerName} {
		if from != nil {
			*to = string(*from)
		}
	}
	engine.Set((*engine.Text)(&c.Password), q.Password) // keep Next, because a rotation may be in progress
	engine.Set(&c.AllowedRoles, q.AllowedRoles)
	engine.Set((*engine.Bool)(&c.Verify), q.Verify)
	engine.Set((*engine.Bool)(&c.NoEscaping), q.NoEscaping)
	engine.Set(&c.Rotation, q.Rotation)
	if q.MaxLifetime != nil {
		c.MaxLifetime, c.LifetimeSent = q.MaxLifetime.Duration, q.MaxLifetime.Sent
	}
	for to, from := range map[*int]*engine.Int{&c.MaxOpen: q.MaxOpen, &c.MaxIdle: q.MaxIdle} {
		if from == nil {
			continue
		}
		if *from > maxConnections {
			return engine.Invalid("max_open_connections and max_idle_connections are %d at most", maxConnections)
		}
		*to = max(int(*from), -1)
	}
	if q.Authentication != nil {
		switch *q.Authentication {
		case "scram-sha-256", "":
			c.Plain = false
		case "password":
			c.Plain = true
		default:
			return engine.Invalid("password_authentication is neither scram-sha-256 nor password")
		}
	}
	return nil
}

// check rejects invalid settings, without contacting the database.
func (c *config) check(call *engine.Call, p Plugin) error {
	for _, role := range c.AllowedRoles {
		if err := engine.CheckName("role in allowed_roles", strings.ReplaceAll(role, "*", "x")); err != nil {
			return err
		}
	}
	if _, err := c.names(p); err != nil {
		return err
	}
	if _, err := p.Check(c.settings(c.Password)); err != nil {
		return err
	}
	if err := checkStatements(p, "root_rotation_statements", c.Rotation); err != nil {
		return err
	}
	_, err := c.policy(call)
	return err
}

// names returns the template of user names.
func (c *config) names(p Plugin) (*nametemplate.Template, error) {
	usual := p.Usernames()
	text := c.UsernameTemplate
	if text == "" {
		text = usual.Template
	}
	names, err := nametemplate.Parse(text, usual.MaxBytes)
	return names, badTemplate(err)
}

func badTemplate(err error) error {
	if err == nil {
		return nil
	}
	return &engine.InvalidError{Why: "username_template: " + err.Error()}
}

// policy returns the password policy.
func (c *config) policy(call *engine.Call) (*password.Policy, error) {
	return rotation.PasswordPolicy(call, c.PasswordPolicy)
}

// allows reports whether a role may use this config.
func (c *config) allows(role string) bool {
	return slices.ContainsFunc(c.AllowedRoles, func(pattern string) bool { return engine.Glob(pattern, role) })
}

func (b *Backend) configRoutes() []engine.Route {
	return configs.Routes(
		engine.OnRead(configs, "Read a config, without its password", b.showConfig),
		engine.OnWrite(configs, "Create a database connection config, or update the given fields", b.updateConfig),
		engine.OnDelete(configs, "Delete a config; its credentials are kept, encrypted, until the mount has no leases", retireConfig))
}

// configResponse is what a reader sees of a config.
type configResponse struct {
	Plugin         string            `json:"plugin_name"`
	Version        string            `json:"plugin_version"`
	AllowedRoles   engine.Strings    `json:"allowed_roles"`
	Details        connectionDetails `json:"connection_details"`
	PasswordPolicy string            `json:"password_policy"`
	Rotation       Statements        `json:"root_credentials_rotate_statements"`
	Verify         bool              `json:"verify_connection"`
	Former         []formerServer    `json:"former_servers,omitempty"`
}

// neverSent marks a lifetime that was never set. As in Vault, it is omitted from responses.
const neverSent = "never"

func (c *config) lifetime() *engine.SentDuration {
	if c.LifetimeSent == neverSent {
		return nil
	}
	return &engine.SentDuration{Duration: c.MaxLifetime, Sent: c.LifetimeSent}
}

// Typed implements engine.Typed.
func (r *configResponse) Typed() any {
	typed := *r
	if typed.Details.MaxLifetime != nil {
		typed.Details.MaxLifetime = &engine.SentDuration{Duration: typed.Details.MaxLifetime.Duration}
	}
	return &typed
}

type connectionDetails struct {
	Address
	URL              string               `json:"connection_url" secret:"true"`
	Username         string               `json:"username"`
	UsernameTemplate string               `json:"username_template"`
	MaxOpen          int                  `json:"max_open_connections"`
	MaxIdle          int                  `json:"max_idle_connections"`
	MaxLifetime      *engine.SentDuration `json:"max_connection_lifetime,omitempty"`
	Authentication   string               `json:"password_authentication"`
	TLSAuthority     string               `json:"tls_ca"`
	TLSCertificate   string               `json:"tls_certificate"`
	TLSServerName    string               `json:"tls_server_name"`
	CACert           string               `json:"ca_cert,omitempty"`
	NoEscaping       bool                 `json:"disable_escaping,omitempty"`
}

func (b *Backend) showConfig(c *engine.Call, name string, found *config) (*configResponse, error) {
	var address Address
	if p, err := b.plugin(found.Plugin); err == nil { // a release that lacks the plug-in can still read the config
		address = addressOf(p, found.URL)
	}
	authentication := "scram-sha-256"
	if found.Plain {
		authentication = "password"
	}
	former, err := found.formerServers(c, name)
	if err != nil {
		return nil, err
	}
	return &configResponse{Former: former, Plugin: found.Plugin, AllowedRoles: found.AllowedRoles, PasswordPolicy: found.PasswordPolicy,
		Rotation: found.Rotation, Verify: found.Verify,
		Details: connectionDetails{address, found.URL, found.Username, found.UsernameTemplate, found.MaxOpen, found.MaxIdle, found.lifetime(),
			authentication, found.TLSAuthority, found.TLSCertificate, found.TLSServerName, found.CACert, found.NoEscaping}}, nil
}

func (b *Backend) updateConfig(c *engine.Call, q *writeConfigRequest, name string, written *config) (*config, error) {
	if written == nil {
		written = &config{Verify: true, LifetimeSent: neverSent}
	}
	before := *written
	if err := q.apply(written); err != nil {
		return nil, err
	}
	p, err := b.plugin(written.Plugin)
	if err != nil {
		return nil, err
	}
	written.Plugin = p.Names()[0]
	if err := q.address(c, written, p); err != nil {
		return nil, err
	}
	if written.elsewhere(&before) {
		if err := q.mayMove(c, written); err != nil {
			return nil, err
		}
	}
	if err := q.leave(c, written, &before); err != nil {
		return nil, err
	}
	if err := written.check(c, p); err != nil {
		return nil, err
	}
	if written.Verify {
		c.Before(func(ctx context.Context) error { return b.login(ctx, written, verifyConnection) })
	}
	// From now on, this config revokes the users that an earlier config of the same name created.
	return written, c.DeleteRecord(retiredPath(name))
}

// verify logs in on a new connection, because an open one does not prove the password.
func verify(ctx context.Context, p Plugin, s Settings) error {
	connection, err := p.Open(s)
	if err != nil {
		return err
	}
	defer connection.Close()
	return connection.Verify(ctx)
}

// verifyConnection is verify for a config's root user, who must also be able to create users.
func verifyConnection(ctx context.Context, p Plugin, s Settings) error {
	connection, err := p.Open(s)
	if err != nil {
		return err
	}
	defer connection.Close()
	if err := connection.Verify(ctx); err != nil {
		return err
	}
	if prober, can := connection.(Prober); can {
		return prober.Probe(ctx)
	}
	return nil
}

// retireConfig first hides the config, so that no request can create users with it. Only then does it check whether the config is
// still needed to revoke users.
func retireConfig(c *engine.Call, _ *configName, name string, found *config) error {
	if found != nil {
		if err := unused(c, name); err != nil {
			return err
		}
		c.Again()
		return engine.PutJSON(c, retiredPath(name), found)
	}
	retired, err := configAt(c, retiredPath(name))
	if err != nil || retired == nil {
		return err
	}
	if host := c.Host(); host != nil {
		leaseless, err := host.Leaseless()
		if err != nil {
			return err
		}
		if leaseless {
			return c.DeleteRecord(retiredPath(name))
		}
	}
	c.Warn("The mount has leases, so the config's credentials are kept, encrypted, to revoke their users. To remove them, " +
		"revoke the leases and delete the config again.")
	return nil
}

// reset changes the config, so that all nodes open new connections.
func (b *Backend) reset(c *engine.Call, q *configName) (*struct{}, error) {
	found, err := existingConfig(c, q.Name)
	if err != nil {
		return nil, err
	}
	found.Resets++
	return nil, configs.Put(c, q.Name, found)
}

var errNoConfig = errors.New("the config that created the user no longer exists")
