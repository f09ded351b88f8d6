package rabbitmq

import (
	"context"
	"errors"
	"net/url"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// Plugin implements database.Plugin.
type Plugin struct{}

var (
	_ database.Plugin           = Plugin{}
	_ database.StatementChecker = Plugin{}
)

// Names implements database.Plugin.
func (Plugin) Names() []string { return []string{"rabbitmq-database-plugin", "rabbitmq"} }

// Usernames implements database.Plugin. The server takes 255 bytes; this limit is for readability.
func (Plugin) Usernames() database.Usernames {
	return database.Usernames{MaxBytes: 128,
		Template: `{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 16) (.RoleName | truncate 16) (random 20) (unix_time) }}`}
}

// Check implements database.Plugin.
func (Plugin) Check(s database.Settings) (login string, err error) {
	_, err = parse(s)
	return s.Username, err
}

// CheckStatements implements database.StatementChecker. This plug-in ignores all fields but
// creation_statements.
func (Plugin) CheckStatements(field string, statements []string) (err error) {
	if field == "creation_statements" {
		_, err = rightsOf(database.Account{Statements: statements})
	}
	return err
}

// Open implements database.Plugin.
func (Plugin) Open(s database.Settings) (database.Connection, error) {
	c, err := parse(s)
	if err != nil {
		return nil, err // not c, which would be a non-nil interface
	}
	return c, nil
}

// idle is how long an unused connection is kept: long enough for the requests of one task, and shorter than the
// server keeps it, so that no request meets a closed connection.
const idle = 2 * time.Second

// parse reads the settings, to which the rules of a webhook apply.
func parse(s database.Settings) (*connection, error) {
	api := s.Service()
	api.Idle = idle
	client, err := api.Client()
	if err != nil {
		return nil, err
	}
	to, err := url.Parse(s.URL)
	if err != nil || to.RawQuery != "" || to.Fragment != "" {
		return nil, engine.Invalid("connection_url has more than the address of the management API, such as https://host:15671")
	}
	return &connection{api: strings.TrimRight(s.URL, "/") + "/api/", username: s.Username, password: s.Password, client: client}, nil
}

// Rotate implements database.Plugin. The server cannot make a change depend on the old password, so ProveLast
// checks the result.
func (Plugin) Rotate(ctx context.Context, s database.Settings, next redact.Bytes, _ []string) error {
	c, err := parse(s)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.setPassword(ctx, s.Username, next); err != nil && !errors.Is(err, database.ErrLogin) {
		return err
	}
	c.password = next
	return database.ProveLast(ctx, c.Verify)
}
