package runcmd

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/child"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/secret/mask"
	"github.com/conclave-secrets/conclave/internal/testkit/testnet"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A shelf fakes a cluster with one secret.
type shelf struct {
	conclavev1.UnimplementedSecretsServer

	mu      sync.Mutex
	value   string // empty if reads are denied
	version uint64
	watched reply    // the result of a watch; after nil it reports a change
	asked   []string // paths
	closed  string   // reads of this path are denied
}

// A reply is an error, or nil.
type reply func() error

func (s *shelf) Watch(r *conclavev1.WatchSecretRequest, to grpc.ServerStreamingServer[conclavev1.SecretChange]) error {
	s.mu.Lock()
	s.asked = append(s.asked, r.GetPath())
	version := s.version
	s.mu.Unlock()
	if err := s.watched(); err != nil {
		return err
	}
	return to.Send(&conclavev1.SecretChange{Version: &conclavev1.VersionInfo{Version: version}})
}

func (s *shelf) put(value string) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.value = value
	s.version++
	return s.version
}

func (s *shelf) Put(_ context.Context, r *conclavev1.PutSecretRequest) (*conclavev1.PutSecretResponse, error) {
	return &conclavev1.PutSecretResponse{Version: &conclavev1.VersionInfo{Version: s.put("written")}}, nil
}

func (s *shelf) Get(_ context.Context, r *conclavev1.GetSecretRequest) (*conclavev1.GetSecretResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked = append(s.asked, r.GetPath())
	if s.value == "" || r.GetPath() == s.closed {
		return nil, clitest.Refuse(codes.PermissionDenied, conclavev1.Reason_REASON_DENIED)
	}
	return &conclavev1.GetSecretResponse{Secret: &conclavev1.Secret{Path: r.GetPath(), Version: &conclavev1.VersionInfo{Version: s.version},
		Data: map[string]*conclavev1.Field{"v": {Kind: &conclavev1.Field_Text{Text: s.value}}}}}, nil
}

// running are the secrets of a command with the variable V.
func (s *shelf) running(t *testing.T, secrets ...string) (r *runSecrets, out, said *bytes.Buffer) {
	t.Helper()
	s.put("one")
	address, ca := clitest.Serve(t, func(g *grpc.Server) { conclavev1.RegisterSecretsServer(g, s) })
	c, err := client.New(client.Config{Addresses: []string{address}, CAFile: ca, Token: client.NewToken("hvs.mine"),
		Dial: testnet.DialTCP})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	needs, err := parseNeeds(append(secrets, "app/db"), "")
	if err != nil {
		t.Fatal(err)
	}
	out, said = &bytes.Buffer{}, &bytes.Buffer{}
	inv := &cli.Invocation{Out: out, Err: said, Env: func(string) (string, bool) { return "", false },
		Timeout: time.Minute, TokenFile: ""}
	r = &runSecrets{inv: inv, c: c, needs: needs, held: map[string]reference.Path{}}
	if err := r.fetch(t.Context()); err != nil {
		t.Fatal(err)
	}
	return r, out, said
}

// A command is restarted or signalled only if a value in its environment has changed.
func TestOnlyChangesRestart(t *testing.T) {
	s := &shelf{}
	r, _, said := s.running(t)
	restarts, outdated := make(chan child.Restart, 1), new(atomic.Bool)
	for _, c := range []struct {
		name, value string
		known       bool // the version is the one that the command has
		signal      syscall.Signal
		want        string // the value it restarts with; empty for no restart
	}{
		{"what it has", "", true, 0, ""},
		{"another value", "two", false, 0, "two"},
		{"a new version with the same value", "two", false, 0, ""},
		{"another value, with --signal", "three", false, syscall.SIGHUP, "three"},
		{"nobody may read it any more", "", false, 0, ""},
		{"it can be read again", "four", false, 0, "four"},
		{"no environment can hold it", "a\x00b", false, 0, ""},
	} {
		if !c.known {
			s.put(c.value)
		}
		r.onChange = c.signal
		said.Reset()
		s.asked = nil
		r.changed(t.Context(), "app/db", restarts, outdated)
		if strings.Contains(said.String(), "works again") != (c.name == "it can be read again") {
			t.Errorf("%s: it said %q", c.name, said)
		}
		if len(s.asked) != 1 {
			t.Errorf("%s: it was read %d times", c.name, len(s.asked))
		}
		then := map[bool]string{true: "restarting the command", false: "notifying the command with SIGHUP"}[c.signal == 0]
		if strings.Contains(said.String(), then) != (c.want != "") {
			t.Errorf("%s: it said %q", c.name, said)
		}
		select {
		case next := <-restarts:
			if env := "\n" + strings.Join(r.environment(), "\n") + "\n"; c.want == "" || !strings.Contains(env, "\nV="+c.want+"\n") ||
				next.Instead != c.signal {
				t.Errorf("%s: it starts again, signal %v", c.name, next.Instead)
			}
		default:
			if c.want != "" {
				t.Errorf("%s: it goes on", c.name)
			}
		}
		if len(r.environment()) == 0 {
			t.Errorf("%s: nothing is left of the environment", c.name)
		}
		if refused := (c.value == "" || strings.Contains(c.value, "\x00")) && !c.known; refused != strings.Contains(said.String(),
			"the command keeps its old values") {
			t.Errorf("%s: it said %q", c.name, said)
		}
	}
}

