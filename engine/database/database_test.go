package database

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testrotation"
)

// scripted is a database of which there is nothing but what the engine asks of it.
type scripted struct {
	mu       sync.Mutex
	password string // the only one that logs in
	opened   int
	closed   chan struct{} // gets one for each connection that is closed
	logins   []string      // passwords that were tried
}

func newScripted() *scripted { return &scripted{password: "right", closed: make(chan struct{}, 100)} }

func (s *scripted) Names() []string      { return []string{"scripted-database-plugin", "scripted"} }
func (s *scripted) Usernames() Usernames { return Usernames{"u-{{random 20}}", 40} }
func (s *scripted) Check(o Settings) (string, error) {
	if o.URL == "" {
		return "", &engine.InvalidError{Why: "connection_url is missing"}
	}
	return o.Username, nil
}

func (s *scripted) Open(o Settings) (Connection, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opened++
	return &line{s, string(o.Password.Expose())}, nil
}

func (s *scripted) Rotate(context.Context, Settings, redact.Bytes, []string) error { return nil }

type line struct {
	*scripted
	with string
}

func (l *line) Verify(context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.logins = append(l.logins, l.with)
	if l.with != l.password {
		return &engine.OutsideError{System: "scripted", Why: "no", Cause: ErrLogin}
	}
	return nil
}
func (l *line) Create(ctx context.Context, _ Account) error { return l.Verify(ctx) }
func (l *line) Renew(ctx context.Context, _ string, _ time.Time, _ []string) error {
	return l.Verify(ctx)
}
func (l *line) Drop(ctx context.Context, _ string, _ []string) error { return l.Verify(ctx) }
func (l *line) SetPassword(ctx context.Context, _ string, _ redact.Bytes, _ []string) error {
	return l.Verify(ctx)
}
func (l *line) Names(ctx context.Context, _ string, visit func(string) error) error {
	if err := l.Verify(ctx); err != nil {
		return err
	}
	return visit("u-stranger")
}
func (l *line) Close() { l.closed <- struct{}{} }

const goodConfig = `{"plugin_name": "scripted", "connection_url": "at://home", "username": "root", "password": "right", "allowed_roles": ["*"]}`

const goodStatic = `{"db_name": "pg", "username": "u", "rotation_period": "1h", "password": "right", "skip_import_rotation": true}`

func stock(t testing.TB, store *enginetest.Store) {
	b := New(newScripted())
	for _, a := range []enginetest.Ask{
		enginetest.Asking(engine.VerbWrite, "config/pg", goodConfig),
		enginetest.Asking(engine.VerbWrite, "config/half", goodConfig),
		enginetest.Asking(engine.VerbWrite, "rotate-root/half", ""),
		enginetest.Asking(engine.VerbWrite, "config/gone", goodConfig),
		enginetest.Asking(engine.VerbDelete, "config/gone", ""),
		enginetest.Asking(engine.VerbWrite, "roles/app", `{"db_name": "pg", "creation_statements": "MAKE {{name}}"}`),
		enginetest.Asking(engine.VerbWrite, "static-roles/old", goodStatic),
	} {
		if err := enginetest.Answer(store, b, enginetest.RouteOptions{}, a); err != nil {
			t.Fatal(err)
		}
	}
	testrotation.Revoke(t, store, engine.Path{"static-state", "old"})
}

