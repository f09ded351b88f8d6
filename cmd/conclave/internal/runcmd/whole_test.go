//go:build unix

package runcmd

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/program"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A reception fakes a cluster with logins. It records each request and its token, in order.
type reception struct {
	conclavev1.UnimplementedPathsServer
	conclavev1.UnimplementedLeasesServer

	mu     sync.Mutex
	seen   []string
	ended  []string                  // tokens that are no longer valid
	logins int                       // each gets another token
	on     func(ctx context.Context) // called when a secret is read
}

func (r *reception) note(ctx context.Context, what string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	md, _ := metadata.FromIncomingContext(ctx)
	token := strings.TrimPrefix(strings.Join(md.Get("authorization"), ""), "Bearer ")
	if slices.Contains(r.ended, token) {
		return clitest.Refuse(codes.Unauthenticated, conclavev1.Reason_REASON_UNAUTHENTICATED)
	}
	r.seen = append(r.seen, strings.TrimSpace(token+" "+what))
	return nil
}

// story returns what was recorded since the last call.
func (r *reception) story() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := strings.Join(r.seen, ", ")
	r.seen = nil
	return all
}

func (r *reception) Call(ctx context.Context, q *conclavev1.CallPathRequest) (*conclavev1.CallPathResponse, error) {
	return r.CallOnce(ctx, q)
}