// A secret that becomes unreadable keeps its last value, even if another secret changes later.
func TestSecretsThatAreClosedStay(t *testing.T) {
	s := &shelf{}
	r, _, _ := s.running(t, "MAIL_=app/mail")
	s.closed = "app/db"
	s.put("two")
	restarts := make(chan child.Restart, 1)
	r.changed(t.Context(), "app/db", restarts, new(atomic.Bool))
	if len(restarts) > 0 {
		t.Error("it starts again for what it cannot read")
	}
	r.changed(t.Context(), "app/mail", restarts, new(atomic.Bool))
	if env := "\n" + strings.Join(r.environment(), "\n") + "\n"; len(restarts) != 1 || !strings.Contains(env, "\nV=one\n") ||
		!strings.Contains(env, "\nMAIL_V=two\n") {
		t.Errorf("%d restarts; the old value is there: %v, and the new one: %v", len(restarts), strings.Contains(env, "\nV=one\n"),
			strings.Contains(env, "\nMAIL_V=two\n"))
	}
}

// The watch can recover while the secret stays unreadable, for example when a quorum returns.
func TestOutdatedValuesAreNotReportedAsRecovered(t *testing.T) {
	s := &shelf{}
	r, _, said := s.running(t)
	s.closed = "app/db"
	outdated := new(atomic.Bool)
	r.changed(t.Context(), "app/db", nil, outdated)
	r.tellWatch("app/db", outdated)(nil)
	if got := said.String(); !strings.Contains(got, "keeps its old values") || strings.Contains(got, "works again") {
		t.Errorf("it said %q", got)
	}
}

// A watch outage is reported once, and again if it recurs.
func TestLostWatchesAreToldOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, over := context.WithCancel(t.Context())
		broken := clitest.Refuse(codes.Internal, conclavev1.Reason_REASON_INTERNAL)
		answers := slices.Concat(slices.Repeat([]error{broken}, 20), []error{nil}, slices.Repeat([]error{broken}, 20))
		s := &shelf{}
		s.watched = func() error {
			if len(answers) == 0 {
				over()
				return broken
			}
			next := answers[0]
			answers = answers[1:]
			return next
		}
		r, _, said := s.running(t)
		begin := time.Now()
		r.follow(ctx, "app/db", nil)
		if took := time.Since(begin); took < 20*time.Second {
			t.Errorf("it asks forty times in %v, without a pause", took)
		}
		if got := said.String(); len(answers) > 0 || strings.Count(got, "watching app/db: the value may be stale") != 2 || strings.Count(got, "works again") != 1 {
			t.Errorf("%d answers are left, and it said %q", len(answers), got)
		}
	})
}

// The command gets its secrets, they are masked in its output, and its exit status is passed on.
func TestWatchOver(t *testing.T) {
	r, out, said := (&shelf{}).running(t)
	r.masker = &mask.Masker{}
	if err := r.fetch(t.Context()); err != nil {
		t.Fatal(err)
	}
	err := ends(t, func() error {
		return r.supervise("/bin/sh", []string{"sh", "-c", `echo "v is $V"; echo "no $V" >&2; exit 7`})
	})
	if exit.Code(err) != 7 || out.String() != "v is ********\n" || said.String() != "no ********\n" {
		t.Errorf("exit code %d, out %q, err %q", exit.Code(err), out, said)
	}
	if err := r.supervise("/nonexistent/program", []string{"program"}); exit.Code(err) != exit.CannotRun {
		t.Errorf("a program that is not there: %v", err)
	}
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		t.Fatal(err)
	}
	none := files
	none.Cur = 0
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &none); err != nil {
		t.Fatal(err)
	}
	err = r.supervise("/bin/sh", []string{"sh", "-c", "exit 0"})
	if again := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files); again != nil {
		t.Fatal(again)
	}
	if err == nil || !strings.Contains(err.Error(), "creating a pipe for the output") {
		t.Errorf("when no file can be opened: %v", err)
	}
}

