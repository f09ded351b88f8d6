package mysql

import (
	"context"
	"crypto/tls"
	"database/sql"
	"errors"
	"net"
	"net/url"
	"strings"

	"github.com/go-sql-driver/mysql"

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

// Names implements database.Plugin. It lacks Vault's mysql-legacy-database-plugin, which is for servers whose
// user names have at most 16 bytes.
func (Plugin) Names() []string {
	return []string{"mysql-database-plugin", "mariadb-database-plugin", "mysql", "mariadb", "mysql-rds-database-plugin", "mysql-aurora-database-plugin"}
}

// Usernames implements database.Plugin. Vault's template has longer parts of the other names and leaves only
// eight random characters.
func (Plugin) Usernames() database.Usernames {
	return database.Usernames{MaxBytes: 32,
		Template: `{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 8) (.RoleName | truncate 8) (random 20) (unix_time) | truncate 32 }}`}
}

// Check implements database.Plugin.
func (Plugin) Check(s database.Settings) (login string, err error) {
	to, err := parse(s)
	if err != nil {
		return "", err
	}
	return to[0].User, nil
}

// CheckStatements implements database.StatementChecker.
func (Plugin) CheckStatements(field string, statements []string) error {
	return database.CheckSQL(field, statements)
}

// Open implements database.Plugin.
func (Plugin) Open(s database.Settings) (database.Connection, error) {
	pool, err := open(s)
	if err != nil {
		return nil, err
	}
	return &connection{pool, s}, nil
}

func open(s database.Settings) (*sql.DB, error) {
	all, err := parse(s)
	if err != nil {
		return nil, err
	}
	var to hosts
	for _, cfg := range all {
		host, err := mysql.NewConnector(cfg)
		if err != nil {
			return nil, engine.Invalid("the connection settings are invalid")
		}
		to = append(to, host)
	}
	pool := sql.OpenDB(to)
	pool.SetMaxOpenConns(s.Connections())
	pool.SetMaxIdleConns(s.Idle())
	pool.SetConnMaxLifetime(s.MaxLifetime)
	return pool, nil
}

// parse returns the configurations of a connection, one for each host. Its errors, engine.InvalidErrors, quote
// nothing.
func parse(s database.Settings) ([]*mysql.Config, error) {
	marked, err := s.MarkedURL()
	if err != nil {
		return nil, err
	}
	cfg, err := mysql.ParseDSN(marked)
	switch {
	case err != nil:
		return nil, engine.Invalid("connection_url must have the form {{username}}:{{password}}@tcp(host:3306)/")
	case cfg.Passwd != database.PasswordMark && cfg.Passwd != "":
		return nil, engine.Invalid("connection_url has a password: write {{password}} there, and the password into the field password")
	case s.Username == "" && (cfg.User == database.UserMark || cfg.User == ""):
		return nil, engine.Invalid("username is missing")
	case cfg.AllowAllFiles || cfg.AllowCleartextPasswords || cfg.AllowOldPasswords:
		return nil, engine.Invalid("connection_url would let the server read a node's files, or receive passwords in clear text: " +
			"remove allowAllFiles, allowCleartextPasswords and allowOldPasswords")
	}
	if s.Username != "" {
		cfg.User = s.Username
	}
	cfg.Passwd = string(s.Password.Expose())
	cfg.Timeout = database.ConnectTimeout
	cfg.DialFunc = reach.Dialer().DialContext
	cfg.MultiStatements = true // the server splits them
	cfg.Logger = &mysql.NopLogger{}
	return split(cfg, s)
}

// secure makes a connection use TLS if the server offers it, unless the URL says otherwise. With a CA, it always uses TLS.
func secure(cfg *mysql.Config, s database.Settings) error {
	if cfg.TLSConfig == "" {
		cfg.TLS, cfg.AllowFallbackToPlaintext = &tls.Config{InsecureSkipVerify: true}, true
	}
	if !s.TLS().Needed() {
		return nil
	}
	if cfg.TLS == nil {
		return engine.Invalid("%s", reach.Needless)
	}
	cfg.AllowFallbackToPlaintext = false
	host, _, err := net.SplitHostPort(cfg.Addr)
	if err != nil {
		return engine.Invalid("tls_ca, tls_certificate or tls_server_name is set, but connection_url names no host")
	}
	return s.TLS().Secure(cfg.TLS, host)
}

var errUnquotable = engine.Invalid("the user name, or the host of one of its accounts, cannot be quoted in a statement")

// lockName is the name of the lock for rotations of a user: at most 64 characters.
const lockName = "CONCAT('conclave-', LEFT(SHA2(CURRENT_USER(), 256), 40))"

// lockTimeout is how many seconds a rotation waits for another.
const lockTimeout = 20

// Rotate implements database.Plugin. A database lock serializes the rotations of a user. The lock holder checks the password
// again before it changes it, so no rotation undoes a later one. On servers without locks, the rotation rechecks its password
// after a delay.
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
	defer c.Close()
	locks := true
	err = c.with(ctx, func(one *session) error {
		var account string
		if err := one.QueryRowContext(ctx, "SELECT CURRENT_USER()").Scan(&account); err != nil {
			return failed(ctx, "querying the current user", err)
		}
		if locks, err = one.lock(ctx); err != nil {
			return err
		}
		again, err := loginAs(ctx, s, after)
		if err != nil {
			return err
		}
		again.Close()
		at := max(strings.LastIndexByte(account, '@'), 0)
		name, host := account[:at], account[at+1:]
		if !database.Quotable(name) || !database.Quotable(host) {
			return errUnquotable
		}
		if len(statements) == 0 { // for CURRENT_USER() MariaDB would not change the password
			return one.setPassword(ctx, []string{quoted(name, host)}, next, func() bool { return c.knows(ctx, name, next) })
		}
		return one.run(ctx, "root_rotation_statements", statements, placeholders{name: name, password: next})
	})
	if err != nil {
		return err
	}
	proof := func(ctx context.Context) error {
		c, err := loginAs(ctx, after)
		if err == nil {
			c.Close()
		}
		return err
	}
	if !locks {
		return database.ProveLast(ctx, proof)
	}
	return proof(ctx)
}

