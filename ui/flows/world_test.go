//go:build unix

package flows

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testbrowser"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/ui/relay"
)

// Shared by all tests. They run sequentially, each with its own names.
var (
	binary  string
	browser *testbrowser.Browser
	common  *testprocess.Cluster
)

func TestMain(m *testing.M) {
	if testenv.LeftToShard("browser") {
		return
	}
	if err := runAll(m); errors.Is(err, testbrowser.ErrMissing) {
		m.Run() // each test reports that it is skipped
	} else if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runAll(m *testing.M) (err error) {
	dir, err := os.MkdirTemp("", "flows-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }() // the browser's processes may still be writing as they die
	if browser, err = testbrowser.Start(filepath.Join(dir, "browser")); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, browser.Close()) }()
	if binary, err = testprocess.Build(context.Background(), dir); err != nil {
		return err
	}
	if common, err = testprocess.Start(context.Background(), testprocess.Options{Binary: binary, Dir: dir, Nodes: 3}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, common.Stop()) }()
	m.Run()
	return nil
}

type object = map[string]any

// A world is one test's view of a cluster.
type world struct {
	t       *testing.T
	cluster *testprocess.Cluster
	root    *client.Client
	origin  string // proxies to the nodes round-robin
}

func newWorld(t *testing.T) *world {
	testenv.Program(t, "chromium")
	return worldOf(t, common)
}

// ownWorld is for a test that needs its own cluster, because it changes the keys or counts everything in it.
func ownWorld(t *testing.T, nodes int, args ...string) *world {
	t.Helper()
	testenv.Program(t, "chromium")
	cluster, err := testprocess.Start(t.Context(), testprocess.Options{Binary: binary, Dir: t.TempDir(), Nodes: nodes, Args: args})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cluster.Stop(); err != nil {
			t.Error(err)
		}
	})
	w := worldOf(t, cluster)
	w.awaitOutside("the feature level of this release", func(ctx context.Context) bool {
		status, err := w.root.Status(ctx)
		return err == nil && status.FeatureLevel == fsm.FeatureLevel
	})
	return w
}

func worldOf(t *testing.T, cluster *testprocess.Cluster) *world {
	t.Helper()
	testenv.KeepLogs(t, filepath.Dir(cluster.Nodes[0].LogFile))
	w := &world{t: t, cluster: cluster}
	var nodes []string
	for _, n := range cluster.Nodes {
		nodes = append(nodes, n.HTTP)
	}
	server, err := relay.New(nodes, cluster.CAFile())
	w.must(err)
	port, err := net.Listen("tcp", "127.0.0.1:0")
	w.must(err)
	go func() { _ = server.Serve(port) }() // it ends with Close
	w.origin = "http://" + port.Addr().String()
	w.root, err = cluster.Client()
	w.must(err)
	t.Cleanup(func() { w.must(errors.Join(server.Close(), w.root.Close())) })
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// write writes to the API as root.
func (w *world) write(path string, body object) *client.Answer {
	w.t.Helper()
	answer, err := w.root.Paths.Write(w.t.Context(), path, body, client.PathOptions{})
	w.must(err)
	return answer
}

// read reads from the API as root.
func (w *world) read(path string, out any) {
	w.t.Helper()
	answer, err := w.root.Paths.Read(w.t.Context(), path, client.PathOptions{})
	w.must(err)
	w.must(answer.Decode(out))
}

// put stores a secret in the mount secret/, from alternating names and values.
func (w *world) put(path string, pairs ...string) {
	w.t.Helper()
	data := object{}
	for i := 0; i < len(pairs); i += 2 {
		data[pairs[i]] = pairs[i+1]
	}
	w.write("secret/data/"+path, object{"data": data})
}

// has checks the current version of a secret, given as "name=value name=value".
func (w *world) has(path, want string) {
	w.t.Helper()
	var secret struct{ Data object }
	w.read("secret/data/"+path, &secret)
	if got := strings.TrimSuffix(strings.TrimPrefix(fmt.Sprint(secret.Data), "map["), "]"); got != strings.ReplaceAll(want, "=", ":") {
		w.t.Fatalf("%s has %q, want %q", path, got, want)
	}
}

const password = "correct horse"

// user creates a userpass user with a policy of the same name.
func (w *world) user(name, rules string) {
	w.t.Helper()
	var logins object
	w.read("sys/auth", &logins)
	if logins["userpass/"] == nil {
		w.write("sys/auth/userpass", object{"type": "userpass"})
	}
	w.write("sys/policies/acl/"+name, object{"policy": rules})
	w.write("auth/userpass/users/"+name, object{"password": password, "token_policies": name})
}

// anonymous returns a browser that is not signed in.
func (w *world) anonymous() *testbrowser.Tab { return browser.NewTab(w.t) }

// admin returns a browser that is signed in with the root token through a link.
func (w *world) admin() *testbrowser.Tab {
	w.t.Helper()
	link, err := cli.SignInLink(w.t.Context(), w.root, w.origin, w.cluster.RootToken, time.Hour)
	w.must(err)
	tab := w.anonymous()
	tab.Go(link)
	tab.Sees("Sign out")
	return tab
}

// signIn fills in the form that the tab shows.
func signIn(tab *testbrowser.Tab, name string) {
	tab.Fill("Name", name)
	tab.Fill("Password", password)
	tab.Click("Sign in")
}

// person returns a browser in which a user is signed in.
func (w *world) person(name string) *testbrowser.Tab {
	w.t.Helper()
	tab := w.anonymous()
	tab.Go(w.origin + "/ui/")
	signIn(tab, name)
	tab.Sees("Sign out")
	return tab
}

// kill stops a node until the end of the test.
func (w *world) kill(n *testprocess.Node) {
	w.t.Helper()
	w.must(n.Kill())
	w.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
		defer cancel()
		select {
		case <-n.Exited():
			w.must(n.Start())
		default: // the test has started it
		}
		w.must(n.Unseal(ctx))
		w.must(w.cluster.AwaitVoters(ctx, len(w.cluster.Nodes)))
	})
}

// leaderDies kills the leader, and returns when the others serve again.
func (w *world) leaderDies() {
	w.t.Helper()
	leader, err := w.cluster.Leader(w.t.Context())
	w.must(err)
	w.put("alive", "k", "v")
	w.kill(leader)
	for _, n := range w.cluster.Nodes {
		if n != leader {
			w.must(n.AwaitRead(w.t.Context(), "alive"))
		}
	}
}
