package coretest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/engine/database/redis"
	"github.com/conclave-secrets/conclave/engine/database/webhook"
	"github.com/conclave-secrets/conclave/engine/kv"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testnet"
)

// FakeDB is a database plug-in with in-memory servers. Each server has its own users and root password.
type FakeDB struct {
	Mu    sync.Mutex
	Users map[string]map[string]time.Time // expiry by server and user name
	Down  map[string]bool
}

func (*FakeDB) Names() []string { return []string{"towns"} }

func (*FakeDB) Usernames() database.Usernames {
	return database.Usernames{Template: "u-{{random 20}}", MaxBytes: 40}
}

func (*FakeDB) Check(s database.Settings) (string, error) {
	return s.Username, nil
}
func (t *FakeDB) Open(s database.Settings) (database.Connection, error) { return &fakeConn{t, s}, nil }

func (*FakeDB) Rotate(context.Context, database.Settings, redact.Bytes, []string) error {
	return errors.New("nobody rotates here")
}

// fakeConn is a connection to one server.
type fakeConn struct {
	*FakeDB
	to database.Settings
}

func (r *fakeConn) at(f func(users map[string]time.Time) error) error {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	town := strings.TrimPrefix(r.to.URL, "town://")
	switch {
	case r.Down[town]:
		return &engine.OutsideError{System: town, Why: "it cannot be reached", Cause: ErrDown}
	case string(r.to.Password.Expose()) != "of "+town:
		return &engine.OutsideError{System: town, Why: "the login is refused", Cause: database.ErrLogin}
	case r.Users[town] == nil:
		r.Users[town] = map[string]time.Time{}
	}
	return f(r.Users[town])
}

func (r *fakeConn) Verify(context.Context) error {
	return r.at(func(map[string]time.Time) error { return nil })
}

func (r *fakeConn) Create(_ context.Context, a database.Account) error {
	return r.at(func(users map[string]time.Time) error { users[a.Name] = a.Until; return nil })
}

func (r *fakeConn) Renew(_ context.Context, name string, until time.Time, _ []string) error {
	return r.at(func(users map[string]time.Time) error {
		if _, there := users[name]; !there {
			return &engine.OutsideError{System: r.to.URL, Why: "there is no such user", Refused: true}
		}
		users[name] = until
		return nil
	})
}

func (r *fakeConn) Drop(_ context.Context, name string, _ []string) error {
	return r.at(func(users map[string]time.Time) error { delete(users, name); return nil })
}
func (r *fakeConn) SetPassword(context.Context, string, redact.Bytes, []string) error { return nil }

func (r *fakeConn) Names(_ context.Context, prefix string, visit func(string) error) error {
	return r.at(func(users map[string]time.Time) error {
		for name := range users {
			if strings.HasPrefix(name, prefix) {
				if err := visit(name); err != nil {
					return err
				}
			}
		}
		return nil
	})
}
func (*fakeConn) Close() {}

// UsersOn lists the users of a server.
func (t *FakeDB) UsersOn(town string) []string {
	t.Mu.Lock()
	defer t.Mu.Unlock()
	return slices.Sorted(maps.Keys(t.Users[town]))
}

// NewFakeDB returns a Harness whose config "main" points to the server a.
func NewFakeDB(t *testing.T) (*Harness, *FakeDB) {
	t.Helper()
	all := &FakeDB{Users: map[string]map[string]time.Time{}, Down: map[string]bool{}}
	backend := database.New(all)
	t.Cleanup(backend.Close)
	o := NewWith(t, map[string]engine.Backend{"database": backend})
	o.Must(o.Root, engine.VerbWrite, "sys/mounts/db", `{"type": "database"}`)
	o.PointDBAt("a")
	o.Must(o.Root, engine.VerbWrite, "db/roles/app", `{"db_name": "main", "creation_statements": "MAKE {{name}}", "default_ttl": "1h"}`)
	return o, all
}

func (o *Harness) PointDBAt(town string) *core.Reply {
	o.T.Helper()
	return o.Must(o.Root, engine.VerbWrite, "db/config/main",
		fmt.Sprintf(`{"plugin_name": "towns", "connection_url": "town://%s", "username": "root", "password": "of %s", "allowed_roles": "*"}`, town, town))
}

func (o *Harness) NewDBUser() DBUser {
	o.T.Helper()
	return DBUserOf(o.T, o.Must(o.Root, engine.VerbRead, "db/creds/app", ""))
}

func (o *Harness) RevokeDBUser(u DBUser) {
	o.T.Helper()
	o.Must(o.Root, engine.VerbWrite, "sys/leases/revoke", `{"lease_id": "`+u.Lease+`"}`)
}

// Vendor is an external system with one user, whose passwords a rotation webhook installs.
type Vendor struct {
	Mu           sync.Mutex
	Passwords    []string // the valid ones
	Down         bool
	KeyOnly      bool   // the secret has no field user
	DropInstalls int    // number of installations to drop
	OnVerify     func() // runs while a login is verified
}

func (v *Vendor) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	v.Mu.Lock()
	defer v.Mu.Unlock()
	var q struct {
		Action, Path           string
		Secret, Next, Previous map[string]string
	}
	user, password, _ := r.BasicAuth()
	err := json.NewDecoder(r.Body).Decode(&q)
	switch {
	case user != "conclave" || password != "Hook0password":
		w.WriteHeader(http.StatusUnauthorized)
	case err != nil || v.Down || q.Path != "secret/app/api" || q.Secret["user"] != "billing" && q.Secret != nil && !v.KeyOnly:
		w.WriteHeader(http.StatusInternalServerError)
	case q.Action == "last_used":
		w.WriteHeader(http.StatusNotImplemented)
	case q.Action == "install" && v.DropInstalls > 0:
		v.DropInstalls--
	case q.Action == "install" && !slices.Contains(v.Passwords, q.Next["key"]):
		v.Passwords = append(v.Passwords, q.Next["key"])
	case q.Action == "verify" && !slices.Contains(v.Passwords, q.Next["key"]):
		w.WriteHeader(http.StatusNotFound)
	case q.Action == "verify" && v.OnVerify != nil:
		v.OnVerify()
	case q.Action == "revoke":
		v.Passwords = slices.DeleteFunc(v.Passwords, func(p string) bool { return p == q.Previous["key"] })
	}
}

