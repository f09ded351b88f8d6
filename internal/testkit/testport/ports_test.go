package testport

import (
	"context"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
)

// childVariable has the test binary ask for ports as another process would.
const childVariable = "CONCLAVE_TESTPORT_CHILD"

func TestMain(m *testing.M) {
	if os.Getenv(childVariable) == "" {
		os.Exit(m.Run())
	}
	addresses, err := Free(200)
	if err != nil {
		panic(err)
	}
	os.Stdout.WriteString(strings.Join(addresses, "\n"))
}

// No two servers are given the same port, though none listens on it yet, and though another
// process asks, too. (Of so many drawn at random, some would be the same.)
func TestPortsAreGivenOnce(t *testing.T) {
	seen := map[string]bool{}
	give := func(addresses []string) {
		t.Helper()
		for _, a := range addresses {
			if seen[a] {
				t.Errorf("%s is given twice", a)
			}
			seen[a] = true
		}
	}
	for range 300 {
		addresses, err := Free(3)
		if err != nil {
			t.Fatal(err)
		}
		if len(addresses) != 3 {
			t.Fatalf("got %v, want three", addresses)
		}
		give(addresses)
	}
	for range 5 {
		child := exec.Command(os.Args[0])
		child.Env = append(os.Environ(), childVariable+"=1")
		out, err := child.Output()
		if err != nil {
			t.Fatal(err)
		}
		others := strings.Fields(string(out))
		if len(others) != 200 {
			t.Fatalf("another process got %d ports, want 200", len(others))
		}
		for _, a := range others {
			if seen[a] {
				t.Errorf("%s is given to two processes", a)
			}
		}
	}
}

// A port can be used at once, although other goroutines start processes, which briefly inherit the sockets that probe it.
func TestPortsAreFreeWhileProcessesStart(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	var starting sync.WaitGroup
	defer starting.Wait()
	defer stop()
	for range 4 {
		starting.Go(func() {
			for ctx.Err() == nil {
				if err := exec.Command("true").Run(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for range 1500 {
		l, err := net.Listen("tcp", One(t))
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