func asks() []enginetest.Ask {
	return []enginetest.Ask{
		enginetest.Asking(engine.VerbList, "config", ""),
		enginetest.Asking(engine.VerbList, "config?after=half&limit=1", ""),
		enginetest.Asking(engine.VerbRead, "config/pg", ""),
		enginetest.Asking(engine.VerbRead, "config/none", ""),
		enginetest.Asking(engine.VerbWrite, "config/new", goodConfig),
		enginetest.Asking(engine.VerbWrite, "config/pg", `{"allowed_roles": "a,b", "max_open_connections": "7"}`),
		enginetest.Asking(engine.VerbWrite, "config/new", `{}`),
		enginetest.Asking(engine.VerbDelete, "config/pg", ""),
		enginetest.Asking(engine.VerbDelete, "config/half", ""),
		enginetest.Asking(engine.VerbDelete, "config/gone", ""),
		enginetest.Asking(engine.VerbDelete, "config/none", ""),
		enginetest.Asking(engine.VerbList, "roles", ""),
		enginetest.Asking(engine.VerbRead, "roles/app", ""),
		enginetest.Asking(engine.VerbRead, "roles/none", ""),
		enginetest.Asking(engine.VerbWrite, "roles/new", `{"db_name": "pg", "creation_statements": ["MAKE {{name}}"], "default_ttl": "1h"}`),
		enginetest.Asking(engine.VerbWrite, "roles/app", `{"max_ttl": 60}`),
		enginetest.Asking(engine.VerbWrite, "roles/new", `{"db_name": "pg"}`),
		enginetest.Asking(engine.VerbDelete, "roles/app", ""),
		enginetest.Asking(engine.VerbRead, "creds/app", ""),
		enginetest.Asking(engine.VerbRead, "creds/none", ""),
		enginetest.Asking(engine.VerbWrite, "roles/app/test", ""),
		enginetest.Asking(engine.VerbWrite, "reset/pg", ""),
		enginetest.Asking(engine.VerbWrite, "rotate-root/pg", ""),
		enginetest.Asking(engine.VerbWrite, "rotate-root/half", ""),
		enginetest.Asking(engine.VerbWrite, "rotate-root/none", ""),
		enginetest.Asking(engine.VerbList, "static-roles", ""),
		enginetest.Asking(engine.VerbRead, "static-roles/old", ""),
		enginetest.Asking(engine.VerbRead, "static-roles/none", ""),
		enginetest.Asking(engine.VerbWrite, "static-roles/new", goodStatic),
		enginetest.Asking(engine.VerbWrite, "static-roles/new", `{"db_name": "pg", "username": "u", "second_username": "v", "rotation_schedule": "0 3 * * *"}`),
		enginetest.Asking(engine.VerbWrite, "static-roles/old", `{"rotation_period": "2h"}`),
		enginetest.Asking(engine.VerbDelete, "static-roles/old", ""),
		enginetest.Asking(engine.VerbRead, "static-creds/old", ""),
		enginetest.Asking(engine.VerbRead, "static-creds/none", ""),
		enginetest.Asking(engine.VerbRead, "rotation/old", ""),
		enginetest.Asking(engine.VerbList, "rotation", ""),
		enginetest.Asking(engine.VerbRead, "reconcile/pg", ""),
		enginetest.Asking(engine.VerbWrite, "reconcile/pg", `{"names": "u-stranger"}`),
		enginetest.Asking(engine.VerbWrite, "reconcile/pg", `{"names": "root"}`),
		enginetest.Asking(engine.VerbWrite, "rotate-role/old", ""),
		enginetest.Asking(engine.VerbWrite, "undo-rotation/old", ""),
		enginetest.Asking(engine.VerbWrite, "rotate-role/old", `{"now": true}`),
	}
}

// The routes keep the contract of a route.
func TestRoutes(t *testing.T) {
	enginetest.TestRoutes(t, New(newScripted()), enginetest.RouteOptions{Prepare: stock, Outside: true}, asks()...)
}

func FuzzRoutes(f *testing.F) {
	enginetest.FuzzRoutes(f, New(newScripted()), enginetest.RouteOptions{Prepare: stock, Outside: true}, asks()...)
}

// What Vault's clients rely on, as stories.
func TestTranscripts(t *testing.T) {
	enginetest.TestTranscripts(t, New(newScripted()), "testdata/*.txt")
}

// Roles may be allowed by a pattern.
func TestAllowedRoles(t *testing.T) {
	c := &config{AllowedRoles: engine.Strings{"app-*", "my-*-role", "one"}}
	for role, want := range map[string]bool{"app-web": true, "app-": true, "app": false, "my-own-role": true, "one": true, "ones": false, "an-app-web": false} {
		if got := c.allows(role); got != want {
			t.Errorf("%s: %v", role, got)
		}
	}
}

// Statements of SQL come as Vault's clients may write them.
func TestTexts(t *testing.T) {
	const made, granted = `CREATE ROLE "{{name}}"`, `GRANT app TO "{{name}}"`
	list := `["CREATE ROLE \"{{name}}\"", "GRANT app TO \"{{name}}\""]`
	coded := base64.StdEncoding.EncodeToString
	for text, want := range map[string][]string{
		made: {made}, list: {made, granted}, coded([]byte(made)): {made}, coded([]byte(list)): {made, granted}, "ROLLBACK": {"ROLLBACK"}, `["x`: {`["x`},
	} {
		if got := Texts([]string{text}); !slices.Equal(got, want) {
			t.Errorf("%s: got %q", text, got)
		}
		if got := Texts(want); !slices.Equal(got, want) {
			t.Errorf("twice: %s: got %q", text, got)
		}
	}
}

// Both passwords of a rotation that is not promoted are tried, the old one first, and no
// third.
func TestBothPasswordsAreTried(t *testing.T) {
	for right, want := range map[string][]string{"old": {"old"}, "new": {"old", "new"}, "neither": {"old", "new"}} {
		s := newScripted()
		s.password = right
		b := New(s)
		c := &config{Plugin: "scripted", URL: "x", Password: "old", Next: "new"}
		err := b.connected(t.Context(), engine.Mount{ID: "m"}, "pg", c, func(ctx context.Context, to Connection) error { return to.Verify(ctx) })
		if (err == nil) != (right != "neither") || !slices.Equal(s.logins, want) {
			t.Errorf("%s: tried %q, %v", right, s.logins, err)
		}
		b.Close()
	}
}

