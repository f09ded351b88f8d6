package real

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/jepsen/history"
	"github.com/conclave-secrets/conclave/jepsen/workload"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// The database has its own host and port, which network faults do not affect.
const databasePort = 5432

// database is the PostgreSQL server whose users and passwords the cluster manages during a run. It configures the engine, and
// checks at the end that the cluster and the server agree.
type database struct {
	run     *run
	server  *testpostgres.Server // used by one goroutine at a time, except for logins
	missing error                // why there is no server, or nil
}

var databaseFaults = []fault{
	{"database killed", outside, 3, (*injection).killDatabase},
	{"database hung", outside, 3, (*injection).hangDatabase},
}

// workOutside injects database faults, with pauses, until ctx is done. They do not affect the cluster's nodes.
func (n *nemesis) workOutside(ctx context.Context) {
	rng := newRand(n.run.options.Seed, 2)
	for serial := uint64(0); n.outside != nil; serial++ {
		pause(ctx, 3*time.Second+time.Duration(rng.Int64N(int64(12*time.Second))))
		if ctx.Err() != nil {
			return
		}
		n.newInjection(ctx, n.outside[rng.IntN(len(n.outside))], 1_000_000+serial).inject()
	}
}

// ofDatabase reports whether a fault affects only the database.
func ofDatabase(f history.Fault) bool {
	return slices.ContainsFunc(databaseFaults, func(known fault) bool { return known.name == f.Name })
}

// killDatabase kills the database with SIGKILL and restarts it.
func (b *injection) killDatabase() error {
	if err := b.run.database.server.Kill(); err != nil {
		return err
	}
	b.prove("databases killed", 1)
	b.hold()
	return b.run.database.server.Restart()
}

// hangDatabase makes the database accept connections without responding, sometimes beyond the nodes' timeout.
func (b *injection) hangDatabase() error {
	if err := b.run.database.server.Hang(); err != nil {
		return err
	}
	b.prove("databases stopped", 1)
	if b.rng.IntN(4) == 0 {
		b.holdFor(11*time.Second, 14*time.Second)
	} else {
		b.hold()
	}
	return b.run.database.server.Continue()
}

// start starts a database in the fabric. If PostgreSQL is not installed, clients request no credentials.
func (db *database) start() (err error) {
	if db.run.options.promotes() {
		db.missing = errPromotions
		return nil
	}
	host := db.run.fabric.Hosts[db.run.databaseHost()]
	db.server, err = testpostgres.In(testserver.Network{Host: host.Address.String(), Spawn: host.Start,
		Dial: db.run.fabric.Hosts[db.run.operatorHost()].DialContext}, databasePort)
	if testserver.Missing(err) {
		db.missing, err = err, nil
	}
	return err
}

// The creation statement and name prefix of dynamic users.
const (
	createUser = `CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'`
	usersMark  = "jepsen-"
)

func roleOf(ttl time.Duration) string { return "database/creds/" + ttl.String() }

// configure configures the database engine.
func (db *database) configure(ctx context.Context) error {
	if db.missing != nil {
		db.run.note("nobody asks for credentials: %v", db.missing)
		return nil
	}
	cl, err := db.run.cluster.Client()
	if err != nil {
		return err
	}
	write := func(path string, body map[string]any) {
		if err == nil {
			_, err = cl.Paths.Write(ctx, path, body, client.PathOptions{})
		}
	}
	write("sys/mounts/database", map[string]any{"type": "database"})
	write("database/config/it", map[string]any{"plugin_name": "postgresql-database-plugin", "connection_url": db.server.URL("postgres"),
		"username": testpostgres.Superuser, "password": db.server.Password, "allowed_roles": "*", "username_template": usersMark + "{{random 20}}"})
	for _, ttl := range workload.CredentialTTLs {
		write("database/roles/"+ttl.String(), map[string]any{"db_name": "it", "default_ttl": ttl.String(), "max_ttl": "24h", "creation_statements": createUser})
	}
	if err == nil {
		err = db.createStaticRoles(ctx, cl)
	}
	return errors.Join(err, cl.Close())
}

