package runcmd

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// cluster serves a secret with the field v, and database users. It returns the CLI settings for reaching it.
func cluster(t *testing.T, d *dispenser, s *shelf) (inv *cli.Invocation, out, said *bytes.Buffer) {
	t.Helper()
	d.revoked, d.changed = map[string]int{}, make(chan struct{}, 1)
	return clitest.Reach(t, func(g *grpc.Server) {
		conclavev1.RegisterPathsServer(g, d)
		conclavev1.RegisterLeasesServer(g, d)
		conclavev1.RegisterSecretsServer(g, s)
	})
}

// nobody returns an address that refuses connections for the duration of the test.
func nobody(t *testing.T) string {
	t.Helper()
	s, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Close(s) })
	syscall.CloseOnExec(s)
	if err := syscall.Bind(s, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil { // and nobody listens
		t.Fatal(err)
	}
	bound, err := syscall.Getsockname(s)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint("127.0.0.1:", bound.(*syscall.SockaddrInet4).Port)
}

// ends returns a command's result, and fails the test if it hangs.
func ends(t *testing.T, run func() error) error {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- run() }()
	return testwait.Receive(t, "the command ends", done)
}

// No database user is left behind, however a command ends or fails to start. A usage error is reported before one is created.
func TestNoUserIsLeftOfACommand(t *testing.T) {
	script := filepath.Join(t.TempDir(), "script")
	if err := os.WriteFile(script, []byte("exit 0"), 0o700); err != nil {
		t.Fatal(err)
	}
	exits := []string{"sh", "-c", "exit 5"}
	const user = "database/creds/app"
	for name, c := range map[string]struct {
		r    runRequest
		code int
		made int
	}{
		"it ends":                     {runRequest{secrets: []string{user}, command: exits}, 5, 1},
		"a signal ends it":            {runRequest{secrets: []string{user}, command: []string{"sh", "-c", "kill -KILL $$"}}, 137, 1},
		"another secret is missing":   {runRequest{secrets: []string{user, "database/creds/none"}, command: exits}, exit.NotFound, 1},
		"another one was deleted":     {runRequest{secrets: []string{user, "/team/data/deleted"}, command: exits}, exit.NotFound, 1},
		"another one has no fields":   {runRequest{secrets: []string{user, "/team/text"}, command: exits}, exit.Server, 1},
		"two have the same variable":  {runRequest{secrets: []string{user, "PASSWORD=app/db#v"}, command: exits}, exit.Usage, 1},
		"it cannot be run":            {runRequest{secrets: []string{user}, command: []string{script}}, exit.CannotRun, 1},
		"there is no such command":    {runRequest{secrets: []string{user}, command: []string{"no-such-command"}}, exit.NoCommand, 0},
		"--signal without --watch":    {runRequest{secrets: []string{user}, command: exits, signal: "HUP"}, exit.Usage, 0},
		"--signal that is none":       {runRequest{secrets: []string{user}, command: exits, signal: "NONE", watch: true}, exit.Usage, 0},
		"--offline with such a user":  {runRequest{secrets: []string{user}, command: exits, offline: time.Hour}, exit.Usage, 0},
		"--offline that is negative":  {runRequest{secrets: []string{"app/db"}, command: exits, offline: -time.Hour}, exit.Usage, 0},
		"--prefix that is no name":    {runRequest{secrets: []string{user}, command: exits, prefix: "1-"}, exit.Usage, 0},
		"--env beside a secret":       {runRequest{secrets: []string{user}, command: exits, project: projectFlags{env: "staging"}}, exit.Usage, 0},
		"--project beside a secret":   {runRequest{secrets: []string{user}, command: exits, project: projectFlags{file: "x"}}, exit.Usage, 0},
		"--project that is not there": {runRequest{command: exits, project: projectFlags{file: script + ".hcl"}}, exit.Usage, 0},
	} {
		d, s := &dispenser{}, &shelf{}
		s.put("swordfish")
		inv, _, _ := cluster(t, d, s)
		if err := ends(t, func() error { return run(inv, c.r) }); exit.Code(err) != c.code || d.made != c.made {
			t.Errorf("%s: exit code %d, %v, and %d users; want %d and %d", name, exit.Code(err), err, d.made, c.code, c.made)
		}
		if got, want := d.gone(t), strings.Repeat("lease-1", c.made); got != want {
			t.Errorf("%s: %q are revoked, want %q", name, got, want)
		}
	}
}

