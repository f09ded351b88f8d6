package database

import (
	"cmp"
	"context"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/rotation"
)

// A Plugin supports one kind of database. It is safe for concurrent use. If the database rejects an operation or times out, the
// error is an engine.OutsideError whose text contains no secret. A rejected login wraps ErrLogin, and reach.Why describes a
// connection failure.
//
// Plug-ins may implement StatementChecker, Addresser and Hasher, too, and their connections Prober, Overlapper and Observer.
// reach.go and statements.go have functions for all plug-ins. Package dbtest tests whether a plug-in keeps the
// whole contract.
type Plugin interface {
	// Names returns the names for plugin_name. The first is the one shown.
	Names() []string
	// Usernames returns the template and the maximum length of user names.
	Usernames() Usernames
	// Check returns an engine.InvalidError for settings that cannot work, and otherwise the name of the user
	// that they log in as. It connects to nothing.
	Check(Settings) (login string, err error)
	// Open returns a connection that connects when it is first used.
	Open(Settings) (Connection, error)
	// Rotate changes the root user's password to next. The current password is the one in the settings, or already next. When Rotate
	// returns nil, a login with next has succeeded. Concurrent calls never undo a finished one; a call fails if neither password is
	// valid.
	Rotate(ctx context.Context, s Settings, next redact.Bytes, statements []string) error
}

// ErrLogin means that the database rejects the user name or the password.
var ErrLogin = reach.ErrLogin

// A Connection creates and drops users. It is safe for concurrent use, but must not be used after Close. It rejects names that
// CheckUser rejects.
type Connection interface {
	// Verify logs in. It succeeds for a user without any privileges.
	Verify(context.Context) error
	// Create creates a user with the statements. On failure it leaves nothing behind. If the name exists, it fails without changing
	// that user.
	Create(context.Context, Account) error
	// Renew extends a user's validity until the given time, and fails if the user does not exist. Without statements it uses the
	// database's default.
	Renew(ctx context.Context, name string, until time.Time, statements []string) error
	// Drop removes a user, who may already be gone, and terminates its sessions. Without statements it uses the default. If
	// statements leave the user, it locks the user out.
	Drop(ctx context.Context, name string, statements []string) error
	// SetPassword makes next the only password of an existing user. It is idempotent. Without statements it uses the default.
	SetPassword(ctx context.Context, name string, next redact.Bytes, statements []string) error
	// Names calls visit with the name of every user that begins with prefix, until visit fails.
	// Visitors may use the connection.
	Names(ctx context.Context, prefix string, visit func(name string) error) error
	Close()
}

// An Overlapper is a Connection to a kind of database that lets users have two passwords.
type Overlapper interface {
	// Overlaps reports whether this server supports two passwords; an older version may not.
	Overlaps(context.Context) (bool, error)
	// AddPassword leaves the user with two passwords, current and next. It may run several times.
	AddPassword(ctx context.Context, name string, current, next redact.Bytes) error
}

// An Observer is a Connection that can report what a user does.
type Observer interface {
	// Activity is a rotation.Query about a user. If the connection's user may not see the sessions of others, it returns the error of
	// rotation.CannotTell, and never an empty list.
	Activity(ctx context.Context, name string) (rotation.Activity, error)
}

// A Prober is a Connection that can check whether its user may create users.
type Prober interface {
	// Probe fails if the user may not create users, or the server cannot. It changes nothing.
	Probe(context.Context) error
}

// A StatementChecker is a Plugin that can recognise some statements that cannot work.
type StatementChecker interface {
	// CheckStatements returns an engine.InvalidError for such statements. field is the name of their field,
	// such as creation_statements. The error quotes no statement. It connects to nothing.
	CheckStatements(field string, statements []string) error
}

// A Hasher is a Plugin that sends its database a verifier instead of a password. If the verifier is slow to compute and does not depend
// on the user's name, the engine computes it in advance.
type Hasher interface {
	// Verifier returns the value for Account.Verifier. It connects to nothing.
	Verifier(password redact.Bytes) (redact.Bytes, error)
}

// An Addresser is a Plugin whose databases are identified by address alone. Vault's configs for them may have host, port and tls
// instead of connection_url.
type Addresser interface {
	// Address reads a connection_url; zero: it is none.
	Address(url string) Address
	// At returns url with that address in place of its own; url may be empty.
	At(url string, to Address) string
}

// An Address is where a database listens.
type Address struct {
	Host string `json:"host,omitempty"`
	Port int    `json:"port,omitempty"`
	TLS  bool   `json:"tls,omitempty"`
}

// Settings are what it takes to log in to a database.
type Settings struct {
	URL      string // with {{username}} and {{password}}
	Username string // empty: that of the URL
	Password redact.Bytes
	// Plain sends new users' passwords to the database in clear text. Otherwise it gets only verifiers, if it supports them.
	Plain bool
	// For TLS, in PEM. If Authority is set, the database must have a certificate from that CA for its host, or for ServerName.
	Authority, Certificate string
	Key                    redact.Bytes
	ServerName             string
	MaxOpen, MaxIdle       int           // see Connections and Idle
	MaxLifetime            time.Duration // of one connection; 0: without limit
}

// maxConnections is the most connections that a node has to a database.
const maxConnections = 1000

// Connections returns how many connections a node may have at once.
func (s Settings) Connections() int {
	if s.MaxOpen < 0 {
		return maxConnections
	}
	return cmp.Or(s.MaxOpen, 4)
}

// Idle returns how many unused connections are kept; below 0: none.
func (s Settings) Idle() int { return cmp.Or(s.MaxIdle, s.Connections()) }

// Usernames describes the user names of a database.
type Usernames struct {
	Template string // Vault's default
	MaxBytes int
}

// An Account is a user to create.
type Account struct {
	Name       string
	Password   redact.Bytes
	Verifier   redact.Bytes // of Password, from a Hasher; empty: it has not been computed
	Until      time.Time
	Statements []string
	// Rollback are statements to run if the others fail.
	Rollback []string
}

// Quotable reports whether text is safe in a statement between quotes of any kind: printable ASCII without
// quotes, backslashes and dollar signs.
func Quotable(text string) bool {
	for i := range len(text) {
		switch c := text[i]; {
		case c < ' ' || c > '~', c == '\'', c == '"', c == '`', c == '\\', c == '$':
			return false
		}
	}
	return true
}

// CheckUser rejects the name of a user who is not Quotable with an engine.InvalidError.
func CheckUser(name string) error {
	if !Quotable(name) {
		return engine.Invalid("the user name has quotes, backslashes, dollar signs or characters beyond ASCII")
	}
	return nil
}
