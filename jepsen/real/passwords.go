package real

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
	"github.com/conclave-secrets/conclave/jepsen/workload"
)

const (
	// atRest is the minimum time between two changes of a user's password. A node that was paused during a change may apply it up to
	// ten seconds later (rotation/DESIGN.md), and the older password would win.
	atRest = 10 * time.Second
	// rotationPeriod leaves time for a manual rotation before the scheduled one.
	rotationPeriod = workload.Grace + atRest + 4*time.Second
)

func passwordOf(role string) string { return "database/static-creds/" + role }

// createStaticRoles creates the static roles, each with two alternating users. Another mount creates those users, with leases
// that outlast any run.
func (db *database) createStaticRoles(ctx context.Context, cl *client.Client) (err error) {
	write := func(path string, body map[string]any) {
		if err == nil {
			_, err = cl.Paths.Write(ctx, path, body, client.PathOptions{})
		}
	}
	user := func() (u struct{ Username string }) {
		if err != nil {
			return u
		}
		made, failed := cl.Paths.Read(ctx, "crew/creds/member", client.PathOptions{})
		if err = failed; err == nil {
			err = made.Decode(&u)
		}
		return u
	}
	write("sys/mounts/crew", map[string]any{"type": "database"})
	write("crew/config/it", map[string]any{"plugin_name": "postgresql-database-plugin", "connection_url": db.server.URL("postgres"),
		"username": testpostgres.Superuser, "password": db.server.Password, "allowed_roles": "*", "username_template": "crew-{{random 20}}"})
	write("crew/roles/member", map[string]any{"db_name": "it", "default_ttl": "24h", "max_ttl": "24h", "creation_statements": createUser})
	for _, role := range workload.StaticRoles {
		write("database/static-roles/"+role, map[string]any{"db_name": "it", "username": user().Username, "second_username": user().Username,
			"rotation_period": rotationPeriod.String(), "grace_period": workload.Grace.String()})
	}
	return err
}

// password is the response for a static role's credentials.
type password struct {
	Username, Password string
	Since              time.Time `json:"last_vault_rotation"`
	Next               time.Time `json:"next_rotation"`
	Left               int64     `json:"ttl"` // seconds until then
	which              string    // names it in the history
}

func readPassword(ctx context.Context, c *client.Client, role string) (p password, err error) {
	got, err := c.Paths.Read(ctx, passwordOf(role), client.PathOptions{})
	if err == nil {
		err = got.Decode(&p)
	}
	p.which = role + " of " + p.Since.UTC().Format(time.RFC3339Nano)
	return p, err
}

// age returns the minimum time for which this password is current, in cluster time.
func (p password) age() time.Duration {
	return p.Next.Sub(p.Since) - time.Duration(p.Left+1)*time.Second
}

// rotateAtTimes occasionally rotates passwords manually through a random node, until ctx is done. Faults may make that fail.
func (db *database) rotateAtTimes(ctx context.Context) {
	rng := newRand(db.run.options.Seed, 3)
	done := 0
	for db.missing == nil && ctx.Err() == nil {
		pause(ctx, time.Duration(rng.Int64N(int64(6*time.Second))))
		role := workload.StaticRoles[rng.IntN(len(workload.StaticRoles))]
		asking, cancel := context.WithTimeout(ctx, 5*time.Second)
		through := db.run.operatorClients[rng.IntN(len(db.run.operatorClients))]
		if p, err := readPassword(asking, through, role); err == nil && p.age() > workload.Grace+atRest && rotateByHand(asking, through, role) == nil {
			done++
		}
		cancel()
	}
	if db.missing == nil {
		db.run.note("%d passwords were rotated by hand", done)
	}
}

func rotateByHand(ctx context.Context, c *client.Client, role string) error {
	_, err := c.Paths.Write(ctx, "database/rotate-role/"+role, nil, client.PathOptions{})
	return err
}

// rotateLast requires a manual rotation to succeed after all faults have healed. No scheduled rotation follows, and the grace
// period is short, because the run waits for its end.
func (db *database) rotateLast(ctx context.Context) {
	db.ofEachRole(ctx, "rotating", func(ctx context.Context, c *client.Client, role string) error {
		_, err := c.Paths.Write(ctx, "database/static-roles/"+role, map[string]any{"rotation_period": "24h", "grace_period": "1s"}, client.PathOptions{})
		if err != nil {
			return err
		}
		return rotateByHand(ctx, c, role) // rejected while two passwords are valid
	})
}

// checkPasswords requires, after rotateLast, that the current passwords work and all earlier ones are rejected.
func (db *database) checkPasswords(ctx context.Context) {
	db.ofEachRole(ctx, "using", func(ctx context.Context, c *client.Client, role string) error {
		var now struct{ Step, Failure string }
		got, err := c.Paths.Read(ctx, "database/rotation/"+role, client.PathOptions{})
		if err == nil {
			err = got.Decode(&now)
		}
		if err == nil && now.Step != "idle" {
			err = fmt.Errorf("its rotation stands at %s: %s", now.Step, now.Failure)
		}
		if err != nil {
			return err
		}
		p, err := readPassword(ctx, c, role)
		if err != nil {
			return err
		}
		return db.server.Login(ctx, p.Username, p.Password)
	})
	all := db.run.world.Passwords()
	for _, which := range all {
		name, old := db.run.world.Credential(which)
		if err := db.server.Login(ctx, name, string(old.Expose())); !testpostgres.Refused(err) {
			db.run.report("%s was replaced, and its grace period is over: logging in says %v", which, err)
		}
	}
	if db.missing == nil {
		db.run.note("%d passwords of static roles were handed out, and each was refused in the end", len(all))
	}
}

// ofEachRole retries do for each static role, and reports those for which it does not succeed in time.
func (db *database) ofEachRole(ctx context.Context, what string, do func(context.Context, *client.Client, string) error) {
	if db.missing != nil {
		return
	}
	within := db.settlesWithin()
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	var hands sync.WaitGroup
	for _, role := range workload.StaticRoles {
		hands.Go(func() {
			err := do(ctx, db.run.operatorClients[0], role)
			for err != nil && ctx.Err() == nil {
				pause(ctx, 100*time.Millisecond)
				again := do(ctx, db.run.operatorClients[0], role)
				if ctx.Err() == nil {
					err = again // report the last result before the deadline
				}
			}
			if err != nil {
				db.run.report("%s the password of %s, %v after the last trouble: %v", what, role, within, err)
			}
		})
	}
	hands.Wait()
}
