package mysql

import (
	"database/sql/driver"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/engine/database/dbtest"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testmariadb"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
)

func TestMain(m *testing.M) { os.Exit(testmariadb.Main(m)) }

// creation is what Vault's documentation has.
const creation = `CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'; GRANT SELECT ON *.* TO '{{name}}'@'%';`

func superuser(s *testmariadb.Server) database.Settings {
	return database.Settings{URL: s.URL(), Username: testmariadb.Superuser, Password: redact.New([]byte(s.Password))}
}

// maker may do no more than the plug-in needs, and let users read.
func maker(t *testing.T, s *testmariadb.Server, endSessions string) database.Settings {
	t.Helper()
	s.Exec(t, "CREATE USER maker IDENTIFIED BY 'maker-password'",
		"GRANT CREATE USER, PROCESS, SELECT ON *.* TO maker WITH GRANT OPTION", "GRANT "+endSessions+" ON *.* TO maker")
	made := superuser(s)
	made.Username, made.Password = "maker", redact.New([]byte("maker-password"))
	return made
}

// each runs a test on a server of either kind.
func each(t *testing.T, f func(*testing.T, *testmariadb.Server)) {
	t.Run("MariaDB", func(t *testing.T) { f(t, testmariadb.Get(t)) })
	t.Run("MySQL", func(t *testing.T) { f(t, testmariadb.MySQL(t)) })
}

// The plug-in keeps its contract, on real servers, as their superuser and as someone who
// may do no more than make users.
func TestPlugin(t *testing.T) {
	t.Run("MariaDB", func(t *testing.T) {
		s := testmariadb.Get(t)
		test(t, s, false, map[string]database.Settings{"superuser": superuser(s), "maker": maker(t, s, "CONNECTION ADMIN")})
	})
	t.Run("MySQL", func(t *testing.T) {
		s := testmariadb.MySQL(t)
		test(t, s, true, map[string]database.Settings{"superuser": superuser(s), "maker": maker(t, s, "CONNECTION_ADMIN")})
	})
}

func test(t *testing.T, s *testmariadb.Server, quoted bool, as map[string]database.Settings) {
	var roots atomic.Int64
	for name, settings := range as {
		t.Run(name, func(t *testing.T) {
			dbtest.Test(t, dbtest.Target{
				Plugin: Plugin{}, Settings: settings,
				At: func(address string) database.Settings {
					at := settings
					at.URL = "{{username}}:{{password}}@tcp(" + address + ")/"
					return at
				},
				Session: func(t testing.TB, name, password string) func() error {
					session := s.Session(t, name, password)
					return func() error {
						_ = session.Raw(func(any) error { return driver.ErrBadConn }) // so that the pool closes it
						return nil
					}
				},
				Creation: []string{creation},
				Broken:   []string{creation + `GRANT nobody_has_this_role TO '{{name}}'@'%'`},
				Endless:  true,
				Quoted:   quoted,
				NewRoot: func(t testing.TB) database.Settings {
					root := settings
					root.Username, root.Password = fmt.Sprintf("root%d", roots.Add(1)), redact.New([]byte("Root0password"))
					s.Exec(t, fmt.Sprintf("CREATE USER %s IDENTIFIED BY 'Root0password'", root.Username), "GRANT CREATE USER ON *.* TO "+root.Username)
					return root
				},
				Login:  s.Login,
				Logged: s.Logged,
			})
		})
	}
}

