package redis

import (
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/engine/database/dbtest"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testredis"
)

func superuser(s *testredis.Server) database.Settings {
	return database.Settings{URL: s.URL(), Username: testredis.Superuser, Password: redact.New([]byte(s.Password)), Authority: s.Authority}
}

// maker may do no more than the plug-in needs.
func maker(t *testing.T, s *testredis.Server) database.Settings {
	t.Helper()
	do(t, s, "ACL", "SETUSER", "maker", "on", ">maker-password", "+acl", "+config|get", "+config|rewrite")
	made := superuser(s)
	made.Username, made.Password = "maker", redact.New([]byte("maker-password"))
	return made
}

// do runs a command as the superuser.
func do(t testing.TB, s *testredis.Server, command string, args ...any) {
	t.Helper()
	if _, err := s.Session(t, testredis.Superuser, s.Password).Do(command, args...); err != nil {
		t.Fatalf("%s: %v", command, err)
	}
}

// The plug-in keeps its contract, on real servers that keep their users in either file, as
// their superuser and as someone who may do no more than make users.
func TestPlugin(t *testing.T) {
	for _, file := range []string{testredis.Users, testredis.Config} {
		t.Run(file, func(t *testing.T) {
			s := testredis.Start(t, file)
			for name, settings := range map[string]database.Settings{"superuser": superuser(s), "maker": maker(t, s)} {
				t.Run(name, func(t *testing.T) { test(t, s, settings, "+acl", "+config") })
			}
		})
	}
}

// noConfig takes a command away, as those do who fear what it can.
const noConfig = `rename-command CONFIG ""`

// A server without the command CONFIG saves its file of users all the same.
func TestWithoutConfig(t *testing.T) {
	s := testredis.Start(t, testredis.Users, noConfig)
	test(t, s, superuser(s), "+acl")
}

func test(t *testing.T, s *testredis.Server, settings database.Settings, rights ...string) {
	var roots atomic.Int64
	dbtest.Test(t, dbtest.Target{
		Plugin: Plugin{}, Settings: settings,
		At: func(address string) database.Settings {
			at := settings
			at.URL = "rediss://" + address
			return at
		},
		Session:  func(t testing.TB, name, password string) func() error { return s.Session(t, name, password).Close },
		Blind:    settings.Username == "maker",
		Creation: []string{`["~*", "+@read"]`},
		Broken:   []string{"~*", "+@read", "+@nonsense"},
		Endless:  true,
		NewRoot: func(t testing.TB) database.Settings {
			root := settings
			root.Username, root.Password = fmt.Sprintf("%s-root%d", settings.Username, roots.Add(1)), redact.New([]byte("Root0password"))
			do(t, s, "ACL", redis.Args{"SETUSER", root.Username, "on", ">Root0password"}.AddFlat(rights)...)
			return root
		},
		Login:  s.Login,
		Logged: s.Kept,
	})
}

