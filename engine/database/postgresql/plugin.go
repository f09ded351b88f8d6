package postgresql

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// Plugin implements database.Plugin.
type Plugin struct{}

var (
	_ database.Plugin           = Plugin{}
	_ database.StatementChecker = Plugin{}
)

// Names implements database.Plugin.
func (Plugin) Names() []string { return []string{"postgresql-database-plugin", "postgresql"} }

// Usernames implements database.Plugin. The template is Vault's. PostgreSQL silently cuts names that are longer
// than 63 bytes.
func (Plugin) Usernames() database.Usernames {
	return database.Usernames{MaxBytes: 63,
		Template: `{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 8) (.RoleName | truncate 8) (random 20) (unix_time) | truncate 63 }}`}
}

// Check implements database.Plugin.
func (Plugin) Check(s database.Settings) (login string, err error) {
	to, err := parse(s)
	if err != nil {
		return "", err
	}
	return to.User, nil
}

// CheckStatements implements database.StatementChecker.
func (Plugin) CheckStatements(field string, statements []string) error {
	return database.CheckSQL(field, statements)
}

// Open implements database.Plugin.
func (Plugin) Open(s database.Settings) (database.Connection, error) {
	single, err := parse(s)
	if err != nil {
		return nil, err
	}
	cfg, err := pgxpool.ParseConfig("host=localhost") // pgxpool wants a config from ParseConfig; its ConnConfig is replaced below
	if err != nil {
		return nil, fmt.Errorf("making a pool: %w", err)
	}
	cfg.ConnConfig = single
	cfg.MaxConns = int32(s.Connections())
	if s.MaxLifetime > 0 {
		cfg.MaxConnLifetime = s.MaxLifetime
	}
	c := &connection{plain: s.Plain}
	cfg.AfterRelease = func(*pgx.Conn) bool { return int(c.pool.Stat().IdleConns()) < s.Idle() }
	if c.pool, err = pgxpool.NewWithConfig(context.Background(), cfg); err != nil {
		return nil, engine.Invalid("the connection pool settings are invalid")
	}
	return c, nil
}

// parameters are those that a URL may have. Others could make the library read files of the node and send their
// contents to the server.
var parameters = []string{"host", "port", "user", "password", "database", "sslmode", "ssl", "sslnegotiation", "sslsni",
	"connect_timeout", "target_session_attrs",
	"channel_binding", "require_auth", "search_path", "statement_timeout", "lock_timeout", "options"}

// parse returns the configuration of a connection. Its errors, engine.InvalidErrors, quote nothing.
func parse(s database.Settings) (*pgx.ConnConfig, error) {
	marked, err := s.MarkedURL()
	if err != nil {
		return nil, err
	}
	cfg, err := pgx.ParseConfigWithOptions(marked, pgx.ParseConfigOptions{ConnStringAllowedKeys: parameters})
	switch {
	case err != nil:
		return nil, engine.Invalid("%s", "connection_url is not a PostgreSQL URL, such as postgresql://{{username}}:{{password}}@host:5432/name, "+
			"or has parameters other than "+strings.Join(parameters, ", ")+"; put certificates in tls_ca, tls_certificate and private_key")
	case cfg.Password != database.PasswordMark && cfg.Password != "":
		return nil, engine.Invalid("connection_url has a password: write {{password}} there, and the password into the field password")
	case s.Username == "" && cfg.User == database.UserMark:
		return nil, engine.Invalid("username is missing")
	}
	if s.Username != "" {
		cfg.User = s.Username
	}
	cfg.Password = string(s.Password.Expose())
	cfg.ConnectTimeout = database.ConnectTimeout
	cfg.AfterNetConnect = keepPassword
	cfg.DialFunc = reach.Dialer().DialContext
	cfg.RuntimeParams["application_name"] = "conclave"
	cfg.DefaultQueryExecMode = pgx.QueryExecModeExec // prepare no statements, because a pooler may send the next transaction to another server
	return cfg, secure(cfg, s)
}

