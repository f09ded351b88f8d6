// Package dbtest is the conformance suite for a database.Plugin. It needs a real server, which internal/testkit/testserver
// starts. Only tests may import this package. For an example, see the tests of engine/database/rabbitmq.
package dbtest

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A Target is a real server and the plug-in for it.
type Target struct {
	Plugin database.Plugin
	// Settings log in as a user who may create users.
	Settings database.Settings
	// At returns such settings for another address, HOST:PORT.
	At func(address string) database.Settings
	// Creation makes a user. Broken fails after it has made one.
	Creation, Broken []string
	// Endless means that users do not expire in this database.
	Endless bool
	// Quoted means that passwords are put into statements unescaped, so some are rejected.
	Quoted bool
	// NewRoot makes a user whose password Rotate may change, and returns its settings.
	NewRoot func(testing.TB) database.Settings
	// Login logs in as a user without the plug-in.
	Login func(ctx context.Context, name, password string) error
	// Session opens a session of a user without the plug-in, and returns the function that closes it. It is needed if the plug-in
	// lists sessions.
	Session func(t testing.TB, name, password string) (close func() error)
	// Blind means that the user of Settings may not see the sessions of others.
	Blind bool
	// Logged reports whether the server's log contains a text. The log must have every statement.
	Logged func(testing.TB, string) bool
}

// Test checks everything that database.Plugin and database.Connection promise.
func Test(t *testing.T, target Target) {
	for name, test := range map[string]func(*testing.T, Target){
		"create and drop": createAndDrop, "drop unknown user": dropUnknownUser, "atomic create": atomicCreate, "duplicate name": duplicateUser,
		"renew unknown user": renewUnknownUser, "user expiry": expiry, "unquotable names": unquotable, "wrong password": wrongPassword,
		"refused connection": refusedConnection, "hung connection": hungConnection, "rotation": rotation, "concurrent rotations": concurrentRotations,
		"passwords": passwords, "password of unknown user": passwordOfUnknownUser, "two passwords": twoPasswords, "names": names,
		"silence": silence, "bad statements": badStatements, "activity": activity,
	} {
		t.Run(name, func(t *testing.T) { test(t, target) })
	}
}

func (g Target) open(t *testing.T, s database.Settings) database.Connection {
	t.Helper()
	if _, err := g.Plugin.Check(s); err != nil {
		t.Fatal(err)
	}
	c, err := g.Plugin.Open(s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func (g Target) account(t *testing.T, password string) database.Account {
	name := "dbtest-" + strings.ToLower(strings.NewReplacer("/", "-", " ", "-").Replace(t.Name()))
	return database.Account{Name: name[:min(len(name), g.Plugin.Usernames().MaxBytes)], Password: redact.New([]byte(password)),
		Until: time.Now().Add(time.Hour), Statements: g.Creation}
}

func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), testwait.Timeout)
	t.Cleanup(cancel)
	return ctx
}