func (r *reception) CallOnce(ctx context.Context, q *conclavev1.CallPathRequest) (*conclavev1.CallPathResponse, error) {
	var body map[string]string
	_ = json.Unmarshal(q.GetBody(), &body) // many have none
	if at, isLogin := strings.CutPrefix(q.GetPath(), "auth/"); isLogin && strings.Contains(at, "/login") {
		did := "logs in at " + at + " with "
		if at == "approle/login" {
			did = "logs in with "
		}
		if err := r.note(ctx, did+body["secret_id"]+body["password"]+body["jwt"]); err != nil {
			return nil, err
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.logins++
		return &conclavev1.CallPathResponse{Auth: &conclavev1.PathAuth{ClientToken: fmt.Sprint("own-", r.logins),
			LeaseDuration: durationpb.New(time.Hour)}}, nil
	}
	switch q.GetPath() {
	case "auth/token/lookup-self":
		return &conclavev1.CallPathResponse{Data: []byte(`{"ttl": 0, "expire_time": null}`)}, nil
	case "auth/token/revoke-self":
		return &conclavev1.CallPathResponse{}, r.note(ctx, "logs out")
	case "database/creds/app":
		return &conclavev1.CallPathResponse{LeaseId: "lease", LeaseDuration: durationpb.New(time.Hour),
			Data: []byte(`{"username": "u", "password": "p"}`)}, r.note(ctx, "makes a user")
	}
	return nil, clitest.Refuse(codes.NotFound, conclavev1.Reason_REASON_NOT_FOUND)
}

func (r *reception) Revoke(ctx context.Context, _ *conclavev1.RevokeLeaseRequest) (*conclavev1.RevokeLeaseResponse, error) {
	return &conclavev1.RevokeLeaseResponse{}, r.note(ctx, "removes it")
}

// itsSecrets are those that a reception has.
type itsSecrets struct {
	conclavev1.UnimplementedSecretsServer
	r *reception
}

func (s itsSecrets) Get(ctx context.Context, q *conclavev1.GetSecretRequest) (*conclavev1.GetSecretResponse, error) {
	r := s.r
	if err := r.note(ctx, "reads "+q.GetMount()+" "+q.GetPath()); err != nil {
		return nil, err
	}
	if r.on != nil {
		r.on(ctx)
	}
	if q.GetPath() == "app/none" {
		return nil, clitest.Refuse(codes.NotFound, conclavev1.Reason_REASON_NOT_FOUND)
	}
	return &conclavev1.GetSecretResponse{Secret: &conclavev1.Secret{Path: q.GetPath(), Version: &conclavev1.VersionInfo{Version: 1},
		Data: map[string]*conclavev1.Field{"v": {Kind: &conclavev1.Field_Text{Text: "swordfish"}}}}}, nil
}

func (itsSecrets) List(context.Context, *conclavev1.ListSecretsRequest) (*conclavev1.ListSecretsResponse, error) {
	return &conclavev1.ListSecretsResponse{Names: []string{"db", "mail"}}, nil
}

// open starts the server, and returns the environment variables that point to it.
func (r *reception) open(t *testing.T) (env []string) {
	t.Helper()
	address, ca := clitest.Serve(t, func(g *grpc.Server) {
		conclavev1.RegisterPathsServer(g, r)
		conclavev1.RegisterLeasesServer(g, r)
		conclavev1.RegisterSecretsServer(g, itsSecrets{r: r})
	})
	return []string{"CONCLAVE_ADDR=" + address, "CONCLAVE_CACERT=" + ca}
}

// whole runs the program as a process, in its own directory and without a terminal.
func whole(t *testing.T, env []string, args ...string) (cmd *exec.Cmd, said *bytes.Buffer) {
	t.Helper()
	cmd = exec.CommandContext(t.Context(), "conclave", args...)
	cmd.Dir = t.TempDir()
	if err := os.WriteFile(filepath.Join(cmd.Dir, "conclave.hcl"), []byte(`env { PLAIN = "x" }`), 0o600); err != nil { // no secret, so no server
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(cmd.Dir, "secret-id"), []byte("first\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	said = &bytes.Buffer{}
	cmd.Stderr = said
	cmd.Env = append(os.Environ(), append([]string{"HOME=" + cmd.Dir, "CONCLAVE_ADDR=" + nobody(t)}, env...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd, said
}

// typed runs a command line in this process, in a directory with the given files. It returns the exit code.
func typed(t *testing.T, env []string, files map[string]string, args ...string) (code int, out, said *bytes.Buffer) {
	t.Helper()
	return typedAfter(t, env, files, func() error { return nil }, args...)
}

// typedAfter is like typed, with a setup step in that directory.
func typedAfter(t *testing.T, env []string, files map[string]string, before func() error, args ...string) (code int, out, said *bytes.Buffer) {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, text := range files {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := before(); err != nil {
		t.Fatal(err)
	}
	out, said = &bytes.Buffer{}, &bytes.Buffer{}
	find := func(name string) (string, bool) {
		for _, v := range env {
			if value, is := strings.CutPrefix(v, name+"="); is {
				return value, true
			}
		}
		return "", false
	}
	err := ends(t, func() error {
		return exit.With(program.Run(args, cli.Streams{In: strings.NewReader(""), Out: out, Err: said, Env: find}, ownCommands))
	})
	return exit.Code(err), out, said
}

// A program that logs in automatically leaves neither its token nor a database user behind, however it ends. A user's own token
// stays valid.
func TestOwnTokensEnd(t *testing.T) {
	r := &reception{}
	env := r.open(t)
	const reads, out = "own-1 reads secret app/db", "own-1 logs out"
	login := []string{"--login", "approle role_id=r secret_id=@secret-id"}
	files := map[string]string{"secret-id": "first\n", "t": "{{conclave:app/db#v}}", "mounted": "{{conclave:secret/app/db#v}}",
		"conclave.hcl": "mount = \"team\"\nenv { V = \"{{conclave:secret/app/db#v}}\" }"}
	for name, c := range map[string]struct {
		args []string
		code int
		want string // after the login
	}{
		"the command is watched over": {[]string{"run", "--mask", "app/db", "--", "sh", "-c", "exit 5"}, 5, reads + ", " + out},
		"it has a user of a database": {[]string{"run", "database/creds/app", "--", "sh", "-c", "exit 5"}, 5, "own-1 makes a user, own-1 removes it, " + out},
		"a secret is missing":         {[]string{"run", "app/none", "--", "true"}, exit.NotFound, "own-1 reads secret app/none, " + out},
		"a template":                  {[]string{"inject", "-i", "t", "-o", "out"}, 0, reads + ", " + out},
		"a mount": {[]string{"run", "--mask", "--mount", "team", "secret/app/db", "--", "true"}, 0,
			"own-1 reads team secret/app/db, " + out},
		"the mount stands before it":   {[]string{"run", "--mask", "secret/app/db", "--", "true"}, 0, reads + ", " + out},
		"a template, and a mount":      {[]string{"inject", "--mount", "team", "-i", "mounted", "-o", "out"}, 0, "own-1 reads team secret/app/db, " + out},
		"a template, the mount before": {[]string{"inject", "-i", "mounted", "-o", "out"}, 0, reads + ", " + out},
		"the mount of a project":       {[]string{"run", "--mask", "--", "true"}, 0, "own-1 reads team secret/app/db, " + out},
		"a mount instead of that":      {[]string{"run", "--mask", "--mount", "x", "--", "true"}, 0, "own-1 reads x secret/app/db, " + out},
	} {
		r.logins = 0
		code, _, said := typed(t, env, files, append([]string{c.args[0]}, append(slices.Clone(login), c.args[1:]...)...)...)
		if got := r.story(); got != "logs in with first, "+c.want || code != c.code {
			t.Errorf("%s: exit code %d, it said %q\n got %s\nwant %s", name, code, said, got, c.want)
		}
		code, _, said = typed(t, append(slices.Clone(env), "CONCLAVE_TOKEN=hvs.mine"), files, c.args...)
		want := strings.ReplaceAll(strings.TrimSuffix(c.want, ", "+out), "own-1", "hvs.mine")
		if got := r.story(); got != want || code != c.code {
			t.Errorf("%s, with the token of a person: exit code %d, it said %q\n got %s\nwant %s", name, code, said, got, want)
		}
	}
	r.logins = 0
	cmd, said := whole(t, env, append(append([]string{"run"}, login...), "app/db", "--", "sh", "-c", `test "$V" = swordfish && exit 5`)...)
	_ = cmd.Run()
	if got := r.story(); got != "logs in with first, "+reads+", "+out || cmd.ProcessState.ExitCode() != 5 {
		t.Errorf("the command takes our place: %v, it said %q, and %s", cmd.ProcessState, said, got)
	}
}

// A command does not start if its CA certificate disappears.
func TestAuthorityThatIsGone(t *testing.T) {
	r := &reception{}
	env := append(r.open(t), "CONCLAVE_TOKEN=hvs.mine")
	ca := strings.TrimPrefix(env[1], "CONCLAVE_CACERT=")
	r.on = func(context.Context) {
		if err := os.Remove(ca); err != nil {
			t.Error(err)
		}
	}
	for _, when := range []string{"after the secrets were read", "before"} {
		if code, out, said := typed(t, env, nil, "run", "--mask", "app/db", "--", "echo", "up"); code != exit.Server && code != exit.Usage ||
			out.Len() > 0 || !strings.Contains(said.String(), ca) {
			t.Errorf("%s: exit code %d, it printed %q and said %q", when, code, out, said)
		}
	}
}

// Without --mask, the command writes directly to the output, even when it is supervised.
func TestOutputIsAsItIs(t *testing.T) {
	cmd, said := whole(t, append((&reception{}).open(t), "CONCLAVE_TOKEN=hvs.mine"), "run", "--watch", "app/db", "--", "sh", "-c", "echo $V")
	out, err := cmd.Output()
	if err != nil || string(out) != "swordfish\n" {
		t.Errorf("%v, it printed %q and said %q", err, out, said)
	}
	for _, args := range []string{"run app/db", "run app/db --", "run"} {
		if code, _, said := typed(t, []string{"CONCLAVE_ADDR=" + nobody(t)}, nil, strings.Fields(args)...); code != exit.Usage ||
			!strings.Contains(said.String(), "has no command to run") {
			t.Errorf("%s: exit code %d, it said %q", args, code, said)
		}
	}
	if code, _, said := typed(t, []string{"CONCLAVE_ADDR=" + nobody(t)}, nil, "run", "--", "true"); code != exit.Usage ||
		!strings.Contains(said.String(), "'conclave run app/db -- true'") {
		t.Errorf("without a secret and a project file: exit code %d, it said %q", code, said)
	}
}

// A command that interrupts itself ends conclave, but not conclave's parent.
func TestInterruptWithoutATerminal(t *testing.T) {
	cmd, said := whole(t, nil)
	cmd.Path, cmd.Args = "/bin/sh", []string{"sh", "-c", `trap "echo both" INT; conclave run --mask -- sh -c 'kill -INT $$'; echo $?`}
	if out, err := cmd.Output(); err != nil || string(out) != "130\n" {
		t.Errorf("%v, it printed %q and said %q", err, out, said)
	}
}

// Shell completion also works after a variable name, and offers nothing if nothing matches.
func TestSecretsAreCompleted(t *testing.T) {
	env := append((&reception{}).open(t), "CONCLAVE_TOKEN=hvs.mine")
	for words, want := range map[string]string{
		"run app/": "app/db\napp/mail\n:4\n", "run DB_=app/": "DB_=app/db\nDB_=app/mail\n:4\n",
		"run DB_=secret/app/d": "DB_=secret/app/db\n:4\n", "run --env ": ":4\n", "run app/db -- ": ":0\n",
	} {
		if code, out, said := typed(t, env, nil, append([]string{"__complete"}, strings.Split(words, " ")...)...); code != 0 || out.String() != want {
			t.Errorf("%s: exit code %d, %q, want %q; it said %q", words, code, out, want, said)
		}
	}
}

// Auto-login uses the method in its arguments and the credential in the file.
func TestWhereCommandsLogIn(t *testing.T) {
	r := &reception{}
	env := r.open(t)
	for words, want := range map[string]string{
		"approle path=ci role_id=r secret_id=@f": "logs in at ci/login with swordfish",
		"userpass ann password=@f":               "logs in at userpass/login/ann with swordfish",
		"jwt path=team/ci role=r jwt=@f":         "logs in at team/ci/login with swordfish", "approle r secret_id=@f": "logs in with swordfish",
	} {
		files := map[string]string{"f": "swordfish\n", "t": "{{conclave:app/db#v}}"}
		code, _, said := typed(t, append(slices.Clone(env), "CONCLAVE_LOGIN="+words), files, "inject", "-i", "t", "-o", "out")
		if got, _, _ := strings.Cut(r.story(), ", "); got != want || code != 0 {
			t.Errorf("%s: exit code %d, it said %q, and %s, want %s", words, code, said, got, want)
		}
	}
}

// A project file is used only if the user owns it or names it explicitly. Missing braces around a secret are reported.
func TestProjectFilesOfOthers(t *testing.T) {
	env := []string{"CONCLAVE_ADDR=" + nobody(t)} // no secret, so no server
	files := map[string]string{"conclave.hcl": "env { V = \"app/db#password\" }"}
	command := []string{"--mask", "--", "sh", "-c", "echo $V"}
	code, out, said := typed(t, env, files, append([]string{"run"}, command...)...)
	if code != 0 || out.String() != "app/db#password\n" || !strings.Contains(said.String(), "conclave.hcl:1: V: the value is plain text") {
		t.Errorf("exit code %d, it printed %q and said %q", code, out, said)
	}
	testenv.Root(t, "give a file to another user")
	given := func() error { return os.Chown("conclave.hcl", 12345, 12345) }
	if code, out, said = typedAfter(t, env, files, given, append([]string{"run"}, command...)...); code != exit.Usage ||
		out.Len() > 0 || !strings.Contains(said.String(), "it belongs to another user") {
		t.Errorf("somebody else's: exit code %d, it printed %q and said %q", code, out, said)
	}
	if code, _, said = typedAfter(t, env, files, given, append([]string{"run", "--project", "conclave.hcl"}, command...)...); code != 0 {
		t.Errorf("somebody else's, by its name: exit code %d, it said %q", code, said)
	}
}

// A long-running command picks up changes to its credential file.
func TestCredentialsAreReadAnew(t *testing.T) {
	r := &reception{}
	env := r.open(t)
	file := filepath.Join(t.TempDir(), "file")
	for name, inv := range map[string]*cli.Invocation{
		"a login": {OwnLogin: cli.OwnLogin{Allowed: true, Words: "approle role_id=r secret_id=@" + file}}, "a token": {TokenFile: file},
	} {
		inv.Env = func(string) (string, bool) { return "", false }
		inv.Err = &bytes.Buffer{}
		inv.Consistency, inv.Mount, inv.Timeout = "linearizable", "secret", time.Minute
		inv.Addresses, inv.CaCert = []string{strings.TrimPrefix(env[0], "CONCLAVE_ADDR=")}, strings.TrimPrefix(env[1], "CONCLAVE_CACERT=")
		write := func(text string) {
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write("one")
		first, err := inv.Connect()
		if err != nil {
			t.Fatal(err)
		}
		c, err := inv.Lasting(first)
		if err != nil {
			t.Fatal(err)
		}
		read := func() error { _, err := c.Secrets.Get(t.Context(), "app/db", client.GetOptions{}); return err }
		if err := read(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		write("two")
		r.ended = []string{"one", "own-1"}
		if err := read(); err != nil {
			t.Errorf("%s, after the first one has ended: %v", name, err)
		}
		want := map[string]string{"a token": "one reads secret app/db, two reads secret app/db",
			"a login": "logs in with one, own-1 reads secret app/db, logs in with two, own-2 reads secret app/db"}[name]
		if got := r.story(); got != want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, want)
		}
		r.ended, r.logins = nil, 0
		_ = first.Close()
		if c != first {
			_ = c.Close()
		}
	}
}

// Interrupting conclave while it reads the secrets does not start the command, even if there is an offline cache.
func TestInterruptedBeforeTheCommand(t *testing.T) {
	r := &reception{}
	env := append(r.open(t), "CONCLAVE_TOKEN=hvs.mine")
	home := "CONCLAVE_HOME=" + t.TempDir()
	first, said := whole(t, append(env, home), "run", "--offline", "8h", "app/db", "--", "touch", "started")
	if err := first.Run(); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	if _, err := os.Stat(filepath.Join(first.Dir, "started")); err != nil {
		t.Fatal(err)
	}
	second, said := whole(t, append(env, home), "run", "--offline", "8h", "app/db", "--", "touch", "started")
	started := make(chan struct{}) // its request can arrive before Start returns
	r.on = func(ctx context.Context) {
		<-started
		_ = second.Process.Signal(syscall.SIGTERM)
		<-ctx.Done()
	}
	if err := second.Start(); err != nil {
		t.Fatal(err)
	}
	close(started)
	err := second.Wait()
	if _, there := os.Stat(filepath.Join(second.Dir, "started")); err == nil || there == nil {
		t.Errorf("%v, the command was started: %v, and it said %q", err, there == nil, said)
	}
}

// A supervised command receives each signal that conclave gets, exactly once.
func TestSignalsArePassedOn(t *testing.T) {
	cmd, said := whole(t, nil, "run", "--mask", "--", "sh", "-c", `
		for s in HUP INT QUIT USR1 USR2 ALRM WINCH CONT; do trap "echo $s" $s; done
		trap "echo TERM; kill -KILL 0" TERM
		echo up; while :; do sleep 60 & wait; done`)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewReader(out)
	late := time.AfterFunc(testwait.Timeout, func() { _ = cmd.Process.Kill() })
	defer late.Stop()
	expect := func(want string) {
		t.Helper()
		if got, err := lines.ReadString('\n'); got != want+"\n" {
			t.Fatalf("got %q, %v, want %s; it said %q", got, err, want, said)
		}
	}
	expect("up")
	for _, s := range []struct {
		name   string
		signal syscall.Signal
	}{{"HUP", syscall.SIGHUP}, {"INT", syscall.SIGINT}, {"QUIT", syscall.SIGQUIT}, {"USR1", syscall.SIGUSR1}, {"USR2", syscall.SIGUSR2},
		{"ALRM", syscall.SIGALRM}, {"WINCH", syscall.SIGWINCH}, {"CONT", syscall.SIGCONT}, {"TERM", syscall.SIGTERM}} {
		if err := cmd.Process.Signal(s.signal); err != nil {
			t.Fatal(err)
		}
		expect(s.name)
	}
	if rest, err := lines.ReadString('\n'); rest != "" {
		t.Errorf("there is more: %q, %v", rest, err)
	}
	_ = cmd.Wait()
	if cmd.ProcessState.ExitCode() != 137 {
		t.Errorf("it ended with %v", cmd.ProcessState)
	}
}

// Conclave exits like the supervised command, by the same signal where shells and service managers check that. A background
// process that the command leaves behind does not delay the exit, and a command that stops itself is resumed if nothing else
// would resume it.
func TestEndsLikeTheCommand(t *testing.T) {
	var all sync.WaitGroup
	for script, want := range map[string]string{
		"exit 3": "exit status 3", "kill -TERM $$": "signal: terminated", "kill -INT $$": "signal: interrupt", "kill -HUP $$": "signal: hangup",
		"kill -KILL $$": "exit status 137", "kill -STOP $$; exit 4": "exit status 4", "sleep 60 & echo $!; exit 6": "exit status 6",
	} {
		cmd, said := whole(t, nil, "run", "--mask", "--", "sh", "-c", script)
		var out bytes.Buffer
		cmd.Stdout = &out
		all.Go(func() {
			err := ends(t, cmd.Run)
			if got := fmt.Sprint(err); got != want {
				t.Errorf("%s: %s, want %s; it said %q", script, got, want, said)
			}
			var left int
			if n, _ := fmt.Sscan(out.String(), &left); n == 1 {
				if err := syscall.Kill(left, syscall.SIGKILL); err != nil {
					t.Errorf("%s: it waited for what was left behind: %v", script, err)
				}
			}
		})
	}
	all.Wait()
}