// All users created for a command are revoked with it, and all its secrets are watched.
func TestAllOfACommand(t *testing.T) {
	d := &dispenser{}
	inv, _, _ := cluster(t, d, &shelf{})
	r := runRequest{secrets: []string{"A_=database/creds/app", "B_=/database/creds/app"}, command: []string{"sh", "-c", `test "$A_USERNAME" != "$B_USERNAME"`}}
	if err := ends(t, func() error { return run(inv, r) }); err != nil || d.gone(t) != "lease-1 lease-2" {
		t.Errorf("%v, and %q are revoked", err, d.gone(t))
	}

	file := filepath.Join(t.TempDir(), "both")
	var watched atomic.Int32
	s := &shelf{watched: func() error {
		if watched.Add(1) == 2 {
			if err := os.WriteFile(file, nil, 0o600); err != nil {
				t.Error(err)
			}
		}
		return clitest.Refuse(codes.PermissionDenied, conclavev1.Reason_REASON_DENIED)
	}}
	s.put("swordfish")
	inv, _, said := cluster(t, &dispenser{}, s)
	r = runRequest{secrets: []string{"A_=app/db", "B_=app/mail"}, command: []string{"sh", "-c", "until test -e " + file + "; do :; done"},
		watch: true, signal: "HUP"}
	if err := ends(t, func() error { return run(inv, r) }); err != nil || watched.Load() != 2 {
		t.Errorf("%v, %d are watched, and it said %q", err, watched.Load(), said)
	}
}

// A command whose database user expires is restarted automatically with a new one.
func TestUsersAreKeptWhileACommandRuns(t *testing.T) {
	d := &dispenser{lives: []time.Duration{100 * time.Millisecond}}
	inv, _, said := cluster(t, d, &shelf{})
	r := runRequest{secrets: []string{"database/creds/app"}, command: []string{"sh", "-c", `test "$USERNAME" = user-1 && exec sleep 60; exit 7`}}
	if err := ends(t, func() error { return run(inv, r) }); exit.Code(err) != 7 || d.gone(t) != "lease-1 lease-2" {
		t.Errorf("%v, revoked are %q, and it said %q", err, d.gone(t), said)
	}
}

// The timestamps of a rotated password do not become variables. Ordinary secrets at a similar path keep all their fields.
func TestSecretsNamedLikeRotatedOnes(t *testing.T) {
	inv, _, _ := cluster(t, &dispenser{}, &shelf{})
	r := runRequest{secrets: []string{"/team/static-creds/ann"}, command: []string{"sh", "-c", `test "$PASSWORD $PIN" = "p 1"`}, mask: true}
	if err := ends(t, func() error { return run(inv, r) }); err != nil {
		t.Error(err)
	}
}

