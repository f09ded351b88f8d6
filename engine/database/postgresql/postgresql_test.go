package postgresql

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/engine/database/dbtest"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
	"github.com/conclave-secrets/conclave/internal/testkit/testsignal"
)

func TestMain(m *testing.M) {
	testsignal.Reset()
	os.Exit(testpostgres.Main(m))
}

const creation = `CREATE ROLE "{{name}}" WITH LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}';`

func superuser(s *testpostgres.Server) database.Settings {
	return database.Settings{URL: s.URL("postgres"), Username: testpostgres.Superuser, Password: redact.New([]byte(s.Password))}
}

// maker may do no more than make users, and let them make tables.
func maker(t *testing.T, s *testpostgres.Server) database.Settings {
	t.Helper()
	made := superuser(s)
	made.Username, made.Password = "maker", redact.New([]byte("maker-password"))
	if s.Login(t.Context(), "maker", "maker-password") != nil {
		s.Exec(t, "CREATE ROLE maker LOGIN CREATEROLE PASSWORD 'maker-password'", "GRANT CREATE ON SCHEMA public TO maker WITH GRANT OPTION")
	}
	return made
}

// The plug-in keeps its contract, on a real server, as its superuser and as someone who
// may do no more than make users.
func TestPlugin(t *testing.T) {
	s := testpostgres.Get(t)
	test(t, s, map[string]database.Settings{"superuser": superuser(s), "maker": maker(t, s)})
}

func test(t *testing.T, s *testpostgres.Server, as map[string]database.Settings) {
	var roots atomic.Int64
	for name, settings := range as {
		t.Run(name, func(t *testing.T) {
			dbtest.Test(t, dbtest.Target{
				Plugin: Plugin{}, Settings: settings,
				At: func(address string) database.Settings {
					at := settings
					at.URL = "postgresql://{{username}}:{{password}}@" + address + "/postgres"
					return at
				},
				Session: func(t testing.TB, name, password string) func() error {
					session := s.Session(t, name, password)
					return func() error { return session.Close(t.Context()) }
				},
				Creation: []string{creation},
				Broken:   []string{creation + `GRANT nobody_has_this_role TO "{{name}}"`},
				NewRoot: func(t testing.TB) database.Settings {
					root := settings
					root.Username, root.Password = fmt.Sprintf("root_%s%d", name, roots.Add(1)), redact.New([]byte("Root0password"))
					s.Exec(t, fmt.Sprintf("CREATE ROLE %s LOGIN PASSWORD 'Root0password'", root.Username))
					return root
				},
				Login: func(ctx context.Context, name, password string) error {
					c, err := loginAs(ctx, database.Settings{URL: s.URL("postgres"), Username: name, Password: redact.New([]byte(password))})
					if err != nil {
						return err
					}
					return c.Close(ctx)
				},
				Logged: s.Logged,
			})
		})
	}
}

// The verifier is that of the example in RFC 7677: user "user", password "pencil".
func TestVerifier(t *testing.T) {
	salt, err := base64.StdEncoding.DecodeString("W22ZaJ0SNY7soEsUEjb6gQ==")
	if err != nil {
		t.Fatal(err)
	}
	got, err := verifier(redact.New([]byte("pencil")), salt)
	const want = "SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==$WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=:wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU="
	if err != nil || got != want {
		t.Errorf("got %s %v\nwant %s", got, err, want)
	}
}

// The server gets a verifier that was computed in advance, and accepts its password.
func TestPreparedVerifier(t *testing.T) {
	s := testpostgres.Get(t)
	c, err := Plugin{}.Open(superuser(s))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	// The account has another password, so the login shows which one was sent.
	a := database.Account{Name: "prepared", Password: redact.New([]byte("Other0password")), Until: testEnd, Statements: []string{creation}}
	if a.Verifier, err = (Plugin{}).Verifier(redact.New([]byte("Prepared0password"))); err != nil {
		t.Fatal(err)
	}
	if err := c.Create(t.Context(), a); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Session(t, a.Name, "Prepared0password").Exec(t.Context(), "SELECT 1"); err != nil {
		t.Error(err)
	}
	if err := c.Drop(t.Context(), a.Name, nil); err != nil {
		t.Error(err)
	}
}

