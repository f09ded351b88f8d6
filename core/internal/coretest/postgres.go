package coretest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/engine/database/postgresql"
	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Postgres is a Harness with a database engine at db/, connected to a real PostgreSQL server as a user of its own.
type Postgres struct {
	*Harness
	Server   *testpostgres.Server
	RootUser string // the user that the config logs in as
	RoleName string // users created by roles of this name belong to this test
}

const RootPassword = "first0Root1password"

var postgresUsers atomic.Int64

func NewPostgres(t *testing.T) *Postgres {
	t.Helper()
	s := testpostgres.Get(t)
	backend := database.New(postgresql.Plugin{})
	backend.Timeout = 5 * time.Second
	t.Cleanup(backend.Close)
	n := postgresUsers.Add(1)
	b := &Postgres{NewWith(t, map[string]engine.Backend{"database": backend}), s, fmt.Sprintf("root%d", n), fmt.Sprintf("mark%d", n)}
	s.Exec(t, fmt.Sprintf("CREATE ROLE %s LOGIN CREATEROLE PASSWORD '%s'", b.RootUser, RootPassword))
	b.State().Advance(time.Since(b.Now())) // users expire by the server's clock
	b.Must(b.Root, engine.VerbWrite, "sys/mounts/db", `{"type": "database"}`)
	b.Must(b.Root, engine.VerbWrite, "db/config/pg", b.ConfigBody(nil))
	b.Must(b.Root, engine.VerbWrite, "db/roles/"+b.RoleName, b.RoleBody(nil))
	return b
}

// ConfigBody returns a valid connection config, with changes applied.
func (b *Postgres) ConfigBody(changes map[string]any) string {
	return b.Body(map[string]any{"plugin_name": "postgresql-database-plugin", "connection_url": b.Server.URL("postgres"), "username": b.RootUser,
		"password": RootPassword, "allowed_roles": "*"}, changes)
}

const CreateUserSQL = `CREATE ROLE "{{name}}" WITH LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}';`

// RoleBody returns a valid role, with changes applied.
func (b *Postgres) RoleBody(changes map[string]any) string {
	return b.Body(map[string]any{"db_name": "pg", "default_ttl": "1h", "max_ttl": "24h", "creation_statements": CreateUserSQL}, changes)
}

func (b *Postgres) Body(fields, changes map[string]any) string {
	b.T.Helper()
	maps.Copy(fields, changes)
	text, err := json.Marshal(fields)
	if err != nil {
		b.T.Fatal(err)
	}
	return string(text)
}

// DBUser is a generated database user.
type DBUser struct{ Name, Password, Lease string }

func DBUserOf(t *testing.T, reply *core.Reply) (c DBUser) {
	t.Helper()
	text, err := json.Marshal(reply.Data)
	if err != nil {
		t.Fatal(err)
	}
	var data struct{ Username, Password string }
	if err := json.Unmarshal(text, &data); err != nil {
		t.Fatal(err)
	}
	return DBUser{data.Username, data.Password, reply.LeaseID}
}

func (b *Postgres) WantLogin(c DBUser, want bool) {
	b.T.Helper()
	testwait.For(b.T, "the login", func(context.Context) error { // revoking a user takes a while
		err := b.Server.Login(b.T.Context(), c.Name, c.Password)
		if err == nil && !want {
			return errors.New("it still succeeds")
		}
		if want {
			return err
		}
		return nil
	})
}

// WantError fails the test unless the request fails with the given reason and words, and without a secret value.
func (b *Postgres) WantError(reason conclavev1.Reason, words string, verb engine.Verb, path, body string) {
	b.T.Helper()
	reply, err := b.Send(b.Root, verb, path, body)
	if err == nil {
		b.T.Errorf("%v %s: answered %+v", verb, path, reply.Data)
		return
	}
	WantReason(b.T, err, reason)
	if !strings.Contains(err.Error(), words) || strings.Contains(err.Error(), RootPassword) {
		b.T.Errorf("%v %s: %v, want %q", verb, path, err, words)
	}
}

// StaticCreds is the response for a static role.
type StaticCreds struct {
	Username, Password string
	TTL                int64
	Previous           *struct{ Username, Password string }
}

func (s StaticCreds) User() DBUser { return DBUser{s.Username, s.Password, ""} }

// NewStaticRole returns a Postgres with a static role that alternates between two users.
func NewStaticRole(t *testing.T, changes map[string]any) *Postgres {
	t.Helper()
	b := NewPostgres(t)
	for _, letter := range "ab" {
		b.Server.Exec(t,
			fmt.Sprintf("CREATE ROLE %s_%c LOGIN PASSWORD 'known'; GRANT %s_%c TO %s WITH ADMIN OPTION", b.RoleName, letter, b.RoleName, letter, b.RootUser))
	}
	b.Must(b.Root, engine.VerbWrite, "db/static-roles/app",
		b.Body(map[string]any{"db_name": "pg", "username": b.RoleName + "_a", "second_username": b.RoleName + "_b",
			"rotation_period": "24h", "grace_period": "1h"}, changes))
	return b
}

func (b *Postgres) ReadStatic() (s StaticCreds) {
	b.T.Helper()
	raw, err := json.Marshal(b.Must(b.Root, engine.VerbRead, "db/static-creds/app", "").Data)
	if err == nil {
		err = json.Unmarshal(raw, &s)
	}
	if err != nil {
		b.T.Fatal(err)
	}
	return s
}

// AwaitStep waits until the rotation is at the given step, after the given number of rotations.
func (b *Postgres) AwaitStep(step string, rotations int) (status string) {
	b.T.Helper()
	return testwait.Contains(b.T, "the rotation", fmt.Sprintf(`"step":%q,"rotations":%d,`, step, rotations), func() string {
		raw, err := json.Marshal(b.Must(b.Root, engine.VerbRead, "db/rotation/app", "").Data)
		if err != nil {
			b.T.Fatal(err)
		}
		return string(raw)
	})
}
