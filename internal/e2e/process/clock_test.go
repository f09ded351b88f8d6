package process_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// awaitOutput repeats a command until it exits with code and prints text.
func (s shell) awaitOutput(code int, text string, args ...string) {
	s.t.Helper()
	testwait.For(s.t, fmt.Sprintf("%q exits with %d and prints %q", args, code, text), func(context.Context) error {
		if got := s.run(args...); got.code != code || !strings.Contains(got.out+got.err, text) {
			return fmt.Errorf("got %+v", got)
		}
		return nil
	})
}

func stopAll(t *testing.T, nodes ...*testprocess.Node) {
	t.Helper()
	for _, n := range nodes {
		if err := n.Terminate(); err != nil {
			t.Fatal(err)
		}
	}
}

// An operator advances cluster time that is behind. After an unseal with clocks that were ahead, clients with correct clocks are served.
func TestOperatorClock(t *testing.T) {
	testenv.Extended(t) // it links a second binary
	t.Parallel()
	faulty, err := testprocess.BuildWithFaultClock(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "clock")
	setClocks := func(offset time.Duration) {
		t.Helper()
		if err := os.WriteFile(file+".new", fmt.Appendf(nil, "%d 0\n", offset), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(file+".new", file); err != nil {
			t.Fatal(err)
		}
	}
	setClocks(-3 * time.Hour)
	c := startCluster(t, testprocess.Options{Binary: faulty, Nodes: 3, Env: func(int) []string { return []string{"CONCLAVE_FAULT_CLOCK=" + file} }})
	mustPut(t, clientOf(t, c), "kept", "v")
	sh := shellOf(t, c.Nodes[1], c.RootToken)
	token := sh.run("write", "auth/token/create", "ttl=1h", "policies=default", "--field", "token")
	token.wants(t, 0)
	user := sh.with("CONCLAVE_TOKEN=" + strings.TrimSpace(token.out))

	setClocks(3 * time.Hour)
	sh.awaitOutput(0, " behind", "operator", "clock")
	sh.run("operator", "clock", "--advance", "--yes").wants(t, 5, "ahead of this machine")
	setClocks(0)
	user.awaitOutput(3, "", "write", "sys/clock/advance", "confirm=true")
	user.awaitOutput(0, "", "read", "auth/token/lookup-self")
	sh.awaitOutput(0, "in sync", "operator", "clock", "--advance", "--yes")
	user.run("read", "auth/token/lookup-self").wants(t, 3)

	stopAll(t, c.Nodes...)
	setClocks(3 * time.Hour)
	revive(t, c.Nodes...)
	mustPut(t, clientOf(t, c), "ahead", "v")
	setClocks(0)
	sh.awaitOutput(0, "10 % slower", "operator", "clock")
	sh.run("operator", "clock", "--advance", "--yes").wants(t, 5, "cannot be set back")
	sh.awaitOutput(9, "Cluster time is", "operator", "diagnose")
	for _, n := range c.Nodes {
		shellOf(t, n, c.RootToken).awaitOutput(0, "", "kv", "get", "kept")
	}
}

// members names a node that is down, also after the others have restarted, and no restart is logged as a failed authentication.
func TestRestartsKeepNamesAndWarnOfNoStranger(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 3})
	down, rest := c.Nodes[2], c.Nodes[:2]
	// This is what a node sees of a peer that is stopped during the handshake.
	aborted, err := net.Dial("tcp", rest[0].Peer)
	if err == nil {
		err = aborted.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "the name is saved", func(context.Context) error {
		saved, err := os.ReadFile(filepath.Join(rest[0].DataDir, "identity.json"))
		if err == nil && !strings.Contains(string(saved), `"`+down.Name+`"`) {
			err = fmt.Errorf("%s is not in the identity file", down.Name)
		}
		return err
	})
	stopAll(t, c.Nodes...)
	revive(t, rest...)
	shellOf(t, rest[0], c.RootToken).awaitOutput(0, down.Name, "operator", "members")
	for _, n := range c.Nodes {
		if log, err := os.ReadFile(n.LogFile); err != nil || strings.Contains(string(log), "rejected a peer") {
			t.Errorf("%s: %v\n%s", n.Name, err, log)
		}
	}
}

// diagnose and status name the auto-unseal provider for which a node stays sealed.
func TestFailingUnsealProviderIsNamed(t *testing.T) {
	t.Parallel()
	key := filepath.Join(t.TempDir(), "unseal.key")
	setKey := func(digits string) {
		t.Helper()
		if err := os.WriteFile(key, []byte(strings.Repeat(digits, 4)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	setKey("0123456789abcdef")
	c := startCluster(t, testprocess.Options{Nodes: 1, Args: []string{"--unseal-key-file", key}})
	n := c.Nodes[0]
	testwait.For(t, "the root key is stored", func(context.Context) error {
		_, err := os.Stat(filepath.Join(n.DataDir, "unseal.json"))
		return err
	})
	stopAll(t, n)
	setKey("fedcba9876543210")
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	sh := shellOf(t, n, c.RootToken)
	sh.awaitOutput(10, "Auto-unseal fails with the provider ", "operator", "diagnose")
	sh.awaitOutput(2, "fails with ", "status")
}