// Statements are cut where PostgreSQL would, and nowhere else.
func TestSplit(t *testing.T) {
	for text, want := range map[string][]string{
		"":                              nil,
		" ; ;; ":                        nil,
		"A;B":                           {"A", "B"},
		"A 'x;y''z;' B; C":              {"A 'x;y''z;' B", "C"},
		`A "x;y" B;C`:                   {`A "x;y" B`, "C"},
		"DO $$BEGIN A; B; END$$; C":     {"DO $$BEGIN A; B; END$$", "C"},
		"DO $f$A; $$;$$ B;$f$;C":        {"DO $f$A; $$;$$ B;$f$", "C"},
		"A -- not; here\n;B":            {"A -- not; here", "B"},
		"A /* x; /* y; */ z; */ B;C":    {"A /* x; /* y; */ z; */ B", "C"},
		`A E'x\';y';B`:                  {`A E'x\';y'`, "B"},
		`A 'x\';B`:                      {`A 'x\'`, "B"},
		"A $1;B":                        {"A $1", "B"},
		"A a$$;B$$":                     {"A a$$", "B$$"},
		"CREATE ROLE \"{{name}}\"; X;;": {`CREATE ROLE "{{name}}"`, "X"},
	} {
		got, err := split(text)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: got %q %v, want %q", text, got, err, want)
		}
	}
	for _, text := range []string{"'", `A "b`, "$$ A;", "$f$ A $$", "/* /* */", `E'\'`} {
		if got, err := split(text); err == nil {
			t.Errorf("%q: got %q, want an error", text, got)
		}
	}
}

func FuzzSplit(f *testing.F) {
	for _, s := range []string{"A;B", "'a;'", "$$;$$;", "/*;*/;--;\n;E'\\';'"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		statements, err := split(text)
		if err != nil {
			return
		}
		size := 0
		for _, s := range statements {
			size += len(s)
			again, err := split(s)
			if err != nil || len(again) != 1 || again[0] != s {
				t.Errorf("%q is split again into %q %v", s, again, err)
			}
		}
		if size > len(text) {
			t.Errorf("%q became longer: %q", text, statements)
		}
	})
}

// One password can be taken out of a URL; a URL that has more is rejected.
func TestSecondPassword(t *testing.T) {
	for _, url := range []string{"postgresql://u:{{password}}@h/db?password=Second0", "host=h user=u password={{password}} password=Second0"} {
		if _, err := (Plugin{}).Check(database.Settings{URL: url, Username: "u"}); err == nil {
			t.Errorf("%s is taken", url)
		}
	}
}

// Settings that cannot work, or that would look at the files of a node, are rejected
// without repeating what they say.
func TestCheck(t *testing.T) {
	for _, url := range []string{"", "nonsense://{{username}}", "postgresql://u:Inline0password@h/db", "host=h user=u password=Inline0password",
		"postgresql://{{username}}:{{password}}@h/db?sslmode=Nonsense0",
		"postgresql://{{username}}:{{password}}@h/db?sslmode=require&sslrootcert=/etc/Nonsense0",
		"postgresql://{{username}}:{{password}}@h/db?service%66ile=/etc/Nonsense0&s%65rvice=default"} {
		_, err := Plugin{}.Check(database.Settings{URL: url, Username: "u"})
		if err == nil || strings.Contains(err.Error(), "Inline0") || strings.Contains(err.Error(), "Nonsense0") {
			t.Errorf("%q: got %v", url, err)
		}
	}
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	// who reads it waits forever
	if _, err := (Plugin{}).Check(database.Settings{URL: "postgresql://{{username}}:{{password}}@h/db?sslmode=verify-ca&sslrootcert=" + pipe,
		Username: "u"}); err == nil {
		t.Error("a file of the node is taken")
	}
	good := database.Settings{URL: "postgresql://{{username}}:{{password}}@h/db", Username: `any@: user`, Password: redact.New([]byte(`p@:/ %'"`))}
	cfg, err := parse(good)
	if err != nil || cfg.User != good.Username || cfg.Password != `p@:/ %'"` || cfg.Host != "h" {
		t.Errorf("got %+v %v", cfg, err)
	}
	if _, err := parse(database.Settings{URL: good.URL}); err == nil {
		t.Error("no user name, and no error")
	}
}

// A typo in the statements of a rotation does not become the password.
func TestRotationTypo(t *testing.T) {
	err := Plugin{}.Rotate(t.Context(), database.Settings{}, redact.New([]byte("x")), []string{"SET PASSWORD '{{pasword}}'"})
	if err == nil || !strings.Contains(err.Error(), "placeholder") {
		t.Errorf("got %v", err)
	}
}