// What was done to users is there after a crash of the server, wherever it keeps them.
func TestRestart(t *testing.T) {
	for _, file := range []string{testredis.Users, testredis.Config} {
		t.Run(file, func(t *testing.T) {
			s := testredis.Start(t, file)
			c := connect(t, superuser(s))
			need := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			for _, name := range []string{"stays", "goes", "changes"} {
				need(c.Create(t.Context(), account(name, "+@read")))
			}
			need(c.Drop(t.Context(), "goes", nil))
			need(c.SetPassword(t.Context(), "changes", redact.New([]byte("Changed0password")), nil))
			need(Plugin{}.Rotate(t.Context(), superuser(s), redact.New([]byte("Root0password")), nil))
			s.Password = "Root0password"
			s.Restart(t)
			need(s.Login(t.Context(), "stays", "Account0password"))
			need(s.Login(t.Context(), "changes", "Changed0password"))
			if s.Login(t.Context(), "goes", "Account0password") == nil {
				t.Error("who was removed is there again")
			}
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

// Settings that cannot work are rejected without repeating what they say.
func TestCheck(t *testing.T) {
	for _, url := range []string{"", "nonsense", "host:6379", "http://h", "redis://:Inline0password@h", "redis://h/Nonsense0", "redis://h?x=Nonsense0"} {
		_, err := Plugin{}.Check(database.Settings{URL: url})
		if err == nil || strings.Contains(err.Error(), "Inline0") || strings.Contains(err.Error(), "Nonsense0") {
			t.Errorf("%q: got %v", url, err)
		}
	}
	for url, want := range map[string]string{"redis://h": "own@h:6379", "rediss://{{username}}:{{password}}@h:1": "own@h:1",
		"redis://url@[::1]:1/": "own@[::1]:1"} {
		to, err := parse(database.Settings{URL: url, Username: "own"})
		if err != nil || to.user+"@"+to.address != want {
			t.Errorf("%s: got %+v %v, want %s", url, to, err, want)
		}
	}
	if _, err := (Plugin{}).Check(database.Settings{URL: "redis://h", Authority: "PEM"}); err == nil || !strings.Contains(err.Error(), "TLS") {
		t.Errorf("an authority without TLS: %v", err)
	}
}

// Where a server is can be said as Vault's configs do.
func TestAddress(t *testing.T) {
	p := Plugin{}
	for url, want := range map[string]database.Address{
		"": {}, "redis://h": {Host: "h", Port: 6379}, "rediss://{{username}}:{{password}}@h:1": {Host: "h", Port: 1, TLS: true},
		"redis://[::1]:2": {Host: "::1", Port: 2},
	} {
		if got := p.Address(url); got != want {
			t.Errorf("%s: got %+v", url, got)
		}
		if got := p.Address(p.At(url, database.Address{Host: "::2", Port: 3, TLS: true})); got != (database.Address{Host: "::2", Port: 3, TLS: true}) {
			t.Errorf("%s at another address: got %+v", url, got)
		}
	}
	if got := p.At("redis://own:{{password}}@h", database.Address{Host: "i"}); got != "redis://own:{{password}}@i:6379" {
		t.Errorf("got %s", got)
	}
}

// Rules that no server would take are rejected before one is asked.
func TestCheckStatements(t *testing.T) {
	for rules, good := range map[string]bool{
		"~cache:*": true, `["~{{name}}:*", "+@read"]`: true, "(~cache:* +get)": true,
		"~* +@read": false, `["~* +@read"]`: false, `["~*"`: false, "~{{user}}:*": false,
	} {
		if err := (Plugin{}).CheckStatements("creation_statements", []string{rules}); good != (err == nil) {
			t.Errorf("%s: got %v", rules, err)
		}
	}
}

// Without statements a user may read, and no more.
func TestUsualRules(t *testing.T) {
	s := testredis.Start(t, testredis.Users)
	if err := connect(t, superuser(s)).Create(t.Context(), account("reader")); err != nil {
		t.Fatal(err)
	}
	session := s.Session(t, "reader", "Account0password")
	if _, err := session.Do("GET", "x"); err != nil {
		t.Error(err)
	}
	if _, err := session.Do("SET", "x", "y"); err == nil {
		t.Error("it writes")
	}
}

// A dropped user has no sessions left.
func TestDropEndsSessions(t *testing.T) {
	s := testredis.Start(t, testredis.Users)
	c := connect(t, superuser(s))
	if err := c.Create(t.Context(), account("guest", "+ping")); err != nil {
		t.Fatal(err)
	}
	session := s.Session(t, "guest", "Account0password")
	if err := c.Drop(t.Context(), "guest", nil); err != nil {
		t.Fatal(err)
	}
	if _, err := session.Do("PING"); err == nil {
		t.Error("the session goes on")
	}
}

// An error says which rule is wrong, but quotes none that may be a password.
func TestErrors(t *testing.T) {
	s := testredis.Start(t, testredis.Users)
	c := connect(t, superuser(s))
	for rule, words := range map[string]string{"+nonsense": "nonsense", "#Quoted0": "may quote a password", "[1]": "JSON"} {
		err := c.Create(t.Context(), account("quoted", rule))
		if err == nil || !strings.Contains(err.Error(), words) || strings.Contains(fmt.Sprintf("%+v", err), "Quoted0") {
			t.Errorf("%s: %v", rule, err)
		}
	}
}

// A server that cannot persist its users still creates them, but its root password is not rotated: a restart would bring back the
// old one, which the config would no longer have.
func TestForgetfulServer(t *testing.T) {
	t.Run("no writable file", func(t *testing.T) {
		s := testredis.Start(t, testredis.Config)
		if err := os.Chmod(s.Path(""), 0o500); err != nil {
			t.Fatal(err)
		}
		defer os.Chmod(s.Path(""), 0o700)
		forgetful(t, s)
	})
	t.Run("no CONFIG", func(t *testing.T) { forgetful(t, testredis.Start(t, testredis.Config, noConfig)) })
}

func forgetful(t *testing.T, s *testredis.Server) {
	c := connect(t, superuser(s))
	if err := c.(database.Prober).Probe(t.Context()); err != nil {
		t.Error(err)
	}
	for _, name := range []string{"gone", "guest"} {
		if err := c.Create(t.Context(), account(name, "+ping")); err != nil {
			t.Error(err)
		}
	}
	if err := c.Drop(t.Context(), "gone", nil); err != nil {
		t.Error(err)
	}
	if err := c.SetPassword(t.Context(), "guest", redact.New([]byte("Guest0password")), nil); err == nil ||
		!strings.Contains(err.Error(), "saving its users failed") {
		t.Errorf("changing a password: got %v, want a refusal", err)
	}
	if err := (Plugin{}).Rotate(t.Context(), superuser(s), redact.New([]byte("Root0password")), nil); err == nil ||
		!strings.Contains(err.Error(), "saving its users failed") {
		t.Errorf("got %v, want a refusal", err)
	}
	if err := s.Login(t.Context(), testredis.Superuser, s.Password); err != nil {
		t.Errorf("the password was changed: %v", err)
	}
}

// A root user who may not create users is reported when the config is written, not at each lease.
func TestProbe(t *testing.T) {
	s := testredis.Start(t, testredis.Config)
	for rights, good := range map[string]bool{"+ping": false, "+acl": false, "+acl|getuser +acl|save +config|get +config|rewrite": false,
		"+acl +config|get +config|rewrite": true} {
		do(t, s, "ACL", redis.Args{"SETUSER", "prober", "reset", "on", ">prober-password"}.AddFlat(strings.Fields(rights))...)
		settings := superuser(s)
		settings.Username, settings.Password = "prober", redact.New([]byte("prober-password"))
		if err := connect(t, settings).(database.Prober).Probe(t.Context()); good != (err == nil) {
			t.Errorf("%s: got %v", rights, err)
		}
	}
	if err := connect(t, superuser(testredis.Start(t, testredis.Config, `rename-command ACL ""`))).(database.Prober).Probe(t.Context()); err == nil {
		t.Error("a server without users is taken")
	}
}
