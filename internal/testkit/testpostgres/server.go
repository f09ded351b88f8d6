// Package testpostgres runs a PostgreSQL server for tests, with TLS and a log of every statement. Start at Main and Get; package
// testserver runs the process.
package testpostgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
)

// Superuser is the name of the server's first user.
const Superuser = "admin"

// Server is a running server. Its Password is that of Superuser.
type Server struct{ *testserver.Server }

var shared = testserver.Share(Start)

// Main runs a package's tests and then stops their server. Call it from TestMain.
func Main(m *testing.M) int { return testserver.Main(m, Stop) }

// Stop stops the process's shared server, if there is one.
func Stop() error { return shared.Stop() }

// Get returns the process's shared server. Tests must not interfere with each other.
func Get(t testing.TB) *Server {
	t.Helper()
	return shared.Get(t)
}

// Own returns a server for this test alone, into which it may inject faults.
func Own(t testing.TB) *Server {
	t.Helper()
	return shared.Own(t)
}

// Stop stops the server.
func (s *Server) Stop() error { return s.Server.Stop(syscall.SIGINT) }

// settings disables syncing to disk. Committed data is in the page cache and survives kill -9.
const settings = `
unix_socket_directories = ''
fsync = off
full_page_writes = off
shared_buffers = 16MB
log_statement = all
log_min_duration_statement = 0
log_connections = on
ssl = on
ssl_cert_file = '../server.crt'
ssl_key_file = '../server.key'
`

// admitted is the pg_hba.conf that admits the server's own network.
const admitted = "host all all samenet scram-sha-256\n"

// Start starts a server, which the caller stops.
func Start() (*Server, error) { return In(testserver.Loopback(), 0) }

// In starts a server in a network, on the given port or a free one if that is 0. The caller must Stop it.
func In(n testserver.Network, port int) (*Server, error) {
	const programs = "/usr/lib/postgresql/*/bin/"
	initdb, err := testserver.Program("initdb", programs+"initdb")
	if err != nil {
		return nil, err
	}
	postgres, err := testserver.Program("postgres", programs+"postgres")
	if err != nil {
		return nil, err
	}
	made, err := testserver.New("PostgreSQL", "postgres")
	if err != nil {
		return nil, err
	}
	made.Network, made.Port = n, cmp.Or(port, made.Port)
	s := &Server{made}
	if err := s.run(initdb, postgres); err != nil {
		return nil, errors.Join(err, s.Stop())
	}
	return s, nil
}

func (s *Server) run(initdb, postgres string) error {
	if err := s.Write("password", []byte(s.Password)); err != nil {
		return err
	}
	if err := s.Run(initdb, "-D", "data", "-U", Superuser, "--auth=scram-sha-256", "--pwfile=password", "-E", "UTF8", "--no-locale", "--no-sync"); err != nil {
		return err
	}
	if err := errors.Join(s.Write("data/postgresql.auto.conf", []byte(settings)), s.Write("data/pg_hba.conf", []byte(admitted))); err != nil {
		return err
	}
	return s.Start(func(ctx context.Context) error { return s.Login(ctx, Superuser, s.Password) }, postgres, "-D", "data",
		"-h", s.Network.Host, "-p", strconv.Itoa(s.Port))
}

// URL returns the database engine's connection_url for a database.
func (s *Server) URL(database string) string {
	return fmt.Sprintf("postgresql://{{username}}:{{password}}@%s/%s?sslmode=require", s.Address(), database)
}

// connect logs in to the database "postgres".
func (s *Server) connect(ctx context.Context, name, password string) (*pgx.Conn, error) {
	return s.Connect(ctx, name, password, "")
}

// Connect opens a session that the server lists under an application's name.
func (s *Server) Connect(ctx context.Context, name, password, application string) (*pgx.Conn, error) {
	c, err := pgx.ParseConfig(strings.NewReplacer("{{username}}", name, "{{password}}", password).Replace(s.URL("postgres")))
	if err != nil {
		return nil, err
	}
	c.DialFunc, c.RuntimeParams["application_name"] = s.Network.Dial, application
	return pgx.ConnectConfig(ctx, c)
}

// Login tries to log in as a user.
func (s *Server) Login(ctx context.Context, name, password string) error {
	c, err := s.connect(ctx, name, password)
	if err != nil {
		return err
	}
	return c.Close(ctx)
}

// Refused reports whether an error from Login means wrong credentials, rather than an unreachable server.
func Refused(err error) bool {
	var told *pgconn.PgError
	// 28P01: wrong password or unknown user. 28000: the user was dropped during the login.
	return errors.As(err, &told) && (told.Code == "28P01" || told.Code == "28000")
}

// Session opens a user's session, which is closed with the test.
func (s *Server) Session(t testing.TB, name, password string) *pgx.Conn {
	t.Helper()
	c, err := s.connect(t.Context(), name, password)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(context.Background()) }) // the server may have closed it
	return c
}

// Exec runs statements as the superuser.
func (s *Server) Exec(t testing.TB, statements ...string) {
	t.Helper()
	c := s.Session(t, Superuser, s.Password)
	for _, statement := range statements {
		if _, err := c.Exec(t.Context(), statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
}

// Names returns the sorted user names that match a LIKE pattern.
func (s *Server) Names(ctx context.Context, like string) (names []string, err error) {
	c, err := s.connect(ctx, Superuser, s.Password)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Close(ctx)) }()
	rows, err := c.Query(ctx, "SELECT rolname FROM pg_roles WHERE rolname LIKE $1 ORDER BY 1", like)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowTo[string])
}

// Users is like Names, but fails the test on an error.
func (s *Server) Users(t testing.TB, like string) []string {
	t.Helper()
	names, err := s.Names(t.Context(), like)
	if err != nil {
		t.Fatal(err)
	}
	return names
}