// With a CA, a server with another certificate or without TLS is rejected. A failing statement is reported by its number.
func TestCertificate(t *testing.T) {
	s := testpostgres.Get(t)
	verify := func(change func(*database.Settings)) error {
		settings := superuser(s)
		settings.Authority = s.Authority
		change(&settings)
		c, err := Plugin{}.Open(settings)
		if err != nil {
			return err
		}
		defer c.Close()
		return c.Verify(t.Context())
	}
	if err := verify(func(*database.Settings) {}); err != nil {
		t.Errorf("the right authority: %v", err)
	}
	if err := verify(func(o *database.Settings) { o.Authority = otherAuthority }); err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("another authority: %v", err)
	}
	if err := verify(func(o *database.Settings) { o.URL = strings.Replace(o.URL, "require", "disable", 1) }); err == nil ||
		!strings.Contains(err.Error(), "TLS") {
		t.Errorf("without TLS: %v", err)
	}
	if err := verify(func(o *database.Settings) { o.Authority = "no PEM" }); err == nil || !strings.Contains(err.Error(), "PEM") {
		t.Errorf("no PEM: %v", err)
	}
	// The certificate has no such address.
	other := s.Relay(t, "127.0.0.2", nil)
	for what, c := range map[string]struct {
		mode, name string
		good       bool
	}{"another host": {"require", "", false}, "verify-full": {"verify-full", "", false}, "verify-ca": {"verify-ca", "", true},
		"its name": {"require", "localhost", true}, "another name": {"verify-ca", "other.example", false}} {
		err := verify(func(o *database.Settings) {
			o.URL, o.ServerName = "postgresql://"+other+"/postgres?sslmode="+c.mode, c.name
		})
		if c.good != (err == nil) || err != nil && !strings.Contains(err.Error(), "host name or tls_server_name") {
			t.Errorf("%s: got %v", what, err)
		}
	}
}

// Statements in Vault's wrappings make the same user.
func TestWrappedStatements(t *testing.T) {
	s := testpostgres.Get(t)
	c, err := Plugin{}.Open(superuser(s))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	list, err := json.Marshal([]string{creation, `GRANT CREATE ON SCHEMA public TO "{{name}}"`})
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"listed": string(list), "coded": base64.StdEncoding.EncodeToString(list)} {
		if err := c.Create(t.Context(),
			database.Account{Name: name, Password: redact.New([]byte("Wrapped0password")), Until: testEnd, Statements: []string{text}}); err != nil {
			t.Fatal(err)
		}
		if err := s.Login(t.Context(), name, "Wrapped0password"); err != nil {
			t.Error(err)
		}
		if err := c.Drop(t.Context(), name, nil); err != nil {
			t.Error(err)
		}
	}
}

// A dropped user's objects are reassigned to the root user and its sessions are terminated, even if the root user may only create
// users.
func TestDropEndsSessions(t *testing.T) {
	s := testpostgres.Get(t)
	for name, settings := range map[string]database.Settings{"superuser": superuser(s), "maker": maker(t, s)} {
		t.Run(name, func(t *testing.T) { dropEndsSessions(t, s, settings) })
	}
}

func dropEndsSessions(t *testing.T, s *testpostgres.Server, settings database.Settings) {
	c, err := Plugin{}.Open(settings)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	a := database.Account{Name: "owner", Password: redact.New([]byte("Owner0password")), Until: testEnd,
		Statements: []string{creation, `GRANT CREATE ON SCHEMA public TO "{{name}}"`}}
	if err := c.Create(t.Context(), a); err != nil {
		t.Fatal(err)
	}
	session := s.Session(t, "owner", "Owner0password")
	if _, err := session.Exec(t.Context(), "CREATE TABLE owned (n int)"); err != nil {
		t.Fatal(err)
	}
	if err := c.Drop(t.Context(), "owner", nil); err != nil {
		t.Fatal(err)
	}
	if _, err := session.Exec(t.Context(), "SELECT 1"); err == nil {
		t.Error("the session goes on")
	}
	s.Exec(t, "SELECT * FROM owned", "DROP TABLE owned")
}

// Custom statements succeed for a user that is already gone. Other errors are reported.
func TestOwnRevocationOfNobody(t *testing.T) {
	s := testpostgres.Get(t)
	c, err := Plugin{}.Open(superuser(s))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Drop(t.Context(), "nobody-there", []string{`DROP ROLE "{{name}}"`}); err != nil {
		t.Error(err)
	}
	if err := c.Drop(t.Context(), "nobody-there", []string{`DELETE FROM no_such_table WHERE name = '{{name}}'`}); err == nil {
		t.Error("statements that failed are taken for done")
	}
}

func TestOwnRevocationThatLeavesTheUser(t *testing.T) {
	s := testpostgres.Get(t)
	c, err := Plugin{}.Open(superuser(s))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	a := database.Account{Name: "stays", Password: redact.New([]byte("Stays0password")), Until: testEnd, Statements: []string{creation}}
	if err := c.Create(t.Context(), a); err != nil {
		t.Fatal(err)
	}
	defer s.Exec(t, "DROP ROLE stays")
	s.Session(t, "stays", "Stays0password")
	as := superuser(s)
	as.Username, as.Password = a.Name, a.Password
	user, err := Plugin{}.Open(as)
	if err != nil {
		t.Fatal(err)
	}
	defer user.Close()
	if err := c.Drop(t.Context(), a.Name, []string{`REVOKE ALL ON SCHEMA public FROM "{{name}}"`}); err != nil {
		t.Fatal(err)
	}
	if user.Verify(t.Context()) == nil {
		t.Error("the user can log in after the revocation")
	}
}

