// Package testredis runs Redis servers for tests, with TLS. They start so fast that each
// test has its own. Start at Start; internal/testkit/testserver runs them.
package testredis

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/gomodule/redigo/redis"

	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
)

// Superuser is the name of the server's first user.
const Superuser = "admin"

// Server is a running server. Its Password is that of Superuser.
type Server struct {
	*testserver.Server
	program string
}

// The files in which a server keeps its users.
const (
	Config = "redis.conf"
	Users  = "users.acl"
)

// Start starts a server for a test. users is one of the files above, and lines are extra configuration.
func Start(t testing.TB, users string, lines ...string) *Server {
	t.Helper()
	program, err := testserver.Program("redis-server")
	testserver.Need(t, err)
	made, err := testserver.New("Redis", "redis")
	testserver.Need(t, err)
	s := &Server{made, program}
	t.Cleanup(func() {
		if err := s.Stop(syscall.SIGTERM); err != nil {
			t.Error(err)
		}
	})
	first := fmt.Sprintf("user default off\nuser %s on >%s ~* &* +@all\n", Superuser, s.Password)
	config := fmt.Sprintf("bind 127.0.0.1\nport 0\ntls-port %d\ntls-cert-file %s\ntls-key-file %s\ntls-auth-clients no\nsave \"\"\n",
		s.Port, s.Path(testserver.Certificate), s.Path(testserver.Key))
	if users == Users {
		testserver.Need(t, s.Write(Users, []byte(first)))
		config += "aclfile " + s.Path(Users) + "\n"
	} else {
		config += first
	}
	config += strings.Join(lines, "\n")
	testserver.Need(t, s.Write(Config, []byte(config)))
	s.start(t)
	return s
}

func (s *Server) start(t testing.TB) {
	t.Helper()
	testserver.Need(t, s.Server.Start(func(ctx context.Context) error { return s.Login(ctx, Superuser, s.Password) }, s.program, s.Path(Config)))
}

// Restart kills the server and starts it again.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	testserver.Need(t, s.End(syscall.SIGKILL))
	s.start(t)
}

// URL returns the connection URL for the engine.
func (s *Server) URL() string { return fmt.Sprintf("rediss://127.0.0.1:%d", s.Port) }

func (s *Server) connect(ctx context.Context, name, password string) (redis.Conn, error) {
	return redis.DialContext(ctx, "tcp", fmt.Sprintf("127.0.0.1:%d", s.Port), redis.DialUseTLS(true),
		redis.DialTLSConfig(&tls.Config{InsecureSkipVerify: true}),
		redis.DialUsername(name), redis.DialPassword(password))
}

// Login tries to log in as a user.
func (s *Server) Login(ctx context.Context, name, password string) error {
	c, err := s.connect(ctx, name, password)
	if err != nil {
		return err
	}
	return c.Close()
}

// Session opens a user's session, which is closed with the test.
func (s *Server) Session(t testing.TB, name, password string) redis.Conn {
	t.Helper()
	c, err := s.connect(t.Context(), name, password)
	testserver.Need(t, err)
	t.Cleanup(func() { _ = c.Close() }) // the server may have closed it
	return c
}

// Kept reports whether one of the server's files contains text.
func (s *Server) Kept(t testing.TB, text string) bool {
	t.Helper()
	for _, name := range []string{Config, Users, testserver.Log} {
		file, err := os.ReadFile(s.Path(name))
		if err != nil && !os.IsNotExist(err) {
			t.Fatal(err)
		}
		if strings.Contains(string(file), text) {
			return true
		}
	}
	return false
}
