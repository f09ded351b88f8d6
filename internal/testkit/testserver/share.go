package testserver

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// A Shared is a server that all tests of a process share. It starts on first use.
type Shared[S interface{ Stop() error }] struct {
	start func() (S, error)

	mu      sync.Mutex
	started bool
	server  S
	err     error // of the start
}

// Share returns a Shared for the server that start creates.
func Share[S interface{ Stop() error }](start func() (S, error)) *Shared[S] {
	return &Shared[S]{start: start}
}

// Get returns the shared server. Tests must not interfere with each other.
func (s *Shared[S]) Get(t testing.TB) S {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.started {
		s.started = true
		s.server, s.err = s.start()
	}
	Need(t, s.err)
	return s.server
}

// Own returns a server for this test alone, into which it may inject faults.
func (s *Shared[S]) Own(t testing.TB) S {
	t.Helper()
	own, err := s.start()
	Need(t, err)
	t.Cleanup(func() {
		if err := own.Stop(); err != nil {
			t.Error(err)
		}
	})
	return own
}

// Need fails a test whose server did not start, or skips it if the program is missing.
func Need(t testing.TB, err error) {
	t.Helper()
	if missing, ok := errors.AsType[*missingError](err); ok {
		testenv.Missing(t, missing.program)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Missing reports whether a server did not start because it is not installed.
func Missing(err error) bool {
	var missing *missingError
	return errors.As(err, &missing)
}

// Stop stops the server, if it was started.
func (s *Shared[S]) Stop() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.started || s.err != nil {
		return nil
	}
	s.started = false
	return s.server.Stop()
}

// Main runs a package's tests and then calls the stop functions, which must accept that no server was started. Call it from
// TestMain.
func Main(m *testing.M, stop ...func() error) int {
	code := m.Run()
	for _, f := range stop {
		if err := f(); err != nil {
			fmt.Fprintln(os.Stderr, "FAIL:", err)
			code = 1
		}
	}
	return code
}

type missingError struct{ program string }

func (e *missingError) Error() string {
	return e.program + " is not installed (scripts/test-deps installs it)"
}

// Program is testenv.Program for code that has no test at hand; pass its error to Need. In a basic run it finds
// nothing, so that no result depends on what the machine has installed.
func Program(name string, patterns ...string) (string, error) {
	path, found := testenv.Find(name, patterns...)
	if !found || testenv.BasicRun() {
		return "", &missingError{name}
	}
	return path, nil
}
