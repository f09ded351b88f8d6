package mysql

import (
	"context"
	"errors"

	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/rotation"
)

// Activity implements database.Observer. A session keeps the global privileges that it had at its login, so a new one confirms
// that PROCESS is missing.
func (c *connection) Activity(ctx context.Context, name string) (rotation.Activity, error) {
	a, err := c.activity(ctx, name)
	if !errors.Is(err, errors.ErrUnsupported) {
		return a, err
	}
	fresh, err := loginAs(ctx, c.settings)
	if err != nil {
		return a, err
	}
	defer fresh.Close()
	return fresh.activity(ctx, name)
}

// activity begins with a query that fails without the privilege PROCESS, because the list of sessions would silently omit those of other users.
func (c *connection) activity(ctx context.Context, name string) (a rotation.Activity, err error) {
	const what = "listing sessions"
	err = c.with(ctx, func(s *session) error {
		_, err := column[int](ctx, s, "SELECT 1 FROM information_schema.innodb_trx LIMIT 1")
		if codeOf(err) == needsPrivilege {
			return rotation.CannotTell(system, "the config's user cannot see the sessions of others: grant it PROCESS")
		}
		if err != nil {
			return failed(ctx, what, err)
		}
		a.Sessions, err = s.sessionsOf(ctx, name)
		return failed(ctx, what, err)
	})
	return a, err
}

func (s *session) sessionsOf(ctx context.Context, name string) (all []rotation.Session, _ error) {
	rows, err := s.QueryContext(ctx, "SELECT id, host FROM information_schema.processlist WHERE user = ?", name)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var one rotation.Session
		if err := rows.Scan(&one.ID, &one.Host); err != nil {
			return nil, err
		}
		one.Host = database.WithoutPort(one.Host)
		all = append(all, one)
	}
	return all, rows.Err()
}
