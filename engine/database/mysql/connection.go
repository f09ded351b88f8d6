package mysql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// connection implements database.Connection and database.Overlapper.
type connection struct {
	pool     *sql.DB
	settings database.Settings
}

var _ database.Overlapper = (*connection)(nil)

// Close implements database.Connection. The pool is closed even if it returns an error.
func (c *connection) Close() { _ = c.pool.Close() }

// with runs f on a connection of the pool. It skips connections that the server has closed.
func (c *connection) with(ctx context.Context, f func(*session) error) error {
	for kept := c.pool.Stats().Idle; ; kept-- {
		err := c.once(ctx, f)
		if !errors.Is(err, driver.ErrBadConn) {
			return err
		}
		if kept <= 0 {
			return externalError("it closes connections at once", nil)
		}
	}
}

// once runs f on the next connection. It returns driver.ErrBadConn if that is closed; then f has not run.
func (c *connection) once(ctx context.Context, f func(*session) error) error {
	one, err := c.pool.Conn(ctx)
	if err != nil {
		return unreachable(ctx, err)
	}
	defer one.Close()
	s := &session{Conn: one}
	err = one.QueryRowContext(ctx, "SELECT VERSION() LIKE '%MariaDB%'").Scan(&s.mariaDB)
	if errors.Is(err, driver.ErrBadConn) {
		return err
	}
	if err != nil {
		return failed(ctx, "asking for its version", err)
	}
	s.hashed = s.mariaDB && !c.settings.Plain
	return f(s)
}

// Verify implements database.Connection.
func (c *connection) Verify(ctx context.Context) error {
	return c.with(ctx, func(*session) error { return nil })
}

// about runs f with the accounts of a user, one for each host that the user may connect from.
func (c *connection) about(ctx context.Context, name string, f func(s *session, accounts []string) error) error {
	if err := database.CheckUser(name); err != nil {
		return err
	}
	return c.with(ctx, func(s *session) error {
		accounts, err := s.accounts(ctx, name)
		if err != nil {
			return err
		}
		return f(s, accounts)
	})
}

// existing is about for a user who must exist.
func (c *connection) existing(ctx context.Context, name, what string, f func(s *session, accounts []string) error) error {
	return c.about(ctx, name, func(s *session, accounts []string) error {
		if len(accounts) == 0 {
			return externalError(what+" failed: there is no user of that name", nil)
		}
		return f(s, accounts)
	})
}

// Create implements database.Connection. MySQL cannot roll back user statements, so Create drops a partly created user. It first
// checks that the name is free, so that it never drops an older user. It also validates the statements, which may be older than
// the config and so never validated.
func (c *connection) Create(ctx context.Context, a database.Account) error {
	if err := database.CheckSQL("creation_statements", a.Statements); err != nil {
		return err
	}
	return c.about(ctx, a.Name, func(s *session, accounts []string) error {
		if len(accounts) > 0 {
			return externalError("creating a user failed: the name is taken", nil)
		}
		p := placeholders{a.Name, a.Password, a.Until}
		err := s.run(ctx, "creation_statements", a.Statements, p)
		if err == nil {
			return nil
		}
		err = errors.Join(err, s.run(ctx, "rollback_statements", a.Rollback, p))
		made, lookErr := s.accounts(ctx, a.Name)
		return errors.Join(err, lookErr, s.drop(ctx, a.Name, made))
	})
}

// Renew implements database.Connection. Users do not expire in this database, so without statements it only checks that the user
// exists.
func (c *connection) Renew(ctx context.Context, name string, until time.Time, statements []string) error {
	return c.existing(ctx, name, "renewing a user", func(s *session, _ []string) error {
		return s.run(ctx, "renew_statements", statements, placeholders{name: name, until: until})
	})
}

// Drop implements database.Connection.
func (c *connection) Drop(ctx context.Context, name string, statements []string) error {
	return c.about(ctx, name, func(s *session, accounts []string) error {
		if len(statements) == 0 {
			return s.drop(ctx, name, accounts)
		}
		err := s.run(ctx, "revocation_statements", statements, placeholders{name: name})
		if len(accounts) == 0 && isUnknownUser(err) {
			return nil
		}
		if err != nil {
			return err
		}
		return s.lockOut(ctx, name)
	})
}

// SetPassword implements database.Connection.
func (c *connection) SetPassword(ctx context.Context, name string, next redact.Bytes, statements []string) error {
	if err := database.CheckSQL("rotation_statements", statements); err != nil {
		return err
	}
	return c.existing(ctx, name, "changing a password", func(s *session, accounts []string) error {
		if len(statements) == 0 {
			return s.setPassword(ctx, accounts, next, func() bool { return c.knows(ctx, name, next) })
		}
		return s.run(ctx, "rotation_statements", statements, placeholders{name: name, password: next})
	})
}

// knows reports whether a user can log in with a password.
func (c *connection) knows(ctx context.Context, name string, password redact.Bytes) bool {
	as := c.settings
	as.Username, as.Password = name, password
	user, err := loginAs(ctx, as)
	if err == nil {
		user.Close()
	}
	return err == nil
}

// Overlaps implements database.Overlapper.
func (c *connection) Overlaps(ctx context.Context) (can bool, err error) {
	err = c.with(ctx, func(s *session) error {
		can, err = s.discard(ctx, quoted("conclave-nobody", "%"))
		return failed(ctx, "asking whether users can have two passwords", err)
	})
	return can, err
}

// AddPassword implements database.Overlapper.
func (c *connection) AddPassword(ctx context.Context, name string, current, next redact.Bytes) error {
	return c.existing(ctx, name, "adding a password", func(s *session, accounts []string) error {
		for _, account := range accounts {
			if err := s.addPassword(ctx, account, current, next); err != nil {
				return err
			}
		}
		return nil
	})
}

// namesAtOnce is the page size for listing users.
const namesAtOnce = 1000

// Names implements database.Connection.
func (c *connection) Names(ctx context.Context, prefix string, visit func(string) error) error {
	return database.InPages(func(after string) (names []string, err error) {
		err = c.with(ctx, func(s *session) error {
			names, err = column[string](ctx, s, `SELECT DISTINCT CAST(user AS BINARY) AS name FROM mysql.user
				WHERE host <> '' AND LEFT(CAST(user AS BINARY), LENGTH(?)) = CAST(? AS BINARY) AND CAST(user AS BINARY) > CAST(? AS BINARY)
				ORDER BY name LIMIT ?`, prefix, prefix, after, namesAtOnce)
			return failed(ctx, "listing users", err)
		})
		return names, err
	}, visit)
}
