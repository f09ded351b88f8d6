package mysql

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// A session is one connection of a pool.
type session struct {
	*sql.Conn
	mariaDB bool
	hashed  bool // it gets hashes of passwords
}

// column runs a query whose rows have one value.
func column[T any](ctx context.Context, s *session, query string, args ...any) (values []T, err error) {
	rows, err := s.QueryContext(ctx, query, args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var v T
		if err := rows.Scan(&v); err != nil {
			return nil, err
		}
		values = append(values, v)
	}
	return values, rows.Err()
}

// accounts returns the accounts of a user, as statements name them. It leaves out roles, which have no host.
func (s *session) accounts(ctx context.Context, name string) ([]string, error) {
	hosts, err := column[string](ctx, s, "SELECT host FROM mysql.user WHERE user = ? AND host <> ''", name)
	for i, host := range hosts {
		if !database.Quotable(host) { // otherwise anyone who may create users could inject SQL
			return nil, errUnquotable
		}
		hosts[i] = quoted(name, host)
	}
	return hosts, failed(ctx, "looking for a user", err)
}

func quoted(name, host string) string { return fmt.Sprintf("'%s'@'%s'", name, host) }

// run fills in texts of one or more statements each, and executes them.
func (s *session) run(ctx context.Context, field string, texts []string, p placeholders) error {
	for _, text := range database.Texts(texts) {
		filled, err := p.fill(text, s.hashed)
		if err != nil {
			return err
		}
		if _, err := s.ExecContext(ctx, filled); err != nil {
			return failed(ctx, field, err)
		}
	}
	return nil
}

// drop removes the accounts of a user, so that no new session can begin, and then ends the user's sessions.
func (s *session) drop(ctx context.Context, name string, accounts []string) error {
	for _, account := range accounts {
		if _, err := s.ExecContext(ctx, "DROP USER IF EXISTS "+account); err != nil {
			return failed(ctx, "removing a user", err)
		}
	}
	ids, err := column[int64](ctx, s, "SELECT id FROM information_schema.processlist WHERE user = ?", name)
	for _, id := range ids {
		if killErr := s.kill(ctx, id); killErr != nil && err == nil {
			err = killErr
		}
	}
	return failed(ctx, "ending the sessions of a user", err)
}

// lockOut locks the accounts that the revocation statements of a role have left.
func (s *session) lockOut(ctx context.Context, name string) error {
	accounts, err := s.accounts(ctx, name)
	if err != nil {
		return err
	}
	for _, account := range accounts {
		if _, err := s.ExecContext(ctx, "ALTER USER IF EXISTS "+account+" ACCOUNT LOCK"); err != nil {
			return failed(ctx, "locking a user whom revocation_statements have left", err)
		}
	}
	return nil
}

// kill ends a session, which may have ended already. In some clouds this takes a procedure: the first is
// Amazon's, the second Azure's.
func (s *session) kill(ctx context.Context, id int64) error {
	_, err := s.ExecContext(ctx, fmt.Sprintf("KILL %d", id))
	if codeOf(err) == notItsOwner {
		for _, procedure := range []string{"rds_kill", "az_kill"} {
			if _, callErr := s.ExecContext(ctx, fmt.Sprintf("CALL mysql.%s(%d)", procedure, id)); callErr == nil || codeOf(callErr) == noSuchSession {
				return nil
			}
		}
	}
	if codeOf(err) == noSuchSession {
		return nil
	}
	return err
}

// passwordSQL is the statement that gives an account a password.
func passwordSQL(account string) string {
	return "ALTER USER " + account + " IDENTIFIED BY '{{password}}'"
}

// setPassword makes next the only password of the accounts. A server with password history rejects the user's current password;
// holds reports whether that was the reason.
func (s *session) setPassword(ctx context.Context, accounts []string, next redact.Bytes, holds func() bool) error {
	const what = "changing a password"
	for _, account := range accounts {
		err := s.run(ctx, what, []string{passwordSQL(account)}, placeholders{password: next})
		if used := codeOf(err) == usedPassword || codeOf(err) == weakPassword; err != nil && !(used && holds()) {
			return err
		}
		if _, err := s.discard(ctx, account); err != nil {
			return failed(ctx, what, err)
		}
	}
	return nil
}

// discard removes an account's secondary password, and reports whether the server supports them: MySQL before 8.0.14 and TiDB do
// not. MariaDB needs nothing, because a new password replaces all others.
func (s *session) discard(ctx context.Context, account string) (can bool, err error) {
	if s.mariaDB {
		return true, nil
	}
	_, err = s.ExecContext(ctx, "ALTER USER IF EXISTS "+account+" DISCARD OLD PASSWORD")
	if codeOf(err) == syntaxError {
		return false, nil
	}
	return true, err
}

// addPassword gives an account two passwords. MariaDB accepts both at once. MySQL retains the previous password beside a new one,
// so current is set first. A server with password history rejects current, which the user has, and also next if an earlier run
// has set it.
func (s *session) addPassword(ctx context.Context, account string, current, next redact.Bytes) error {
	const what = "adding a password"
	if s.mariaDB {
		return s.addWay(ctx, account, current, next)
	}
	err := s.run(ctx, what, []string{passwordSQL(account)}, placeholders{password: current})
	remembers := codeOf(err) == usedPassword
	if err != nil && !remembers {
		return err
	}
	err = s.run(ctx, what, []string{passwordSQL(account) + " RETAIN CURRENT PASSWORD"}, placeholders{password: next})
	if remembers && codeOf(err) == usedPassword {
		return nil
	}
	return err
}

// addWay gives a MariaDB account two authentication methods.
func (s *session) addWay(ctx context.Context, account string, current, next redact.Bytes) error {
	var ways []string
	for _, password := range []redact.Bytes{current, next} {
		way := "mysql_native_password USING '" + hash(password) + "'"
		if !s.hashed {
			var err error
			if way, err = (placeholders{password: password}).fill("mysql_native_password USING PASSWORD('{{password}}')", false); err != nil {
				return err
			}
		}
		ways = append(ways, way)
	}
	_, err := s.ExecContext(ctx, "ALTER USER "+account+" IDENTIFIED VIA "+strings.Join(ways, " OR "))
	return failed(ctx, "adding a password", err)
}