// A denied watch is reported once, and the command keeps running.
func TestChangesThatNobodyTells(t *testing.T) {
	for name, reason := range map[string]conclavev1.Reason{"may not": conclavev1.Reason_REASON_DENIED, "cannot": conclavev1.Reason_REASON_INVALID} {
		s := &shelf{watched: func() error { return clitest.Refuse(codes.PermissionDenied, reason) }}
		r, _, said := s.running(t)
		r.follow(t.Context(), "app/db", nil)
		if got := said.String(); strings.Count(got, "warning") != 1 || !strings.Contains(got, "watching app/db") ||
			!strings.Contains(got, "its changes are no longer detected") {
			t.Errorf("who %s watch it hears %q", name, got)
		}
	}
	ctx, over := context.WithCancel(t.Context())
	r, _, said := (&shelf{watched: func() error { over(); return clitest.Refuse(codes.PermissionDenied, conclavev1.Reason_REASON_DENIED) }}).running(t)
	r.follow(ctx, "app/db", nil)
	if said.Len() > 0 {
		t.Errorf("when the command is over, it said %q", said)
	}
}

// With a login, a denied watch is retried, because a later token may have the permission.
func TestDeniedWatchIsRetriedWithALogin(t *testing.T) {
	ctx, over := context.WithCancel(t.Context())
	defer over()
	asked := 0
	r, _, said := (&shelf{watched: func() error {
		if asked++; asked == 2 {
			over()
		}
		return clitest.Refuse(codes.PermissionDenied, conclavev1.Reason_REASON_DENIED)
	}}).running(t)
	r.inv.OwnLogin = cli.OwnLogin{Allowed: true, Words: "approle"}
	r.follow(ctx, "app/db", nil)
	if asked != 2 {
		t.Errorf("it asks %d times and says %q, want a second attempt", asked, said)
	}
}

// An expired token is fatal only if no new one can be obtained.
func TestWatchesWithAnEndedToken(t *testing.T) {
	for token, want := range map[string]string{"": "the watch is retried", "hvs.mine": "its changes are no longer detected"} {
		ctx, over := context.WithCancel(t.Context())
		asked := 0
		s := &shelf{watched: func() error {
			if asked++; asked == 2 {
				over()
			}
			return clitest.Refuse(codes.Unauthenticated, conclavev1.Reason_REASON_UNAUTHENTICATED)
		}}
		r, _, said := s.running(t)
		r.inv.Env = func(name string) (string, bool) { return token, name == "CONCLAVE_TOKEN" }
		r.follow(ctx, "app/db", nil)
		if got := said.String(); !strings.Contains(got, want) || (asked == 2) != (token == "") {
			t.Errorf("with the token %q, it asks %d times and says %q, want %q", token, asked, got, want)
		}
		over()
	}
}

// Each secret is watched once. A dynamic secret has a lease, and is renewed instead.
func TestFollowed(t *testing.T) {
	needs, err := parseNeeds([]string{"app/db#user", "app/db#password", "app/mail", "database/creds/app", "database/static-creds/app"}, "")
	if err != nil {
		t.Fatal(err)
	}
	r := &runSecrets{needs: needs, found: map[reference.Path]fetched{"database/creds/app": {lease: "l"}}}
	if got := fmt.Sprint(r.followed()); got != "[app/db app/mail database/static-creds/app]" {
		t.Errorf("it follows %s", got)
	}
}

// A signal is named with or without SIG.
func TestSignalNames(t *testing.T) {
	for name, want := range map[string]syscall.Signal{"HUP": syscall.SIGHUP, "SIGHUP": syscall.SIGHUP, "USR1": syscall.SIGUSR1, "": 0, "NONE": 0, "1": 0} {
		if got, err := child.SignalNamed(name); got != want || (exit.Code(err) == exit.Usage) != (want == 0) {
			t.Errorf("%q: %v, %v, want %v", name, got, err, want)
		}
	}
}