// serveCredential sends a credential request to a node, or logs in to the database.
func (w *worker) serveCredential(ctx context.Context, o *history.Op, node int, a *workload.Answer) error {
	switch o.Kind {
	case history.LogIn:
		name, password := w.run.world.Credential(o.Key)
		return w.run.database.logIn(ctx, name, password)
	case history.UsePassword:
		name, password := w.run.world.Credential(o.Value)
		return w.run.database.logIn(ctx, name, password)
	case history.ReadPassword:
		p, err := readPassword(ctx, w.nodes[node], o.Value)
		if err != nil {
			return w.run.failure(o, err)
		}
		a.Read = p.which
		w.run.world.KeepPassword(p.which, p.Username, redact.New([]byte(p.Password)))
		return nil
	case history.IssueCredential:
		return w.run.failure(o, w.issue(ctx, o, w.nodes[node], a))
	case history.RenewCredential:
		l, err := w.nodes[node].Leases.Renew(ctx, o.Key, 0, client.WriteOptions{NoIdempotencyKey: true})
		a.Expires = l.ExpiresAt.UTC()
		return w.run.failure(o, err)
	}
	_, err := w.nodes[node].Leases.Revoke(ctx, o.Key, client.WriteOptions{NoIdempotencyKey: true})
	return w.run.failure(o, err)
}

// issue requests a credential and then looks up its lease, because the first response lacks the expiry in cluster time. If the
// lookup gets no response, the lease may already have expired.
func (w *worker) issue(ctx context.Context, o *history.Op, c *client.Client, a *workload.Answer) error {
	made, err := c.Paths.Read(ctx, roleOf(o.TTL), client.PathOptions{})
	if err != nil {
		return err
	}
	var user struct{ Username, Password string }
	if err := made.Decode(&user); err != nil {
		return err
	}
	a.ID, a.Read = made.LeaseID, user.Username
	w.run.world.KeepCredential(made.LeaseID, user.Username, redact.New([]byte(user.Password)))
	if l, err := c.Leases.Lookup(ctx, made.LeaseID, client.Linearizable()); err == nil {
		a.Expires = l.ExpiresAt.UTC()
	}
	return nil
}

// logIn tries to log in as a user. An unavailable database gives no result.
func (db *database) logIn(ctx context.Context, name string, password redact.Bytes) error {
	err := db.server.Login(ctx, name, string(password.Expose()))
	switch {
	case err == nil:
		return nil
	case testpostgres.Refused(err):
		return &workload.Failure{Reason: conclavev1.Reason_REASON_DENIED, Cause: err}
	}
	return &workload.Failure{Cause: err}
}

// undoneWithin is how long after the last fault users of ended leases may remain: an interrupted creation has a deadline of 25 s,
// and the backoff between removal attempts grows to 30 s.
const undoneWithin = time.Minute

// settlesWithin is undoneWithin in real time, because cluster time may pause or run slower.
func (db *database) settlesWithin() time.Duration {
	return undoneWithin + min(db.run.clocks.ahead(), 2*time.Minute)
}

// checkUsers waits until the database has as many of our users as there are live leases,
// and then tries every credential.
func (db *database) checkUsers(ctx context.Context) {
	if db.missing != nil {
		return
	}
	within := db.settlesWithin()
	settling, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	began := time.Now()
	live, err := db.usersAndLeases(settling)
	for err != nil {
		pause(settling, 100*time.Millisecond)
		now, again := db.usersAndLeases(settling)
		if settling.Err() != nil {
			break // report the last result before the deadline
		}
		live, err = now, again
	}
	if err != nil {
		db.run.report("%v after the last trouble: %v", within, err)
		return
	}
	db.run.note("users and leases were the same %v after the end: %d", time.Since(began).Round(time.Millisecond), len(live))
	w := db.run.newWorker(db.run.options.Clients + db.run.options.Nodes + pacers)
	defer w.close()
	w.timeout = 30 * time.Second
	w.LogInAfterwards(func(lease string) bool { return !slices.Contains(live, lease) })
}

// usersAndLeases returns the live leases if they match the database's users one to one.
func (db *database) usersAndLeases(ctx context.Context) (live []string, err error) {
	leader := db.run.awaitLeader(ctx)
	if leader < 0 {
		return nil, errors.New("there is no leader")
	}
	var page client.LeasePage
	for more := true; more; more = page.More {
		if page, err = db.run.operatorClients[leader].Leases.Walk(ctx, "database", client.LeaseWalk{Cursor: page.Cursor}); err != nil {
			return nil, err
		}
		for _, l := range page.Leases {
			if l.State != "active" {
				return nil, fmt.Errorf("the lease %s is still %s", l.ID, l.State)
			}
			live = append(live, l.ID)
		}
	}
	users, err := db.server.Names(ctx, usersMark+"%")
	if err == nil && len(users) != len(live) {
		err = fmt.Errorf("the database has %d users, and %d leases are live", len(users), len(live))
	}
	return live, err
}