func connect(t *testing.T, s database.Settings) database.Connection {
	t.Helper()
	c, err := Plugin{}.Open(s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func account(name string, statements ...string) database.Account {
	return database.Account{Name: name, Password: redact.New([]byte("Account0password")), Until: time.Now().Add(time.Hour), Statements: statements}
}

// Settings that cannot work, or that would give the server files of a node, are rejected
// without repeating what they say.
func TestCheck(t *testing.T) {
	for _, url := range []string{"", "nonsense", "mysql://{{username}}:{{password}}@h/", "u:Inline0password@tcp(h:1)/",
		"{{username}}:{{password}}@tcp(h:1)/?tls=Nonsense0",
		"{{username}}:{{password}}@tcp(h:1)/?allowAllFiles=true", "{{username}}:{{password}}@tcp(h:1)/?allowCleartextPasswords=true"} {
		_, err := Plugin{}.Check(database.Settings{URL: url, Username: "u"})
		if err == nil || strings.Contains(err.Error(), "Inline0") || strings.Contains(err.Error(), "Nonsense0") {
			t.Errorf("%q: got %v", url, err)
		}
	}
	good := database.Settings{URL: "{{username}}:{{password}}@tcp(h:3306)/", Username: `any@: user`, Password: redact.New([]byte(`p@:/ %'"`))}
	cfg, err := parse(good)
	if err != nil || len(cfg) != 1 || cfg[0].User != good.Username || cfg[0].Passwd != `p@:/ %'"` || cfg[0].Addr != "h:3306" {
		t.Errorf("got %+v %v", cfg, err)
	}
	good.Username = ""
	if _, err := parse(good); err == nil {
		t.Error("no user name, and no error")
	}
}

// Several hosts are asked one after the other, each by its own name.
func TestHosts(t *testing.T) {
	for addresses, want := range map[string]string{"a:1,b:2": "a:1 b:2", "a,b": "a:3306 b:3306", "a, b:2": "a:3306 b:2",
		"[::1]:1,[::2]": "[::1]:1 [::2]:3306"} {
		all, err := parse(database.Settings{URL: "{{username}}:{{password}}@tcp(" + addresses + ")/?tls=true", Username: "u"})
		var got []string
		for _, one := range all {
			got = append(got, one.Addr)
			if host, _, _ := net.SplitHostPort(one.Addr); one.TLS.ServerName != host {
				t.Errorf("%s has the name %s", one.Addr, one.TLS.ServerName)
			}
		}
		if err != nil || strings.Join(got, " ") != want {
			t.Errorf("%s: got %q %v", addresses, got, err)
		}
	}
	s := testmariadb.Get(t)
	settings := superuser(s)
	settings.Authority = s.Authority
	settings.URL = fmt.Sprintf("{{username}}:{{password}}@tcp(%s,127.0.0.1:%d)/", testport.One(t), s.Port)
	if err := connect(t, settings).Verify(t.Context()); err != nil {
		t.Error(err)
	}
	settings.Password = redact.New([]byte("Wrong0password"))
	if err := connect(t, settings).Verify(t.Context()); !errors.Is(err, database.ErrLogin) {
		t.Errorf("got %v, want an ErrLogin", err)
	}
}

// A hash takes the place of a password only where MariaDB takes one; the hash is the
// server's own PASSWORD('password').
func TestFill(t *testing.T) {
	p := placeholders{name: "n", password: redact.New([]byte("password"))}
	const hashed = "'*2470C0C06DEE42FD1618BB99005ADCA2EC9D1E19'"
	for text, want := range map[string]string{
		`CREATE USER '{{name}}' IDENTIFIED BY '{{password}}'`:          `CREATE USER 'n' IDENTIFIED BY PASSWORD ` + hashed,
		"alter user {{username}} identified\n by \"{{password}}\"":     `alter user n IDENTIFIED BY PASSWORD ` + hashed,
		`X IDENTIFIED VIA ed25519 USING PASSWORD('{{password}}')`:      `X IDENTIFIED VIA ed25519 USING PASSWORD('password')`,
		`SET PASSWORD = PASSWORD('{{password}}'); GRANT X TO {{name}}`: `SET PASSWORD = PASSWORD('password'); GRANT X TO n`,
	} {
		if got, err := p.fill(text, true); err != nil || got != want {
			t.Errorf("%s:\ngot  %s %v\nwant %s", text, got, err, want)
		}
	}
	p.password = redact.New([]byte("a'b"))
	if got, err := p.fill(`'{{password}}'`, true); err == nil {
		t.Errorf("got %s, want an error", got)
	}
}

// A typo in the statements of a rotation does not become the password.
func TestRotationTypo(t *testing.T) {
	err := Plugin{}.Rotate(t.Context(), database.Settings{}, redact.New([]byte("x")), []string{"SET PASSWORD '{{pasword}}'"})
	if err == nil || !strings.Contains(err.Error(), "placeholder") {
		t.Errorf("got %v", err)
	}
}

// With a CA, a server with another certificate or without TLS is rejected.
func TestCertificate(t *testing.T) {
	each(t, func(t *testing.T, s *testmariadb.Server) {
		serverName := ""
		verify := func(authority, parameters string) error {
			settings := superuser(s)
			settings.ServerName = serverName
			settings.Authority, settings.URL = authority, settings.URL+parameters
			c, err := Plugin{}.Open(settings)
			if err != nil {
				return err
			}
			defer c.Close()
			return c.Verify(t.Context())
		}
		if err := verify(s.Authority, ""); err != nil {
			t.Errorf("the right authority: %v", err)
		}
		other, err := testserver.New("nothing")
		if err != nil {
			t.Fatal(err)
		}
		defer other.Stop(nil)
		if err := verify(other.Authority, ""); err == nil || !strings.Contains(err.Error(), "certificate") {
			t.Errorf("another authority: %v", err)
		}
		if err := verify(s.Authority, "?tls=false"); err == nil || !strings.Contains(err.Error(), "TLS") {
			t.Errorf("without TLS: %v", err)
		}
		if err := verify("no PEM", ""); err == nil || !strings.Contains(err.Error(), "PEM") {
			t.Errorf("no PEM: %v", err)
		}
		serverName = "localhost"
		if verify(s.Authority, "") != nil {
			t.Error("a name that the certificate has is refused")
		}
		serverName = "other.example"
		if verify(s.Authority, "") == nil {
			t.Error("a name that the certificate has not is taken")
		}
	})
}

// A dropped user has no sessions left, from any host.
func TestDropEndsSessions(t *testing.T) {
	each(t, func(t *testing.T, s *testmariadb.Server) {
		c := connect(t, superuser(s))
		if err := c.Create(t.Context(), account("guest", creation, `CREATE USER '{{name}}'@'10.%' IDENTIFIED BY '{{password}}'`)); err != nil {
			t.Fatal(err)
		}
		session := s.Session(t, "guest", "Account0password")
		if err := c.Drop(t.Context(), "guest", nil); err != nil {
			t.Fatal(err)
		}
		if _, err := session.ExecContext(t.Context(), "SELECT 1"); err == nil {
			t.Error("the session goes on")
		}
		if err := c.Names(t.Context(), "guest", func(string) error { return errors.New("the user is there from another host") }); err != nil {
			t.Error(err)
		}
	})
}

// Where only a stored procedure can kill other sessions, as at Amazon and Azure, it is used. Without one, the revocation reports
// why it is incomplete.
func TestDropByProcedure(t *testing.T) {
	each(t, func(t *testing.T, s *testmariadb.Server) {
		for _, procedure := range []string{"mysql.rds_kill", "mysql.az_kill"} {
			t.Run(procedure, func(t *testing.T) { dropByProcedure(t, s, procedure) })
		}
	})
}

func dropByProcedure(t *testing.T, s *testmariadb.Server, procedure string) {
	s.Exec(t, "CREATE USER bound IDENTIFIED BY 'bound-password'", "GRANT CREATE USER, PROCESS, SELECT ON *.* TO bound WITH GRANT OPTION")
	settings := superuser(s)
	settings.Username, settings.Password = "bound", redact.New([]byte("bound-password"))
	c := connect(t, settings)
	if err := c.Create(t.Context(), account("guest", creation)); err != nil {
		t.Fatal(err)
	}
	session := s.Session(t, "guest", "Account0password")
	if err := c.Drop(t.Context(), "guest", nil); err == nil || !strings.Contains(err.Error(), "ending the sessions of a user failed") {
		t.Errorf("got %v, and the session goes on", err)
	}
	s.Exec(t, "CREATE PROCEDURE "+procedure+"(IN id BIGINT) KILL id", "GRANT EXECUTE ON PROCEDURE "+procedure+" TO bound")
	if err := c.Drop(t.Context(), "guest", nil); err != nil {
		t.Error(err)
	}
	if _, err := session.ExecContext(t.Context(), "SELECT 1"); err == nil {
		t.Error("the session goes on")
	}
	s.Exec(t, "DROP PROCEDURE "+procedure, "DROP USER bound")
}

// Connections that the server closed while nobody used them are no failure.
func TestClosedConnections(t *testing.T) {
	each(t, func(t *testing.T, s *testmariadb.Server) {
		s.Exec(t, "CREATE USER idler IDENTIFIED BY 'idler-password'")
		settings := superuser(s)
		settings.Username, settings.Password = "idler", redact.New([]byte("idler-password"))
		c := connect(t, settings)
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() {
				if err := c.Verify(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		super, err := Plugin{}.Open(superuser(s))
		if err != nil {
			t.Fatal(err)
		}
		defer super.Close()
		if err := super.(*connection).with(t.Context(), func(one *session) error { return one.drop(t.Context(), "idler", nil) }); err != nil {
			t.Fatal(err)
		}
		if err := c.Verify(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestOwnRevocationThatLeavesTheUser(t *testing.T) {
	each(t, func(t *testing.T, s *testmariadb.Server) {
		c, a := connect(t, superuser(s)), account("stays", creation)
		if err := c.Create(t.Context(), a); err != nil {
			t.Fatal(err)
		}
		as := superuser(s)
		as.Username, as.Password = a.Name, a.Password
		if err := connect(t, as).Verify(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := c.Drop(t.Context(), a.Name, []string{`REVOKE ALL PRIVILEGES, GRANT OPTION FROM '{{name}}'@'%'`}); err != nil {
			t.Fatal(err)
		}
		if connect(t, as).Verify(t.Context()) == nil {
			t.Error("the user can log in after the revocation")
		}
		if err := c.Drop(t.Context(), a.Name, nil); err != nil {
			t.Error(err)
		}
	})
}

// Custom statements succeed for a user that is already gone. Other errors are reported.
func TestOwnRevocationOfNobody(t *testing.T) {
	each(t, func(t *testing.T, s *testmariadb.Server) {
		c := connect(t, superuser(s))
		for _, statement := range []string{`DROP USER '{{name}}'@'%'`, `REVOKE ALL PRIVILEGES, GRANT OPTION FROM '{{name}}'@'%'; DROP USER '{{name}}'@'%'`} {
			if err := c.Drop(t.Context(), "nobody-there", []string{statement}); err != nil {
				t.Errorf("%s: %v", statement, err)
			}
		}
		if err := c.Drop(t.Context(), "nobody-there", []string{`DROP TABLE mysql.no_such_table`}); err == nil {
			t.Error("statements that failed are taken for done")
		}
	})
}

// A rotation that was overtaken while it waited for the lock does not undo the other.
func TestRotationOvertaken(t *testing.T) {
	each(t, func(t *testing.T, s *testmariadb.Server) {
		s.Exec(t, "CREATE USER overtaken IDENTIFIED BY 'Root0password'", "GRANT CREATE USER ON *.* TO overtaken")
		root := superuser(s)
		root.Username, root.Password = "overtaken", redact.New([]byte("Root0password"))
		holder := s.Session(t, "overtaken", "Root0password")
		if _, err := holder.ExecContext(t.Context(), "DO GET_LOCK("+lockName+", 0)"); err != nil {
			t.Fatal(err)
		}
		rotated := make(chan error, 1)
		go func() { rotated <- Plugin{}.Rotate(t.Context(), root, redact.New([]byte("Late0password1")), nil) }()
		watcher := s.Session(t, testmariadb.Superuser, s.Password)
		for waits := false; !waits; {
			select {
			case err := <-rotated:
				t.Fatalf("it did not wait for the lock: %v", err)
			default:
			}
			if err := watcher.QueryRowContext(t.Context(), "SELECT EXISTS (SELECT 1 FROM information_schema.processlist WHERE state = 'User lock')").
				Scan(&waits); err != nil {
				t.Fatal(err)
			}
		}
		s.Exec(t, "ALTER USER overtaken IDENTIFIED BY 'Other0password'")
		if _, err := holder.ExecContext(t.Context(), "DO RELEASE_LOCK("+lockName+")"); err != nil {
			t.Fatal(err)
		}
		if err := <-rotated; !errors.Is(err, database.ErrLogin) {
			t.Errorf("got %v, want an ErrLogin", err)
		}
		if err := s.Login(t.Context(), "overtaken", "Other0password"); err != nil {
			t.Errorf("the password was taken back: %v", err)
		}
	})
}

// The host of an account is untrusted input.
func TestHostsAreNoStatements(t *testing.T) {
	each(t, func(t *testing.T, s *testmariadb.Server) {
		s.Exec(t, `CREATE USER 'victim'@'x''; CREATE USER evil; -- ' IDENTIFIED BY 'a'`)
		c := connect(t, superuser(s))
		for what, err := range map[string]error{"SetPassword": c.SetPassword(t.Context(), "victim", redact.New([]byte("Changed0password")), nil),
			"Drop": c.Drop(t.Context(), "victim", nil)} {
			if err == nil || !strings.Contains(err.Error(), "cannot be quoted") {
				t.Errorf("%s: got %v", what, err)
			}
		}
		if err := c.Names(t.Context(), "evil", func(string) error { return errors.New("it was run") }); err != nil {
			t.Error(err)
		}
	})
}

// The error says that the server does not offer TLS.
func TestNoTLS(t *testing.T) {
	if err := unreachable(t.Context(), fmt.Errorf("dialing: %w", mysql.ErrNoTLS)); !strings.Contains(err.Error(), "no TLS") {
		t.Errorf("got %v", err)
	}
}

// A server error that may quote a password is not shown.
func TestErrorsQuoteNothing(t *testing.T) {
	each(t, func(t *testing.T, s *testmariadb.Server) {
		c := connect(t, superuser(s))
		for _, statement := range []string{`CREATE USER '{{name}}' {{password}}`, `{{password}} {{name}}`,
			`SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = '{{password}} {{name}}'`} {
			err := c.Create(t.Context(), account("quoted", statement))
			if err == nil || !strings.Contains(err.Error(), "creation_statements failed, error") || strings.Contains(fmt.Sprintf("%+v", err), "Account0") {
				t.Errorf("%s: %v", statement, err)
			}
		}
	})
}

// Without PROCESS, the server lists no session of another user, which must not be taken for the absence of sessions.
func TestSessionsNeedProcess(t *testing.T) {
	each(t, func(t *testing.T, s *testmariadb.Server) {
		s.Exec(t, "CREATE USER blind IDENTIFIED BY 'Blind0password'")
		blind := superuser(s)
		blind.Username, blind.Password = "blind", redact.New([]byte("Blind0password"))
		c, err := Plugin{}.Open(blind)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if got, err := c.(database.Observer).Activity(t.Context(), testmariadb.Superuser); !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("got %+v, %v", got, err)
		}
		s.Exec(t, "GRANT PROCESS ON *.* TO blind")
		if got, err := c.(database.Observer).Activity(t.Context(), testmariadb.Superuser); err != nil || len(got.Sessions) == 0 {
			t.Errorf("after the grant: got %+v, %v", got, err)
		}
	})
}