// A secret's path may start with the mount, unless --mount is given. A secret is read and watched at the same path.
func TestMountBeforeAPath(t *testing.T) {
	for _, c := range []struct{ front, path, want string }{
		{"secret", "secret/app/db", "app/db"}, {"secret", "app/db", "app/db"}, {"", "secret/app/db", "secret/app/db"},
	} {
		s := &shelf{watched: func() error { return clitest.Refuse(codes.PermissionDenied, conclavev1.Reason_REASON_DENIED) }}
		r, _, _ := s.running(t)
		s.asked = nil
		r.front = c.front
		if f := fetchOne(t.Context(), r.c, c.front, reference.Path(c.path)); f.err != nil || len(f.data) != 1 {
			t.Errorf("%s: %d fields, %v", c.path, len(f.data), f.err)
		}
		r.follow(t.Context(), reference.Path(c.path), nil)
		if got := strings.Join(s.asked, " "); got != c.want+" "+c.want {
			t.Errorf("%s, where %q may stand before: asked for %s, want %s twice", c.path, c.front, got, c.want)
		}
	}
}

// A cable serves the password of a static role.
type cable struct {
	conclavev1.UnimplementedPathsServer
	asked []string
	index uint64 // of the current password
}

func (c *cable) Call(ctx context.Context, r *conclavev1.CallPathRequest) (*conclavev1.CallPathResponse, error) {
	return &conclavev1.CallPathResponse{Index: c.index, MountType: "database",
		Data: fmt.Appendf(nil, `{"username": "u", "password": "of-%d", "ttl": %d}`, c.index/10, c.index)}, nil
}

func (c *cable) CallOnce(ctx context.Context, r *conclavev1.CallPathRequest) (*conclavev1.CallPathResponse, error) {
	return c.Call(ctx, r)
}

func (c *cable) Watch(r *conclavev1.WatchPathRequest, to grpc.ServerStreamingServer[conclavev1.PathChange]) error {
	c.asked = append(c.asked, fmt.Sprintf("%s after %d", r.GetPath(), r.GetAfterIndex()))
	if len(c.asked) == 3 {
		return clitest.Refuse(codes.PermissionDenied, conclavev1.Reason_REASON_DENIED)
	}
	c.index += 6
	return to.Send(&conclavev1.PathChange{Index: c.index})
}

// A rotated password is watched from the index at which the command read it, and is read again after each reconnection. Only a
// new password restarts the command, not changes to other fields.
func TestRotatedPasswordsAreWatched(t *testing.T) {
	c := &cable{index: 10}
	address, ca := clitest.Serve(t, func(g *grpc.Server) { conclavev1.RegisterPathsServer(g, c) })
	to, err := client.New(client.Config{Addresses: []string{address}, CAFile: ca, Token: client.NewToken("hvs.mine"),
		Dial: testnet.DialTCP})
	if err != nil {
		t.Fatal(err)
	}
	defer to.Close()
	needs, err := parseNeeds([]string{"database/static-creds/app"}, "")
	if err != nil {
		t.Fatal(err)
	}
	said := &bytes.Buffer{}
	r := &runSecrets{inv: &cli.Invocation{Err: said, Env: func(string) (string, bool) { return "", false }, Timeout: time.Minute},
		c: to, needs: needs, held: map[string]reference.Path{}}
	if err := r.fetch(t.Context()); err != nil {
		t.Fatal(err)
	}
	restarts := make(chan child.Restart, 3)
	r.inv.TokenFile = ""
	r.follow(t.Context(), "database/static-creds/app", restarts)
	const path = "database/static-creds/app after "
	if got := strings.Join(c.asked, ", "); got != path+"10, "+path+"0, "+path+"0" || len(restarts) != 1 ||
		!slices.Contains(r.environment(), "PASSWORD=of-2") {
		t.Errorf("it asked for %s; %d restarts; it said %q", got, len(restarts), said)
	}
}

// A tripwire cancels something when a given text is written.
type tripwire struct {
	text string
	end  func()
}

func (w tripwire) Write(p []byte) (int, error) {
	if strings.Contains(string(p), w.text) {
		w.end()
	}
	return len(p), nil
}

// Neither a changing secret nor an expiring database user delays the command's exit.
func TestChangesAtTheEnd(t *testing.T) {
	s := &shelf{}
	r, _, _ := s.running(t)
	ctx, over := context.WithCancel(t.Context())
	r.inv.Err = tripwire{"restarting the command", over}
	s.put("two")
	if err := ends(t, func() error { return r.changed(ctx, "app/db", make(chan child.Restart), new(atomic.Bool)) }); err != nil || ctx.Err() == nil {
		t.Error(err, ctx.Err())
	}
	said := &bytes.Buffer{}
	r.inv.Err = said
	s.put("three")
	r.changed(ctx, "app/db", nil, new(atomic.Bool))
	if said.Len() > 0 {
		t.Errorf("when the command is over, it said %q", said)
	}
}