// lock lets rotations of a user run one after the other, if the server has locks: clusters of Percona and
// MariaDB have none.
func (s *session) lock(ctx context.Context) (can bool, err error) {
	var locked sql.NullBool
	err = s.QueryRowContext(ctx, "SELECT GET_LOCK("+lockName+", ?)", lockTimeout).Scan(&locked)
	switch code := codeOf(err); {
	case code == forbidden || code == notInCluster:
		return false, nil
	case err != nil:
		return false, failed(ctx, "taking a lock", err)
	case !locked.Bool:
		return false, externalError("another rotation of this user takes too long", nil)
	}
	return true, nil
}

// loginAs connects with the first settings whose password the database takes.
func loginAs(ctx context.Context, all ...database.Settings) (*connection, error) {
	for _, s := range all {
		pool, err := open(s)
		if err != nil {
			return nil, err
		}
		c := &connection{pool, s}
		if err = c.Verify(ctx); err == nil {
			return c, nil
		}
		c.Close()
		if !errors.Is(err, database.ErrLogin) {
			return nil, err
		}
	}
	return nil, rejection(database.ErrLogin)
}

// UnverifiedHosts implements database.TLSChecker.
func (Plugin) UnverifiedHosts(s database.Settings) (hosts []string, _ error) {
	all, err := parse(s)
	for _, cfg := range all {
		if cfg.Net != "unix" && (cfg.AllowFallbackToPlaintext || !database.Verifies(cfg.TLS)) {
			hosts = append(hosts, (&url.URL{Host: cfg.Addr}).Hostname())
		}
	}
	return hosts, err
}
