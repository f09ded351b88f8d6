package testserver

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A Network is where a server runs.
type Network struct {
	Host  string // the address that the server listens on
	Spawn func(*exec.Cmd) error
	// Dial is how this process reaches the server.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Loopback is this machine's own network.
func Loopback() Network {
	return Network{Host: "127.0.0.1", Spawn: (*exec.Cmd).Start, Dial: new(net.Dialer).DialContext}
}

// Server is a server with a folder of its own.
type Server struct {
	Network  Network // Loopback, unless it is changed before Start
	Port     int
	Password string // random, for the server's superuser
	// Authority is the PEM certificate of the CA that signed the server's certificate for 127.0.0.1 and localhost.
	Authority string
	Env       []string // more environment variables for its programs

	name    string // the product's name, for messages
	dir     string
	as      *syscall.Credential // the user that it runs as; nil for the current one
	process *exec.Cmd
	ended   chan error
	restart func() error // set by Start
}

// The files that New makes.
const (
	Certificate = "server.crt"
	Key         = "server.key"
)

// Log is the name of the file with the server's output.
const Log = "log"

// New creates a server's directory. Call Stop even if the server does not start. It runs as the first of the users that exists,
// because databases refuse to run as root.
func New(name string, users ...string) (s *Server, err error) {
	s = &Server{Network: Loopback(), name: name, ended: make(chan error, 1)}
	if s.as, err = serverUser(append(users, "nobody")); err != nil {
		return nil, err
	}
	addresses, err := testport.Free(1)
	if err != nil {
		return nil, err
	}
	s.Port = int(netip.MustParseAddrPort(addresses[0]).Port())
	drawn := make([]byte, 12)
	if _, err := rand.Read(drawn); err != nil {
		return nil, err
	}
	s.Password = hex.EncodeToString(drawn)
	if s.dir, err = os.MkdirTemp("", "testserver"); err != nil {
		return nil, err
	}
	certificate, key, err := s.certify()
	if err := errors.Join(err, s.chown(s.dir), s.Write(Certificate, certificate), s.Write(Key, key)); err != nil {
		return nil, errors.Join(err, os.RemoveAll(s.dir))
	}
	return s, nil
}

func serverUser(users []string) (*syscall.Credential, error) {
	if os.Getuid() != 0 {
		return nil, nil
	}
	for _, name := range users {
		u, err := user.Lookup(name)
		if err != nil {
			continue
		}
		uid, err := strconv.ParseUint(u.Uid, 10, 32)
		if err != nil {
			return nil, err
		}
		gid, err := strconv.ParseUint(u.Gid, 10, 32)
		return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, err
	}
	return nil, fmt.Errorf("there is no user to run a server as, none of %q", users)
}

// Address is where the server listens.
func (s *Server) Address() string { return net.JoinHostPort(s.Network.Host, strconv.Itoa(s.Port)) }

// Path is where a file of the server is.
func (s *Server) Path(name string) string { return filepath.Join(s.dir, name) }

// Write writes a file that only the server may read.
func (s *Server) Write(name string, text []byte) error {
	if err := os.WriteFile(s.Path(name), text, 0o600); err != nil {
		return err
	}
	return s.chown(s.Path(name))
}

func (s *Server) chown(path string) error {
	if s.as == nil {
		return nil
	}
	return os.Chown(path, int(s.as.Uid), int(s.as.Gid))
}

func (s *Server) command(program string, args []string) *exec.Cmd {
	c := exec.Command(program, args...)
	c.Dir, c.Env = s.dir, append([]string{"PATH=" + os.Getenv("PATH"), "LC_ALL=C", "TZ=UTC"}, s.Env...)
	c.SysProcAttr = &syscall.SysProcAttr{Credential: s.as}
	return c
}

// Run runs a program as the server's user, and waits for it.
func (s *Server) Run(program string, args ...string) error {
	if out, err := s.command(program, args).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", filepath.Base(program), err, out)
	}
	return nil
}

// Start starts the server, and returns when login succeeds.
func (s *Server) Start(login func(context.Context) error, program string, args ...string) error {
	s.restart = func() error { return s.Start(login, program, args...) }
	log, err := os.OpenFile(s.Path(Log), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	if err := s.chown(log.Name()); err != nil {
		return err
	}
	process := s.command(program, args)
	process.Stdout, process.Stderr = log, log
	if err := s.Network.Spawn(process); err != nil {
		return err
	}
	s.process = process
	go func() { s.ended <- process.Wait() }()
	return s.await(login)
}

func (s *Server) await(login func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
	defer cancel()
	return testwait.Poll(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		err := login(ctx)
		cancel()
		if err == nil {
			return nil
		}
		select {
		case ended := <-s.ended:
			s.process = nil
			words, logErr := s.logTail()
			return testwait.Permanent(errors.Join(fmt.Errorf("%s ended: %w\n%s", s.name, errors.Join(err, ended), words), logErr))
		default:
			return fmt.Errorf("%s does not come up: %w", s.name, err)
		}
	})
}

// End stops the server's process with a signal, and keeps its directory. If the server had already exited, the error has the end
// of its log.
func (s *Server) End(by os.Signal) error {
	if s.process == nil {
		return nil
	}
	process := s.process.Process
	s.process = nil
	select {
	case ended := <-s.ended:
		words, err := s.logTail()
		return errors.Join(fmt.Errorf("%s had ended by itself: %v\n%s", s.name, ended, words), err)
	default:
	}
	err := process.Signal(by)
	select {
	case ended := <-s.ended:
		if by == os.Kill { // then its status is always an error
			return err
		}
		return errors.Join(err, ended)
	case <-time.After(testwait.Timeout):
		return errors.Join(err, fmt.Errorf("%s does not end", s.name), process.Kill())
	}
}

// logTail returns the end of the log, which explains a crash.
func (s *Server) logTail() ([]byte, error) {
	const enough = 16 << 10
	log, err := os.ReadFile(s.Path(Log))
	return log[max(0, len(log)-enough):], err
}

// Stop stops the server with a signal that also closes its sessions, and removes its directory.
func (s *Server) Stop(by os.Signal) error { return errors.Join(s.End(by), os.RemoveAll(s.dir)) }

// Logged reports whether the server's log has a text.
func (s *Server) Logged(t testing.TB, text string) bool {
	t.Helper()
	log, err := os.ReadFile(s.Path(Log))
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Contains(log, []byte(text))
}