// A pool is shared by identical configs, and closed only after it has been idle for a while.
func TestPools(t *testing.T) {
	s := newScripted()
	b := New(s)
	b.Idle = time.Millisecond
	use := func(c *config, f func()) {
		t.Helper()
		if err := b.connected(t.Context(), engine.Mount{ID: "m"}, "pg", c, func(context.Context, Connection) error { f(); return nil }); err != nil {
			t.Fatal(err)
		}
	}
	c := &config{Plugin: "scripted", Password: "right"}
	use(c, func() {
		use(c, func() {})
		if s.opened != 1 || len(s.closed) != 0 {
			t.Errorf("%d opened, %d closed, while one is in use", s.opened, len(s.closed))
		}
		for _, change := range []func(*config){func(c *config) { c.Password = "other" }, func(c *config) { c.Resets++ }, func(c *config) { c.URL = "y" }} {
			other := *c
			change(&other)
			before := s.opened
			use(&other, func() {})
			if s.opened != before+1 {
				t.Error("a changed config has the pool of the one before")
			}
			<-s.closed
		}
	})
	<-s.closed
	use(c, func() {})
	<-s.closed
	if s.opened != 5 {
		t.Errorf("%d opened", s.opened)
	}
}

// However many clients request users, one connection stays free for revocation.
func TestClientsLeaveAConnection(t *testing.T) {
	b := New(newScripted())
	defer b.Close()
	c := &config{Plugin: "scripted", MaxOpen: 2}
	err := b.queued(t.Context(), engine.Mount{}, "pg", c, func(context.Context, Connection) error {
		late, cancel := context.WithCancel(t.Context())
		cancel()
		if err := b.queued(late, engine.Mount{}, "pg", c, func(context.Context, Connection) error { return nil }); !errors.Is(err, context.Canceled) {
			t.Errorf("a second client got %v", err)
		}
		return b.connected(t.Context(), engine.Mount{}, "pg", c, func(context.Context, Connection) error { return nil })
	})
	if err != nil {
		t.Error(err)
	}
}

// A typo in a placeholder would be the name of a user, or a password. Braces of JSON and of
// arrays are no placeholders.
func TestPlaceholders(t *testing.T) {
	for text, good := range map[string]bool{
		`CREATE ROLE "{{name}}" PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'`: true,
		`SELECT make('{{username}}', '{{1,2},{3,4}}', '{"a": {"b": {}}}')`:            true,
		`CREATE ROLE "{{name}}" PASSWORD '{{pasword}}'`:                               false,
		`CREATE ROLE "{{name}}" PASSWORD '{{ password }}'`:                            false,
		`CREATE ROLE "{{nmae}}"`:                                                      false,
		`CREATE ROLE app`:                                                             false,
	} {
		if err := CheckSQL("creation_statements", []string{text}); good != (err == nil) {
			t.Errorf("%s: got %v", text, err)
		}
	}
	for field, known := range map[string]string{"revocation_statements": "{{name}}, {{username}}",
		"root_rotation_statements": "{{name}}, {{username}}, {{password}}"} {
		if err := CheckSQL(field, []string{"{{expiration}}"}); err == nil || !strings.HasSuffix(err.Error(), "one of "+known) {
			t.Errorf("%s: got %v", field, err)
		}
	}
}

// A listing that keeps returning the same page is aborted.
func TestPagesEnd(t *testing.T) {
	visits := 0
	err := InPages(func(string) ([]string, error) { return []string{"a", "b"}, nil }, func(string) error { visits++; return nil })
	if !errors.Is(err, errPages) || visits != 2 {
		t.Errorf("got %v after %d visits, want an error after the first page", err, visits)
	}
}

// There are never many pools that nobody uses; closing the backend closes all.
func TestPoolsAreBounded(t *testing.T) {
	s := newScripted()
	b := New(s)
	for i := range maxPools + 3 {
		c := &config{Plugin: "scripted", URL: fmt.Sprint(i)}
		if err := b.connected(t.Context(), engine.Mount{}, "pg", c, func(context.Context, Connection) error { return nil }); err != nil {
			t.Fatal(err)
		}
	}
	for range 3 {
		<-s.closed
	}
	if n := len(b.pools.open); n != maxPools {
		t.Errorf("%d pools are open", n)
	}
	b.Close()
	for range maxPools {
		<-s.closed
	}
}

// By path, the lifetime of connections comes back as it was sent, and not at all if it never was. A response by type has seconds.
func TestLifetimeOfConnections(t *testing.T) {
	for _, c := range []struct{ sent, path, typed string }{
		{"1h", `"max_connection_lifetime":"1h"`, `"max_connection_lifetime":3600`}, {"", `"max_connection_lifetime":3600`,
			`"max_connection_lifetime":3600`}, {neverSent, "", ""},
	} {
		r := &configResponse{Details: connectionDetails{MaxLifetime: (&config{MaxLifetime: engine.Duration(time.Hour), LifetimeSent: c.sent}).lifetime()}}
		for _, answer := range []struct {
			of   any
			want string
		}{{r, c.path}, {r.Typed(), c.typed}, {r, c.path}} {
			text, err := json.Marshal(answer.of)
			if err != nil || !strings.Contains(string(text), answer.want) || strings.Contains(string(text), "lifetime") != (answer.want != "") {
				t.Errorf("sent as %q: %s, %v, want %s", c.sent, text, err, answer.want)
			}
		}
	}
}