// secure adds the certificates of the settings. With a CA, it removes every fallback that would connect without TLS or without
// verifying the host. For sslmode=verify-ca, which the library checks itself, any host name is accepted.
func secure(cfg *pgx.ConnConfig, s database.Settings) error {
	trust := s.TLS()
	if !trust.Needed() {
		return nil
	}
	if cfg.TLSConfig == nil {
		return engine.Invalid("%s", reach.Needless)
	}
	trust.AnyName = cfg.TLSConfig.VerifyPeerCertificate != nil
	if err := trust.Secure(cfg.TLSConfig, cfg.Host); err != nil {
		return err
	}
	var safe []*pgconn.FallbackConfig
	for _, f := range cfg.Fallbacks {
		if f.TLSConfig == nil {
			continue // the same host without TLS
		}
		if err := trust.Secure(f.TLSConfig, f.Host); err != nil {
			return err
		}
		safe = append(safe, f)
	}
	cfg.Fallbacks = safe
	return nil
}

// defaultPasswordSQL changes a password.
var defaultPasswordSQL = []string{`ALTER ROLE "{{name}}" WITH PASSWORD '{{password}}'`}

// Rotate implements database.Plugin. A database lock serializes the rotations of a user. The lock holder checks the password
// again before it changes it, so no rotation undoes a later one.
func (Plugin) Rotate(ctx context.Context, s database.Settings, next redact.Bytes, statements []string) error {
	if err := database.CheckSQL("root_rotation_statements", statements); err != nil {
		return err
	}
	after := s
	after.Password = next
	c, err := loginAs(ctx, s, after)
	if err != nil {
		return err
	}
	defer closeConn(ctx, c)
	user := c.Config().User
	secret, err := secretOf(next, s.Plain)
	if err != nil {
		return err
	}
	if err := database.CheckUser(user); err != nil {
		return err
	}
	if len(statements) == 0 {
		statements = defaultPasswordSQL
	}
	err = pgx.BeginFunc(ctx, c, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "SELECT pg_advisory_xact_lock(hashtext('conclave'), hashtext(current_user))"); err != nil {
			return failed(ctx, "taking a lock", err)
		}
		again, err := loginAs(ctx, s, after)
		if err != nil {
			return err
		}
		closeConn(ctx, again)
		return run(ctx, tx, "root_rotation_statements", statements, strings.NewReplacer("{{name}}", user, "{{username}}", user, "{{password}}", secret))
	})
	if err != nil {
		return failed(ctx, "changing the password", err)
	}
	proof, err := loginAs(ctx, after)
	if err != nil {
		return err
	}
	closeConn(ctx, proof)
	return nil
}

// loginAs connects with the first settings whose password the database takes.
func loginAs(ctx context.Context, all ...database.Settings) (c *pgx.Conn, err error) {
	for _, s := range all {
		cfg, err := parse(s)
		if err != nil {
			return nil, err
		}
		if c, err = pgx.ConnectConfig(ctx, cfg); err == nil {
			return c, nil
		}
		if err = unreachable(ctx, err); !errors.Is(err, database.ErrLogin) {
			return nil, err
		}
	}
	return nil, externalError("it rejected the user name or the password", database.ErrLogin)
}

// closeConn closes a connection whose work is done, so an error of closing does not matter.
func closeConn(ctx context.Context, c *pgx.Conn) { _ = c.Close(ctx) }

// UnverifiedHosts implements database.TLSChecker.
func (Plugin) UnverifiedHosts(s database.Settings) (hosts []string, _ error) {
	cfg, err := parse(s)
	if err != nil {
		return nil, err
	}
	for _, to := range append(cfg.Fallbacks, &pgconn.FallbackConfig{Host: cfg.Host, TLSConfig: cfg.TLSConfig}) {
		if network, _ := pgconn.NetworkAddress(to.Host, to.Port); network != "unix" && !database.Verifies(to.TLSConfig) {
			hosts = append(hosts, to.Host)
		}
	}
	return hosts, nil
}