func need(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fails checks an error of the database, and that it names no secret.
func fails(t *testing.T, err error, words string, secrets ...string) {
	t.Helper()
	var told *engine.OutsideError
	if !errors.As(err, &told) || !strings.Contains(told.Why, words) {
		t.Fatalf("got %v, want an OutsideError with %q", err, words)
	}
	for e := error(told); e != nil; e = errors.Unwrap(e) {
		for _, secret := range secrets {
			if strings.Contains(e.Error(), secret) {
				t.Errorf("the error names a secret: %v", e)
			}
		}
	}
}

// odd adds a password with dangerous characters, unless the target rejects such passwords.
func (g Target) odd(passwords ...string) []string {
	if g.Quoted {
		return passwords
	}
	return append(passwords, ` '"\$;--{{name}}%s `)
}

// A user can log in with any password, can be renewed, and is gone after a drop, even if a session was open. A
// second drop does no harm.
func createAndDrop(t *testing.T, g Target) {
	c := g.open(t, g.Settings)
	for _, password := range g.odd("Plain0Letters") {
		a := g.account(t, password)
		need(t, c.Create(bounded(t), a))
		need(t, g.Login(bounded(t), a.Name, password))
		if g.Login(bounded(t), a.Name, password+"x") == nil {
			t.Error("another password logs in")
		}
		need(t, c.Renew(bounded(t), a.Name, time.Now().Add(2*time.Hour), nil))
		need(t, g.Login(bounded(t), a.Name, password))
		for range 2 {
			need(t, c.Drop(bounded(t), a.Name, nil))
			if g.Login(bounded(t), a.Name, password) == nil {
				t.Error("a user that was dropped logs in")
			}
		}
	}
}

func dropUnknownUser(t *testing.T, g Target) {
	need(t, g.open(t, g.Settings).Drop(bounded(t), "dbtest-nobody", nil))
}

// A creation that fails in the middle leaves nothing.
func atomicCreate(t *testing.T, g Target) {
	c, a := g.open(t, g.Settings), g.account(t, "Secret1word")
	a.Statements = g.Broken
	fails(t, c.Create(bounded(t), a), "", "Secret1word")
	if g.Login(bounded(t), a.Name, "Secret1word") == nil {
		t.Error("half a user logs in")
	}
	a.Statements = g.Creation
	need(t, c.Create(bounded(t), a)) // the name is free
	need(t, c.Drop(bounded(t), a.Name, nil))
}

// Statements that are rejected when a role is written are also rejected when it creates a user, because the role may be older
// than its config.
func badStatements(t *testing.T, g Target) {
	checker, can := g.Plugin.(database.StatementChecker)
	if !can {
		testenv.Optional(t, "any statement may work")
	}
	need(t, checker.CheckStatements("creation_statements", g.Creation))
	a := g.account(t, "x")
	a.Statements = []string{"{{nmae}}"}
	for _, err := range []error{checker.CheckStatements("creation_statements", a.Statements), g.open(t, g.Settings).Create(bounded(t), a)} {
		if _, ok := errors.AsType[*engine.InvalidError](err); !ok {
			t.Errorf("got %v, want an InvalidError", err)
		}
	}
}

// Creating a user whose name is taken does not change the existing user.
func duplicateUser(t *testing.T, g Target) {
	c, a := g.open(t, g.Settings), g.account(t, "First0password")
	need(t, c.Create(bounded(t), a))
	again := a
	again.Password = redact.New([]byte("Second0password"))
	fails(t, c.Create(bounded(t), again), "", "Second0password")
	need(t, g.Login(bounded(t), a.Name, "First0password"))
	need(t, c.Drop(bounded(t), a.Name, nil))
}

func renewUnknownUser(t *testing.T, g Target) {
	fails(t, g.open(t, g.Settings).Renew(bounded(t), "dbtest-nobody", time.Now().Add(time.Hour), nil), "")
}

// A user expires in the database.
func expiry(t *testing.T, g Target) {
	if g.Endless {
		testenv.Optional(t, "users of this database do not end by themselves")
	}
	c, a := g.open(t, g.Settings), g.account(t, "Brief0password")
	a.Until = time.Now().Add(-time.Second)
	need(t, c.Create(bounded(t), a))
	if g.Login(bounded(t), a.Name, "Brief0password") == nil {
		t.Error("a user logs in after its end")
	}
	need(t, c.Drop(bounded(t), a.Name, nil))
}

// A name that could escape its quotes is rejected everywhere.
func unquotable(t *testing.T, g Target) {
	c := g.open(t, g.Settings)
	for _, name := range []string{`a"; DROP ROLE admin; --`, "a'b", `a\`, "a$$b", "a\nb", "ä"} {
		a := g.account(t, "x")
		a.Name = name
		for _, err := range []error{c.Create(bounded(t), a), c.Renew(bounded(t), name, time.Now(), nil), c.Drop(bounded(t), name, nil)} {
			if _, ok := errors.AsType[*engine.InvalidError](err); !ok {
				t.Errorf("%q: got %v, want an InvalidError", name, err)
			}
		}
	}
}

func wrongPassword(t *testing.T, g Target) {
	s := g.Settings
	s.Password = redact.New([]byte("Not0the1password"))
	err := g.open(t, s).Verify(bounded(t))
	fails(t, err, "rejected", "Not0the1password")
	if !errors.Is(err, database.ErrLogin) {
		t.Errorf("%v is no ErrLogin", err)
	}
}

func refusedConnection(t *testing.T, g Target) {
	fails(t, g.open(t, g.At(testport.One(t))).Verify(bounded(t)), "connection refused", string(g.Settings.Password.Expose()))
}

// A call to a server that accepts the connection and never responds returns when the context is done.
func hungConnection(t *testing.T, g Target) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	need(t, err)
	defer l.Close()
	for _, try := range []func(context.Context, database.Settings) error{
		func(ctx context.Context, s database.Settings) error { return g.open(t, s).Verify(ctx) },
		func(ctx context.Context, s database.Settings) error {
			return g.Plugin.Rotate(ctx, s, redact.New([]byte("x")), nil)
		},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		began := time.Now()
		fails(t, try(ctx, g.At(l.Addr().String())), "in time")
		cancel()
		if took := time.Since(began); took > database.ConnectTimeout*3/4 {
			t.Errorf("waited for %v", took)
		}
	}
}

// A rotation ends with the new password, wherever an earlier one has stopped.
func rotation(t *testing.T, g Target) {
	s := g.NewRoot(t)
	user, old, next := s.Username, string(s.Password.Expose()), redact.New([]byte("Next0password1"))
	for range 2 { // the second time the old one is not the user's any more
		need(t, g.Plugin.Rotate(bounded(t), s, next, nil))
		need(t, g.Login(bounded(t), user, "Next0password1"))
		if g.Login(bounded(t), user, old) == nil {
			t.Error("the old password logs in")
		}
	}
	err := g.Plugin.Rotate(bounded(t), s, redact.New([]byte("Other0password")), nil)
	fails(t, err, "rejected", "Other0password")
	need(t, g.Login(bounded(t), user, "Next0password1"))
}

// If rotations run at once from the same password, those that return nil have succeeded, and one of their
// passwords is the user's.
func concurrentRotations(t *testing.T, g Target) {
	s := g.NewRoot(t)
	var all sync.WaitGroup
	errs := make([]error, 4)
	password := func(i int) string { return "Rotated0password" + string(rune('a'+i)) }
	for i := range errs {
		all.Go(func() { errs[i] = g.Plugin.Rotate(bounded(t), s, redact.New([]byte(password(i))), nil) })
	}
	all.Wait()
	logins := 0
	for i, err := range errs {
		if g.Login(bounded(t), s.Username, password(i)) == nil {
			logins++
			need(t, err)
		} else if err == nil {
			t.Errorf("rotation %d succeeded, and its password was taken back", i)
		}
	}
	if logins != 1 {
		t.Errorf("%d passwords log in, want 1: %v", logins, errs)
	}
}

// logsIn lets the plug-in log in as a user, which is how the engine checks a new password.
func (g Target) logsIn(t *testing.T, name, password string) error {
	s := g.Settings
	s.Username, s.Password = name, redact.New([]byte(password))
	return g.open(t, s).Verify(bounded(t))
}

// onlyPasswords checks that only the good ones of several passwords log in.
func (g Target) onlyPasswords(t *testing.T, name string, all []string, good ...string) {
	t.Helper()
	for _, password := range all {
		err := g.logsIn(t, name, password)
		if slices.Contains(good, password) {
			need(t, err)
		} else if !errors.Is(err, database.ErrLogin) {
			t.Errorf("%s: got %v, want an ErrLogin", password, err)
		}
	}
}

// A password that is set is the only one, however often it is set.
func passwords(t *testing.T, g Target) {
	c, a := g.open(t, g.Settings), g.account(t, "First0password")
	need(t, c.Create(bounded(t), a))
	all := g.odd("First0password", "Second0password")
	for _, next := range all[1:] {
		for range 2 {
			need(t, c.SetPassword(bounded(t), a.Name, redact.New([]byte(next)), nil))
			g.onlyPasswords(t, a.Name, all, next)
		}
	}
	need(t, c.Drop(bounded(t), a.Name, nil))
}

func passwordOfUnknownUser(t *testing.T, g Target) {
	c := g.open(t, g.Settings)
	fails(t, c.SetPassword(bounded(t), "dbtest-nobody", redact.New([]byte("Nobody0password")), nil), "", "Nobody0password")
	need(t, c.Names(bounded(t), "dbtest-nobody", func(name string) error { return errors.New("nobody has a password now") }))
}

// If users can have two passwords, both log in, and a third one replaces the older.
func twoPasswords(t *testing.T, g Target) {
	c, a := g.open(t, g.Settings), g.account(t, "First0password")
	both, ok := c.(database.Overlapper)
	if !ok {
		testenv.Optional(t, "users of this database have one password")
	}
	if can, err := both.Overlaps(bounded(t)); err != nil || !can {
		t.Fatalf("the server has users with one password: %v", err)
	}
	need(t, c.Create(bounded(t), a))
	all := []string{"First0password", "Second0password", "Third0password", "Fourth0password"}
	for i, next := range all[1:3] {
		for range 2 {
			need(t, both.AddPassword(bounded(t), a.Name, redact.New([]byte(all[i])), redact.New([]byte(next))))
			g.onlyPasswords(t, a.Name, all, all[i], next)
		}
	}
	need(t, c.SetPassword(bounded(t), a.Name, redact.New([]byte(all[3])), nil))
	g.onlyPasswords(t, a.Name, all, all[3])
	need(t, c.Drop(bounded(t), a.Name, nil))
}

// Names returns all users with the prefix, in which no character is a wildcard. It stops when the visitor
// returns an error.
func names(t *testing.T, g Target) {
	c := g.open(t, g.Settings)
	for _, name := range []string{"pre_x-1", "pre_x-2", "pre_x", "preax-3", "Pre_x-4", "zpre_x-5"} {
		a := g.account(t, "Secret0word")
		a.Name = name
		need(t, c.Create(bounded(t), a))
		defer func() { need(t, c.Drop(bounded(t), name, nil)) }()
	}
	var got []string
	need(t, c.Names(bounded(t), "pre_x", func(name string) error {
		got = append(got, name)
		return c.Verify(bounded(t)) // a visitor may use the connection
	}))
	slices.Sort(got)
	if want := []string{"pre_x", "pre_x-1", "pre_x-2"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	enough, visits := errors.New("enough"), 0
	if err := c.Names(bounded(t), "pre_x", func(string) error { visits++; return enough }); !errors.Is(err, enough) || visits != 1 {
		t.Errorf("got %v after %d visits, want the visitor's error after 1", err, visits)
	}
}

// No password is in the log of the server.
func silence(t *testing.T, g Target) {
	c, a := g.open(t, g.Settings), g.account(t, "Never0logged1word")
	need(t, c.Create(bounded(t), a))
	if !g.Logged(t, a.Name) {
		t.Error("the log does not show who was made, so it proves nothing")
	}
	root := g.NewRoot(t)
	need(t, g.Plugin.Rotate(bounded(t), root, redact.New([]byte("Never0logged2word")), nil))
	need(t, c.SetPassword(bounded(t), a.Name, redact.New([]byte("Never0logged3word")), nil))
	need(t, c.Drop(bounded(t), a.Name, nil))
	for _, secret := range []string{"Never0logged1word", "Never0logged2word", "Never0logged3word"} {
		if g.Logged(t, secret) {
			t.Error("the log shows a password")
		}
	}
}