func (v *Vendor) ValidPasswords() []string {
	v.Mu.Lock()
	defer v.Mu.Unlock()
	return slices.Clone(v.Passwords)
}

// NewVendor returns a Harness with a secret whose field "key" is the vendor's password, and the body of its rotator.
func NewVendor(t *testing.T) (*Harness, *Vendor, string) {
	t.Helper()
	v := &Vendor{Passwords: []string{"first"}}
	server := testnet.Serve(t, v)
	o := NewWith(t, map[string]engine.Backend{"kv": kv.Backend{}})
	o.Must(o.Root, engine.VerbWrite, "secret/data/app/api", `{"data": {"user": "billing", "key": "first"}}`)
	return o, v, fmt.Sprintf(`{"url": %q, "username": "conclave", "password": "Hook0password", "fields": "key", "rotation_period": `+
		`"24h", "grace_period": "1h"}`, server.URL)
}

func (o *Harness) VendorKey() string {
	o.T.Helper()
	raw, err := json.Marshal(o.Must(o.Root, engine.VerbRead, "secret/data/app/api", "").Data)
	var answer struct{ Data map[string]string }
	if err == nil {
		err = json.Unmarshal(raw, &answer)
	}
	if err != nil || answer.Data["user"] != "billing" {
		o.T.Fatalf("read %s, %v", raw, err)
	}
	return answer.Data["key"]
}

// Webhook is an external system whose users the database engine manages through a webhook.
type Webhook struct {
	Mu           sync.Mutex
	Users        map[string]string // passwords by name
	Required     string            // what each new password must contain
	BeforeRotate func()            // runs before the caller's own password is changed
	Tried        []string          // passwords of all login attempts
}

func (s *Webhook) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var q struct{ Action, Name, Password, Prefix, After string }
	user, password, _ := r.BasicAuth()
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	s.Mu.Lock()
	rotating := s.BeforeRotate
	s.BeforeRotate = nil
	s.Mu.Unlock()
	if q.Action == "rotate" && rotating != nil {
		rotating()
	}
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.Tried = append(s.Tried, password)
	switch {
	case s.Users[user] != password:
		w.WriteHeader(http.StatusUnauthorized)
	case q.Password != "" && !strings.Contains(q.Password, s.Required):
		w.WriteHeader(http.StatusUnprocessableEntity)
	case q.Action == "last_used":
		w.WriteHeader(http.StatusNotImplemented)
	case q.Action == "names":
		names := []string{}
		for name := range s.Users {
			if strings.HasPrefix(name, q.Prefix) && name > q.After {
				names = append(names, name)
			}
		}
		slices.Sort(names)
		_ = json.NewEncoder(w).Encode(map[string]any{"names": names})
	case q.Action == "rotate":
		s.Users[user] = q.Password
	case q.Action == "create", q.Action == "set_password":
		s.Users[q.Name] = q.Password
	case q.Action == "drop":
		delete(s.Users, q.Name)
	}
}

func (s *Webhook) Password(name string) string {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return s.Users[name]
}

// NewWebhook returns a Harness, a Webhook, and the body of its config at db/config/hook.
func NewWebhook(t *testing.T) (o *Harness, s *Webhook, config string) {
	t.Helper()
	s = &Webhook{Users: map[string]string{"root": "first", "app": "x"}}
	server := testnet.Serve(t, s)
	b := database.New(webhook.Plugin{}, redis.Plugin{})
	t.Cleanup(b.Close)
	o = NewWith(t, map[string]engine.Backend{"database": b})
	o.Must(o.Root, engine.VerbWrite, "sys/mounts/db", `{"type": "database"}`)
	config = fmt.Sprintf(`{"plugin_name": "webhook", "connection_url": %q, "username": "root", "password": "first", "allowed_roles": "*"}`, server.URL)
	o.Must(o.Root, engine.VerbWrite, "db/config/hook", config)
	o.Must(o.Root, engine.VerbWrite, "db/roles/r", `{"db_name": "hook", "creation_statements": "x"}`)
	return o, s, config
}

// NewWebhookStaticRole returns a Webhook with a static role that alternates between the users v-a and v-b.
func NewWebhookStaticRole(t *testing.T, more string) (*Harness, *Webhook) {
	t.Helper()
	o, s, _ := NewWebhook(t)
	s.Mu.Lock()
	s.Users["v-a"], s.Users["v-b"] = "known", "known"
	s.Mu.Unlock()
	o.Must(o.Root, engine.VerbWrite, "db/static-roles/two",
		`{"db_name": "hook", "username": "v-a", "second_username": "v-b", "rotation_period": "24h", "grace_period": "1h"`+more+`}`)
	return o, s
}

// StaticCredential reads the role of NewWebhookStaticRole.
func (o *Harness) StaticCredential(c core.Caller) (now struct{ Username, Password string }) {
	o.T.Helper()
	raw, err := json.Marshal(o.Must(c, engine.VerbRead, "db/static-creds/two", "").Data)
	if err == nil {
		err = json.Unmarshal(raw, &now)
	}
	if err != nil {
		o.T.Fatal(err)
	}
	return now
}