// With a project file, secrets are masked in the output and plain settings are not. Flags that name variables do not apply.
func TestRunOfAProject(t *testing.T) {
	file := filepath.Join(t.TempDir(), "conclave.hcl")
	if err := os.WriteFile(file,
		[]byte("env {\n  URL   = \"db://{{conclave:app/db#v}}@host\"\n  LEVEL = \"info-level\"\n  LATER = { from = \"{{conclave:app/db#none}}\", "+
			"default = \"fallback\" }\n}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := &shelf{}
	s.put("swordfish")
	inv, out, _ := cluster(t, &dispenser{}, s)
	r := runRequest{command: []string{"sh", "-c", `echo "$URL $LEVEL $LATER"; echo swordfish; test -z "$CONCLAVE_TOKEN"`},
		project: projectFlags{file: file}, mask: true}
	t.Setenv("CONCLAVE_TOKEN", "hvs.mine")
	if err := ends(t, func() error { return run(inv, r) }); err != nil || out.String() != "******** info-level fallback\n********\n" {
		t.Errorf("%v, and it printed %q", err, out)
	}
	t.Chdir(filepath.Dir(file))
	r.project = projectFlags{}
	out.Reset()
	if err := ends(t, func() error { return run(inv, r) }); err != nil || !strings.HasPrefix(out.String(), "******** info-level") {
		t.Errorf("in the folder of the file: %v, and it printed %q", err, out)
	}
	r.prefix = "DB_"
	if err := ends(t, func() error { return run(inv, r) }); exit.Code(err) != exit.Usage {
		t.Errorf("with --prefix: %v", err)
	}
	gone := t.TempDir()
	t.Chdir(gone)
	if err := os.Remove(gone); err != nil {
		t.Fatal(err)
	}
	r.prefix = ""
	if err := ends(t, func() error { return run(inv, r) }); exit.Code(err) != exit.Server {
		t.Errorf("in a folder that is gone: %v", err)
	}
}

// With --offline, a command that has run once starts without a network while the cache is valid.
func TestRunOffline(t *testing.T) {
	s := &shelf{}
	s.put("swordfish")
	inv, out, said := cluster(t, &dispenser{}, s)
	r := runRequest{secrets: []string{"app/db"}, command: []string{"sh", "-c", `test "$V" = swordfish && echo good`}, mask: true, offline: time.Hour}
	if err := ends(t, func() error { return run(inv, r) }); err != nil || out.String() != "good\n" || said.Len() > 0 {
		t.Fatalf("%v, it printed %q and said %q", err, out, said)
	}
	inv.Addresses = []string{nobody(t)}
	inv.Timeout = 200 * time.Millisecond
	out.Reset()
	if err := ends(t, func() error { return run(inv, r) }); err != nil || out.String() != "good\n" ||
		!strings.Contains(said.String(), "using secrets cached at") {
		t.Errorf("without a network: %v, it printed %q and said %q", err, out, said)
	}
	r.secrets = []string{"app/mail"}
	if err := ends(t, func() error { return run(inv, r) }); exit.Code(err) != exit.Server ||
		!strings.Contains(fmt.Sprint(err), "the --offline cache is not usable") {
		t.Errorf("without a network, and other secrets: %v", err)
	}
	r.offline = 0
	if err := ends(t, func() error { return run(inv, r) }); exit.Code(err) != exit.Server {
		t.Errorf("without --offline: %v", err)
	}
}

// An API response becomes fields. KV version 2 secrets are unwrapped, but not responses that only resemble them.
func TestFieldsOfAnAnswer(t *testing.T) {
	for name, c := range map[string]struct{ mount, data, want string }{
		"a user":                      {"database", `{"username": "u", "password": "p"}`, "password=p username=u"},
		"kv version 2":                {"kv", `{"data": {"a": "x"}, "metadata": {"version": 3}}`, "a=x"},
		"the same of another engine":  {"database", `{"data": {"a": "x"}, "metadata": {"version": 3}}`, `data={"a": "x"} metadata={"version": 3}`},
		"kv version 1 with the field": {"kv", `{"data": {"a": "x"}}`, `data={"a": "x"}`},
		"kv version 1 with more":      {"kv", `{"data": {"a": "x"}, "metadata": {}, "b": "y"}`, `b=y data={"a": "x"} metadata={}`},
		"no object":                   {"kv", `{"data": "x", "metadata": {}}`, "error"},
	} {
		fields, err := fieldsOf(&client.Answer{Data: client.JSON(json.RawMessage(c.data)), MountType: c.mount})
		var all []string
		for _, field := range slices.Sorted(maps.Keys(fields)) {
			all = append(all, fmt.Sprintf("%s=%s", field, fields[field].Reveal()))
		}
		got := strings.Join(all, " ")
		if err != nil {
			got = "error"
		}
		if got != c.want {
			t.Errorf("%s: got %s, %v, want %s", name, got, err, c.want)
		}
	}
}
