package real

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
)

// Two applications keep using the old password of a static role after each rotation. One fetches the new password and does not
// reload; the other has a pasted copy. The role's deadline is far away, so PostgreSQL must accept both until an alert has named them and
// they have stopped. Then it must reject the password.

const (
	laggingRole  = "lagging"
	laggingGrace = 8 * time.Second
	// laggingLimit is how long an alert or a revocation may take. It outlasts any fault.
	laggingLimit = 10 * time.Minute
	laggingPause = 400 * time.Millisecond
)

// laggards plays the two applications, through one rotation after another.
type laggards struct {
	*consumers
	rotations, unforeseeable int
}

func (l *laggards) configure(ctx context.Context) error {
	var users [2]password
	for i := range users {
		made, err := l.root.Paths.Read(ctx, "crew/creds/member", client.PathOptions{})
		if err != nil {
			return err
		}
		if err := made.Decode(&users[i]); err != nil {
			return err
		}
	}
	return l.write(ctx, "database/static-roles/"+laggingRole, map[string]any{"db_name": "it", "username": users[0].Username,
		"second_username": users[1].Username, "rotation_period": "720h", "grace_period": laggingGrace.String(), "wait_for_readers": "240h"})
}

func (l *laggards) play(ctx context.Context) {
	for round := 1; ctx.Err() == nil; round++ {
		var old password
		if !l.await(ctx, "reading the password", func(ctx context.Context) (done bool) {
			var err error
			old, err = readPassword(ctx, l.root, laggingRole)
			return err == nil
		}) {
			break
		}
		if !l.lag(ctx, old, fmt.Sprintf("never-reloads-%d ", round), fmt.Sprintf("pasted-copy-%d ", round)) {
			break
		}
		if !l.await(ctx, "revoking the unused password", func(ctx context.Context) bool { return l.revoked(ctx, old) }) {
			break
		}
		l.rotations++
	}
	l.run.note("%d rotations waited for two lagging applications, and alerted; %d failed logins followed a time without a session",
		l.rotations, l.unforeseeable)
}

// lag rotates the password, and uses the old one until an alert names both applications. It reports whether the workload goes on.
func (l *laggards) lag(ctx context.Context, old password, names ...string) bool {
	sessions := make([]*pgx.Conn, len(names))
	defer func() {
		for _, s := range sessions {
			closeSession(s)
		}
	}()
	var longestGap time.Duration // in which the database may have listed no session
	lastLogin, rotated := time.Now(), false
	return l.await(ctx, "alerting about "+strings.Join(names, "and "), func(ctx context.Context) bool {
		for i, name := range names {
			next, err := l.connect(ctx, old, strings.TrimSpace(name))
			if testpostgres.Refused(err) {
				l.rejected(name, max(longestGap, time.Since(lastLogin)))
				return true
			}
			if err != nil {
				return false
			}
			if sessions[i] != nil && !alive(ctx, sessions[i]) {
				longestGap = max(longestGap, time.Since(lastLogin))
			}
			closeSession(sessions[i])
			sessions[i], lastLogin = next, time.Now()
		}
		now, err := readPassword(ctx, l.root, laggingRole) // which makes the first application a consumer that has moved
		if rotated = rotated || err == nil && now.Password != old.Password; !rotated {
			_ = rotateByHand(ctx, l.root, laggingRole) // the next read shows the outcome
			return false
		}
		return l.alerted(ctx, names)
	})
}

func (l *laggards) rejected(name string, gap time.Duration) {
	if gap >= laggingGrace/2 {
		l.unforeseeable++
		return
	}
	l.run.report("the password of %swas revoked before the deadline, although the database has listed its sessions", name)
}

func (l *laggards) connect(ctx context.Context, p password, application string) (*pgx.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return l.run.database.server.Connect(ctx, p.Username, p.Password, application)
}

func alive(ctx context.Context, session *pgx.Conn) bool { return session.Ping(ctx) == nil }

func closeSession(session *pgx.Conn) {
	if session == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = session.Close(ctx) // the database may be down
}

// alerted reports whether one alert has all names.
func (l *laggards) alerted(ctx context.Context, names []string) bool {
	var found struct{ Alerts []struct{ Sentence string } }
	got, err := l.root.Paths.Read(ctx, "sys/alerts/search", client.PathOptions{})
	if err != nil || got.Decode(&found) != nil {
		return false
	}
	return slices.ContainsFunc(found.Alerts, func(a struct{ Sentence string }) bool {
		return !slices.ContainsFunc(names, func(name string) bool { return !strings.Contains(a.Sentence, name) })
	})
}

// revoked reports whether the rotation is over, and the database rejects the old password. It does not log in earlier, which would be a use.
func (l *laggards) revoked(ctx context.Context, old password) bool {
	var status struct{ Step string }
	if _, err := readPassword(ctx, l.root, laggingRole); err != nil {
		return false
	}
	got, err := l.root.Paths.Read(ctx, "database/rotation/"+laggingRole, client.PathOptions{})
	if err != nil || got.Decode(&status) != nil || status.Step != "idle" {
		return false
	}
	accepted, err := l.accepts(ctx, old.Username, old.Password)
	if accepted {
		l.run.report("the rotation of %s is over, but the database accepts the old password", laggingRole)
	}
	return err == nil
}

// await repeats an attempt until it is done. It returns false if the run has ended, or if that has taken too long.
func (l *laggards) await(ctx context.Context, what string, attempt func(context.Context) (done bool)) bool {
	for began := time.Now(); ctx.Err() == nil; pause(ctx, laggingPause) {
		limited, cancel := context.WithTimeout(ctx, 3*time.Second)
		done := attempt(limited)
		cancel()
		if done {
			return true
		}
		if time.Since(began) > laggingLimit {
			l.run.report("%s has taken more than %v", what, laggingLimit)
			return false
		}
	}
	return false
}
