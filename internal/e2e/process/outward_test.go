package process_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A restore does not roll databases back. A mount that is newer than the snapshot is kept with its rotated root password, and its
// users are dropped when their leases expire. A static role that was deleted since is paused until it is rotated.
func TestDatabasesOutliveARestore(t *testing.T) {
	t.Parallel()
	s := testpostgres.Own(t)
	c := startCluster(t, testprocess.Options{Nodes: 1})
	cl := clientOf(t, c)
	write := func(path string, fields map[string]any) {
		t.Helper()
		if _, err := cl.Paths.Write(testwait.Context(t), path, fields, client.PathOptions{}); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
	}
	read := func(path string) (user staticCredential, lease string, err error) {
		answer, err := cl.Paths.Read(testwait.Context(t), path, client.PathOptions{})
		if err == nil {
			err = answer.Decode(&user)
		}
		if err != nil {
			return user, "", err
		}
		return user, answer.LeaseID, nil
	}
	config := func(name, password string) map[string]any {
		return map[string]any{"plugin_name": "postgresql-database-plugin", "connection_url": s.URL("postgres"), "username": name,
			"password": password, "tls_ca": s.Authority, "allowed_roles": "*"}
	}
	role := map[string]any{"db_name": "it", "creation_statements": `CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'`,
		"default_ttl": "1h"}
	s.Exec(t, `CREATE ROLE worker LOGIN`)
	s.Exec(t, `CREATE ROLE boss SUPERUSER LOGIN PASSWORD 'known to somebody'`)
	write("sys/mounts/database", map[string]any{"type": "database"})
	write("database/config/it", config(testpostgres.Superuser, s.Password))
	write("database/static-roles/worker", map[string]any{"db_name": "it", "username": "worker", "rotation_period": "24h"})
	file := save(t, cl)

	write("database/rotate-role/worker", nil)
	if _, err := cl.Paths.Delete(testwait.Context(t), "database/static-roles/worker", client.PathOptions{}); err != nil {
		t.Fatal(err)
	}
	write("sys/mounts/newer", map[string]any{"type": "database"})
	write("newer/config/it", config("boss", "known to somebody"))
	write("newer/rotate-root/it", nil)
	write("newer/roles/app", role)
	before, lease, err := read("newer/creds/app")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := cl.Snapshots.Restore(testwait.Context(t), bytes.NewReader(file), nil); err != nil {
		t.Fatal(err)
	}

	if err := s.Login(testwait.Context(t), before.Username, before.Password); err != nil {
		t.Errorf("a user of the newer mount: %v", err)
	}
	after, _, err := read("newer/creds/app")
	if err == nil {
		err = s.Login(testwait.Context(t), after.Username, after.Password)
	}
	if err != nil {
		t.Errorf("the newer mount makes no users: %v", err)
	}
	if _, err := cl.Leases.Revoke(testwait.Context(t), lease, client.WriteOptions{}); err != nil {
		t.Error(err)
	}
	testwait.For(t, "the user of the newer mount is removed", func(ctx context.Context) error {
		if err := s.Login(ctx, before.Username, before.Password); !testpostgres.Refused(err) {
			return fmt.Errorf("it logs in: %v", err)
		}
		return nil
	})
	testwait.Until(t, "the static role is paused", func() bool {
		_, _, err := read("database/static-creds/worker")
		return strings.Contains(fmt.Sprint(err), "it is paused")
	})
	write("database/rotate-role/worker", nil)
	testwait.For(t, "the static role has a valid password", func(ctx context.Context) error {
		worker, _, err := read("database/static-creds/worker")
		if err != nil {
			return err
		}
		return s.Login(ctx, worker.Username, worker.Password)
	})
}
