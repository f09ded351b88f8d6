package redis

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/gomodule/redigo/redis"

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
	_ database.Addresser        = Plugin{}
)

// Names implements database.Plugin.
func (Plugin) Names() []string {
	return []string{"redis-database-plugin", "redis", "valkey-database-plugin", "valkey"}
}

// Usernames implements database.Plugin. The server has no limit; this one is for readability.
func (Plugin) Usernames() database.Usernames {
	return database.Usernames{MaxBytes: 128,
		Template: `{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 16) (.RoleName | truncate 16) (random 20) (unix_time) }}`}
}

// Check implements database.Plugin.
func (Plugin) Check(s database.Settings) (login string, err error) {
	to, err := parse(s)
	if err != nil {
		return "", err
	}
	return cmp.Or(to.user, "default"), nil
}

// CheckStatements implements database.StatementChecker. This plug-in ignores all fields but
// creation_statements.
func (Plugin) CheckStatements(field string, statements []string) (err error) {
	if field == "creation_statements" {
		_, err = rulesOf(database.Account{Statements: statements})
	}
	return err
}

// Address implements database.Addresser.
func (Plugin) Address(connectionURL string) (a database.Address) {
	if to, err := parse(database.Settings{URL: connectionURL}); err == nil {
		host, port, _ := net.SplitHostPort(to.address)
		a.Host, a.TLS = host, to.tls != nil
		a.Port, _ = strconv.Atoi(port)
	}
	return a
}

// At implements database.Addresser.
func (Plugin) At(connectionURL string, to database.Address) string {
	scheme, user := "redis://", ""
	if to.TLS {
		scheme = "rediss://"
	}
	if _, rest, _ := strings.Cut(connectionURL, "://"); strings.Contains(rest, "@") {
		user = rest[:strings.LastIndexByte(rest, '@')+1]
	}
	return scheme + user + net.JoinHostPort(strings.Trim(to.Host, "[]"), strconv.Itoa(cmp.Or(to.Port, 6379)))
}

// Open implements database.Plugin. It keeps no unused connections: a new one costs this server next to nothing,
// and an old one may have been closed by the server.
func (Plugin) Open(s database.Settings) (database.Connection, error) {
	to, err := parse(s)
	if err != nil {
		return nil, err
	}
	pool := &redis.Pool{DialContext: to.dial, MaxActive: s.Connections(), Wait: true}
	return &connection{pool}, nil
}

// target is a server, and how to log in there.
type target struct {
	address  string
	tls      *tls.Config // nil: without TLS
	user     string      // "": the one that the server calls default
	password redact.Bytes
}

// parse reads the settings. Its errors, engine.InvalidErrors, quote nothing.
func parse(s database.Settings) (*target, error) {
	marked, err := s.MarkedURL()
	if err != nil {
		return nil, err
	}
	u, err := url.Parse(marked)
	if err != nil || u.Scheme != "redis" && u.Scheme != "rediss" || u.Hostname() == "" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" {
		return nil, engine.Invalid("connection_url must have the form redis://host:6379, or rediss://host:6379 for TLS")
	}
	to := &target{address: u.Host, user: u.User.Username(), password: s.Password}
	if password, has := u.User.Password(); has && password != database.PasswordMark {
		return nil, engine.Invalid("connection_url has a password: write {{password}} there, or nothing, and the password into the field password")
	}
	if u.Port() == "" {
		to.address = net.JoinHostPort(u.Hostname(), "6379")
	}
	if to.user == database.UserMark || s.Username != "" {
		to.user = s.Username
	}
	if u.Scheme == "rediss" {
		to.tls = &tls.Config{ServerName: u.Hostname()}
		return to, s.TLS().Secure(to.tls, u.Hostname())
	}
	if s.TLS().Needed() {
		return nil, engine.Invalid("%s", reach.Needless+": write rediss:// there")
	}
	return to, nil
}

// dial connects and logs in.
func (to *target) dial(ctx context.Context) (redis.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, database.ConnectTimeout)
	defer cancel()
	dial := reach.Dialer().DialContext
	if to.tls != nil {
		dial = (&tls.Dialer{NetDialer: reach.Dialer(), Config: to.tls}).DialContext
	}
	return redis.DialContext(ctx, "tcp", to.address, redis.DialContextFunc(dial), redis.DialUsername(to.user), redis.DialPassword(string(to.password.Expose())))
}

// Rotate implements database.Plugin. One command removes the old password and adds the new one, and fails if
// the old one is gone. So only one of several rotations succeeds.
func (p Plugin) Rotate(ctx context.Context, s database.Settings, next redact.Bytes, _ []string) error {
	after := s
	after.Password = next
	err := p.as(ctx, s, func(c *connection) error { return c.replace(ctx, s.Password, next) })
	if err != nil && !errors.Is(err, database.ErrLogin) {
		return err
	}
	// Whichever request changed the password: check that it works, and that it is saved.
	return p.as(ctx, after, func(c *connection) error { return c.keep(ctx, true) })
}

// as runs f on a connection with the settings.
func (p Plugin) as(ctx context.Context, s database.Settings, f func(*connection) error) error {
	opened, err := p.Open(s)
	if err != nil {
		return err
	}
	defer opened.Close()
	return f(opened.(*connection))
}

// UnverifiedHosts implements database.TLSChecker.
func (Plugin) UnverifiedHosts(s database.Settings) (hosts []string, _ error) {
	to, err := parse(s)
	if err != nil || database.Verifies(to.tls) {
		return nil, err
	}
	return []string{(&url.URL{Host: to.address}).Hostname()}, nil
}
