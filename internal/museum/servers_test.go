package museum_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/internal/museum"
	"github.com/conclave-secrets/conclave/internal/testenv"
	"github.com/conclave-secrets/conclave/internal/testldap"
	"github.com/conclave-secrets/conclave/internal/testpostgres"
	"github.com/conclave-secrets/conclave/internal/testserver"
)

// withSnapshots runs a test on the restored snapshot of each fixture that names the fixed addresses of package museum.
func withSnapshots(t *testing.T, test func(*testing.T, *museum.Session)) {
	recent := slices.DeleteFunc(allFixtures(t), func(fixture string) bool { return readContents(t, fixture).Steps == nil })
	eachFixture(t, recent, func(t *testing.T, binary, fixture string) {
		c := restore(t, binary, fixture)
		c.with(c.Nodes[0], func(s *museum.Session) { test(t, s) })
	})
}

// The stored connection, roles and leases create, rotate and revoke PostgreSQL users.
func TestFixturesWithPostgreSQL(t *testing.T) {
	testenv.Extended(t)
	withSnapshots(t, func(t *testing.T, s *museum.Session) {
		server, err := testpostgres.In(testserver.Loopback(), museum.DatabasePort)
		testserver.Need(t, err)
		t.Cleanup(func() { must(t, server.Stop()) })
		dynamic, first, second := s.Values["dynamic user"], s.Values["first static user"], s.Values["second static user"]
		admin := server.Session(t, testpostgres.Superuser, server.Password)
		_, err = admin.Exec(t.Context(), fmt.Sprintf(`CREATE USER %q; CREATE USER %q; CREATE USER %q; ALTER USER %s PASSWORD '%s'`,
			dynamic, first, second, testpostgres.Superuser, s.Values["database password"]))
		must(t, err)
		adopt(s)

		s.Write("root", "database/rotate-role/owner", museum.Object{"now": true})
		for _, path := range []string{"database/creds/reporting", "database/static-creds/owner"} {
			user := s.Read("root", path)
			s.Fail(server.Login(t.Context(), s.Field(user, "username"), s.Field(user, "password")))
		}
		s.Write("root", "sys/leases/revoke-prefix/database/creds", museum.Object{})
		s.Write("root", "sys/leases/revoke-prefix/crew/creds", museum.Object{}) // its config was deleted
		s.Await(func() error {
			var left int
			s.Fail(admin.QueryRow(t.Context(), "SELECT count(*) FROM pg_roles WHERE rolname IN ($1, $2, $3)", dynamic, first, second).Scan(&left))
			if left > 0 {
				return fmt.Errorf("%d revoked users still exist", left)
			}
			return nil
		})
	})
}

// The stored bind password and group mapping log a user in with OpenLDAP.
func TestFixturesWithLDAP(t *testing.T) {
	testenv.Extended(t)
	forward(t, museum.LDAPAddress, testldap.Start(t).Address())
	withSnapshots(t, func(_ *testing.T, s *museum.Session) {
		s.KeepToken("alice", s.Write("", "auth/directory/login/alice", museum.Object{"password": testldap.Password}))
		readAppSecret(s, "alice")
	})
}

// forward relays TCP connections until the test ends.
func forward(t *testing.T, from, to string) {
	listener, err := net.Listen("tcp", from)
	must(t, err)
	t.Cleanup(func() { must(t, listener.Close()) })
	relay := func(w, r net.Conn) {
		_, _ = io.Copy(w, r) // it ends when either side closes
		_ = w.Close()
	}
	go func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			far, err := net.Dial("tcp", to)
			if err != nil {
				t.Error(errors.Join(err, near.Close()))
				return
			}
			go relay(near, far)
			go relay(far, near)
		}
	}()
}