// A rotation that was overtaken while it waited for the lock does not undo the other.
func TestRotationOvertaken(t *testing.T) {
	s := testpostgres.Get(t)
	s.Exec(t, "CREATE ROLE overtaken LOGIN PASSWORD 'Root0password'")
	root := superuser(s)
	root.Username, root.Password = "overtaken", redact.New([]byte("Root0password"))
	holder := s.Session(t, testpostgres.Superuser, s.Password)
	if _, err := holder.Exec(t.Context(), "SELECT pg_advisory_lock(hashtext('conclave'), hashtext('overtaken'))"); err != nil {
		t.Fatal(err)
	}
	rotated := make(chan error, 1)
	go func() { rotated <- Plugin{}.Rotate(t.Context(), root, redact.New([]byte("Late0password1")), nil) }()
	for waits := false; !waits; {
		select {
		case err := <-rotated:
			t.Fatalf("it did not wait for the lock: %v", err)
		default:
		}
		if err := holder.QueryRow(t.Context(), "SELECT EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND NOT granted)").Scan(&waits); err != nil {
			t.Fatal(err)
		}
	}
	for _, statement := range []string{"ALTER ROLE overtaken PASSWORD 'Other0password'", "SELECT pg_advisory_unlock_all()"} {
		if _, err := holder.Exec(t.Context(), statement); err != nil {
			t.Fatal(err)
		}
	}
	if err := <-rotated; !errors.Is(err, database.ErrLogin) {
		t.Errorf("got %v, want an ErrLogin", err)
	}
	if err := s.Login(t.Context(), "overtaken", "Other0password"); err != nil {
		t.Errorf("the password was taken back: %v", err)
	}
}

// The error says that the server does not offer TLS, which is a common default.
func TestNoTLS(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			if _, err := io.ReadFull(conn, make([]byte, 8)); err == nil { // SSLRequest
				_, _ = conn.Write([]byte("N"))
			}
			conn.Close()
		}
	}()
	url := fmt.Sprintf("postgresql://{{username}}:{{password}}@%s/db?sslmode=require", l.Addr())
	c, err := Plugin{}.Open(database.Settings{URL: url, Username: "u", Password: redact.New([]byte("p"))})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Verify(t.Context()); err == nil || !strings.Contains(err.Error(), "no TLS") {
		t.Errorf("got %v", err)
	}
}

// A server that was just stopped, or just started, is told by words.
func TestPauses(t *testing.T) {
	for code, words := range map[string]string{"57P01": "shutting down", "57P02": "crash", "57P03": "starting"} {
		refused := fmt.Errorf("dialing: %w", &pgconn.PgError{Code: code})
		for _, err := range []error{unreachable(t.Context(), refused), failed(t.Context(), "creating a user", refused)} {
			if !strings.Contains(err.Error(), words) {
				t.Errorf("%s: got %v, want %s", code, err, words)
			}
		}
	}
}

// A server error that may quote a password is not shown.
func TestErrorsQuoteNothing(t *testing.T) {
	s := testpostgres.Get(t)
	settings := superuser(s)
	settings.Plain = true
	c, err := Plugin{}.Open(settings)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, statement := range []string{`CREATE ROLE "{{name}}" PASSWORD {{password}}`,
		`CREATE ROLE "{{name}}" PASSWORD '{{password}}' VALID UNTIL '{{password}}'`, `{{password}} {{name}}`, `SELECT '{{password}}'::int, '{{name}}'`} {
		err := c.Create(t.Context(),
			database.Account{Name: "quoted", Password: redact.New([]byte("Quoted0password")), Until: testEnd, Statements: []string{statement}})
		if err == nil || !strings.Contains(err.Error(), "statement 1 of creation_statements failed") || strings.Contains(fmt.Sprintf("%+v", err), "Quoted0") {
			t.Errorf("%s: %v", statement, err)
		}
	}
	for _, password := range []string{"a'b", `a\b`, "a$b", "ä"} {
		err := c.Create(t.Context(), database.Account{Name: "quoted", Password: redact.New([]byte(password)), Until: testEnd, Statements: []string{creation}})
		if err == nil || !strings.Contains(err.Error(), "password policy") {
			t.Errorf("%q: %v", password, err)
		}
	}
}
