package rabbitmq

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/engine/database/dbtest"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testrabbitmq"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

func TestMain(m *testing.M) { os.Exit(testrabbitmq.Main(m)) }

func superuser(s *testrabbitmq.Server) database.Settings {
	return database.Settings{URL: s.URL(), Username: testrabbitmq.Superuser, Password: redact.New([]byte(s.Password)), Authority: s.Authority}
}

const (
	everything = `{"/": {"configure": ".*", "write": ".*", "read": ".*"}}`
	manager    = `{"tags": "management", "vhosts": ` + everything + `}`
)

// The plug-in keeps its contract on a real server.
func TestPlugin(t *testing.T) {
	s := testrabbitmq.Get(t)
	settings := superuser(s)
	var roots atomic.Int64
	dbtest.Test(t, dbtest.Target{
		Plugin: Plugin{}, Settings: settings,
		At: func(address string) database.Settings {
			at := settings
			at.URL = "https://" + address
			return at
		},
		Creation: []string{manager},
		Broken:   []string{`{"tags": "management", "vhosts": {"nowhere": {}}}`},
		Endless:  true,
		NewRoot: func(t testing.TB) database.Settings {
			root := settings
			root.Username, root.Password = fmt.Sprintf("root%d", roots.Add(1)), redact.New([]byte("Root0password"))
			create(t, s, account(root.Username, "Root0password", `{"tags": "administrator"}`))
			return root
		},
		Session: func(t testing.TB, name, password string) func() error {
			session, err := s.Connect(name, password)
			if err != nil {
				t.Fatal(err)
			}
			return session.Close
		},
		Login:  s.Login,
		Logged: s.Logged,
	})
}

func connect(t testing.TB, s database.Settings) database.Connection {
	t.Helper()
	c, err := Plugin{}.Open(s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func account(name, password, statement string) database.Account {
	return database.Account{Name: name, Password: redact.New([]byte(password)), Until: time.Now().Add(time.Hour), Statements: []string{statement}}
}

// create makes a user as the superuser, and returns the connection.
func create(t testing.TB, s *testrabbitmq.Server, a database.Account) database.Connection {
	t.Helper()
	c := connect(t, superuser(s))
	if err := c.Create(t.Context(), a); err != nil {
		t.Fatal(err)
	}
	return c
}

// A messaging-only user has no API access, but its new password can still be verified. A password change leaves the rest of the
// user unchanged, and dropping it ends its sessions.
func TestMessages(t *testing.T) {
	s := testrabbitmq.Get(t)
	c := create(t, s, account("sender", "First0password",
		`{"vhosts": {"/": {"configure": "^{{name}}-", "write": "^amq\\.topic$"}}, "vhost_topics": {"/": {"amq.topic": {"write": "^own\\."}}}}`))
	if err := c.SetPassword(t.Context(), "sender", redact.New([]byte("Second0password")), nil); err != nil {
		t.Fatal(err)
	}
	own := superuser(s)
	own.Username = "sender"
	for password, want := range map[string]error{"First0password": database.ErrLogin, "Second0password": nil} {
		own.Password = redact.New([]byte(password))
		if err := connect(t, own).Verify(t.Context()); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", password, err, want)
		}
	}

	session, err := s.Connect("sender", "Second0password")
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close()
	ended := session.NotifyClose(make(chan *amqp.Error, 1))
	for _, try := range []struct {
		queue, key string
		good       bool
	}{{"sender-own", "own.a", true}, {"other", "own.a", false}, {"sender-own", "other", false}} {
		if err := send(session, try.queue, try.key); try.good != (err == nil) {
			t.Errorf("%+v: got %v", try, err)
		}
	}
	if err := c.Drop(t.Context(), "sender", nil); err != nil {
		t.Fatal(err)
	}
	testwait.Receive(t, "the session of a dropped user ends", ended)
}

// send makes a queue, and sends a message to an exchange for topics.
func send(session *amqp.Connection, queue, key string) error {
	c, err := session.Channel()
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := c.QueueDeclare(queue, false, true, true, false, nil); err != nil {
		return err
	}
	if err := c.Confirm(false); err != nil {
		return err
	}
	refused := c.NotifyClose(make(chan *amqp.Error, 1))
	sent, err := c.PublishWithDeferredConfirm("amq.topic", key, false, false, amqp.Publishing{})
	if err != nil {
		return err
	}
	select {
	case <-sent.Done():
		return nil
	case err := <-refused:
		return err
	}
}

// Errors say what to do, and quote no password.
func TestErrors(t *testing.T) {
	s := testrabbitmq.Get(t)
	c := create(t, s, account("guest-manager", "Guest0password", manager))
	for statement, words := range map[string]string{
		"nonsense": "must be a JSON object", manager + manager: "must be a JSON object", `{"vhost": {}}`: "must be a JSON object",
		`{"vhosts": {"nowhere": {}}}`: "vhost_or_user_not_found", `{"vhosts": {"/": {"read": "("}}}`: "invalid_regexp",
	} {
		err := c.Create(t.Context(), account("quoted", "Quoted0password", statement))
		if err == nil || !strings.Contains(err.Error(), words) || strings.Contains(fmt.Sprintf("%+v", err), "Quoted0") {
			t.Errorf("%s: got %v, want %s", statement, err, words)
		}
	}
	weak, wrong := superuser(s), superuser(s)
	weak.Username, weak.Password = "guest-manager", redact.New([]byte("Guest0password"))
	if err := connect(t, weak).Create(t.Context(), account("quoted", "Quoted0password", manager)); err == nil ||
		!strings.Contains(err.Error(), "tag administrator") {
		t.Errorf("without the tag: %v", err)
	}
	wrong.URL += "/elsewhere"
	if err := connect(t, wrong).Drop(t.Context(), "guest-manager", nil); err == nil {
		t.Error("a user is taken for gone where there is no API")
	}
}

// Settings that cannot work are rejected without repeating what they say.
func TestCheck(t *testing.T) {
	for url, good := range map[string]bool{
		"https://h": true, "https://h:15671/": true, "https://h/rabbit": true, "http://localhost:15672": true,
		"": false, "amqps://h": false, "http://h:15672": false, "https://u:Inline0password@h": false, "https://h?x=Nonsense0": false,
	} {
		_, err := Plugin{}.Check(database.Settings{URL: url, Username: "u"})
		if good != (err == nil) || err != nil && (strings.Contains(err.Error(), "Inline0") || strings.Contains(err.Error(), "Nonsense0")) {
			t.Errorf("%q: got %v", url, err)
		}
	}
}
