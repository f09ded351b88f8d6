package postgresql

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/conclave-secrets/conclave/rotation"
)

// sessionsSQL also lists the query's own session, which shows that the server fills this view. Without pg_read_all_stats, the
// address and the type of another user's session are null.
const sessionsSQL = `SELECT pid = pg_backend_pid(), pid::text, coalesce(application_name, ''), coalesce(host(client_addr), '')
	FROM pg_stat_activity
	WHERE pid = pg_backend_pid() OR usename = $1::name AND coalesce(backend_type, '') <> 'parallel worker'`

// Activity implements database.Observer.
func (c *connection) Activity(ctx context.Context, name string) (a rotation.Activity, err error) {
	const what = "listing sessions"
	complete := false
	err = c.with(ctx, func(one *pgx.Conn) error {
		rows, err := one.Query(ctx, sessionsSQL, name)
		if err != nil {
			return failed(ctx, what, err)
		}
		var own bool
		var s rotation.Session
		_, err = pgx.ForEachRow(rows, []any{&own, &s.ID, &s.Application, &s.Host}, func() error {
			if own {
				complete = true
			} else {
				a.Sessions = append(a.Sessions, s)
			}
			return nil
		})
		return failed(ctx, what, err)
	})
	if codeOf(err) == insufficientPrivilege || err == nil && !complete {
		return a, rotation.CannotTell(system, "the config's user cannot see sessions in pg_stat_activity: grant it SELECT on that view")
	}
	return a, err
}
