package runcmd

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/child"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/secret/mask"
	"github.com/conclave-secrets/conclave/internal/testkit/testnet"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A dispenser fakes a cluster that creates database users.
type dispenser struct {
	conclavev1.UnimplementedPathsServer
	conclavev1.UnimplementedLeasesServer

	mu      sync.Mutex
	lives   []time.Duration // TTLs of successive leases; then an hour
	renewed []any           // results of successive renewals: a TTL or an error; then the lease is not found
	asked   int             // number of renewals
	at      []time.Time     // of each
	refusal error           // of revocations
	broken  []int           // the numbers of the users that come without a password
	made    int
	revoked map[string]int // how often, by lease
	changed chan struct{}  // capacity 1; signals a revocation
}

func (d *dispenser) CallOnce(_ context.Context, r *conclavev1.CallPathRequest) (*conclavev1.CallPathResponse, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if r.GetPath() == "sys/leases/renew" {
		d.at = append(d.at, time.Now())
	}
	if r.GetPath() == "sys/leases/renew" && len(d.renewed) > d.asked {
		d.asked++
		switch next := d.renewed[d.asked-1].(type) {
		case time.Duration:
			return &conclavev1.CallPathResponse{LeaseDuration: durationpb.New(next)}, nil
		case error:
			return nil, next
		}
	}
	if r.GetPath() == "auth/token/lookup-self" {
		return &conclavev1.CallPathResponse{Data: []byte(`{"ttl": 0, "expire_time": null}`)}, nil
	}
	switch r.GetPath() {
	case "team/data/deleted":
		return &conclavev1.CallPathResponse{MountType: "kv", Missing: true, Data: []byte(`{"data": null, "metadata": {"version": 2}}`)}, nil
	case "team/static-creds/ann":
		return &conclavev1.CallPathResponse{MountType: "kv", Data: []byte(`{"password": "p", "pin": "1"}`)}, nil
	case "team/text":
		return &conclavev1.CallPathResponse{Data: []byte(`"text"`)}, nil
	}
	if r.GetPath() != "database/creds/app" {
		return nil, clitest.Refuse(codes.NotFound, conclavev1.Reason_REASON_NOT_FOUND)
	}
	life := time.Hour
	if d.made < len(d.lives) {
		life = d.lives[d.made]
	}
	d.made++
	data := fmt.Sprintf(`{"username": "user-%d", "password": "password-%d"}`, d.made, d.made)
	if slices.Contains(d.broken, d.made) {
		data = fmt.Sprintf(`{"username": "user-%d"}`, d.made)
	}
	return &conclavev1.CallPathResponse{LeaseId: fmt.Sprint("lease-", d.made), LeaseDuration: durationpb.New(life),
		Data: []byte(data), MountType: "database"}, nil
}

func (d *dispenser) Revoke(_ context.Context, r *conclavev1.RevokeLeaseRequest) (*conclavev1.RevokeLeaseResponse, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.revoked[r.GetId()]++
	select {
	case d.changed <- struct{}{}:
	default:
	}
	return &conclavev1.RevokeLeaseResponse{}, d.refusal
}

// gone returns the revoked leases, without duplicates.
func (d *dispenser) gone(t *testing.T) string {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, n := range d.revoked {
		if n != 1 {
			t.Errorf("%s was revoked %d times", id, n)
		}
	}
	return strings.Join(slices.Sorted(maps.Keys(d.revoked)), " ")
}

// running returns the secrets of a command that has a database user and password in one variable.
func (d *dispenser) running(t *testing.T) (s *runSecrets, said *bytes.Buffer) {
	t.Helper()
	d.revoked, d.changed = map[string]int{}, make(chan struct{}, 1)
	address, ca := clitest.Serve(t, func(s *grpc.Server) {
		conclavev1.RegisterPathsServer(s, d)
		conclavev1.RegisterLeasesServer(s, d)
	})
	c, err := client.New(client.Config{Addresses: []string{address}, CAFile: ca, Token: client.NewToken("t"),
		Dial: testnet.DialTCP})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	text, err := reference.ParseText("postgres://{{conclave:database/creds/app#username}}:{{conclave:database/creds/app#password}}@db/shop")
	if err != nil {
		t.Fatal(err)
	}
	said = &bytes.Buffer{}
	t.Setenv("CONCLAVE_TOKEN", "t")
	s = &runSecrets{inv: &cli.Invocation{Err: said, Env: os.LookupEnv, Timeout: time.Minute}, c: c,
		masker: &mask.Masker{}, held: map[string]reference.Path{}, restart: restartTiming{killTimeout: defaultKillTimeout},
		needs: []need{{name: "DATABASE_URL", text: text, required: true}}}
	if err := s.fetch(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s, said
}

// url is the variable that the command would start with.
func url(s *runSecrets) string {
	for _, v := range s.environment() {
		if name, value, _ := strings.Cut(v, "="); name == "DATABASE_URL" {
			return value
		}
	}
	return ""
}

// Secrets are masked in the output both as the whole variable and individually.
func TestPartsOfVariablesAreMasked(t *testing.T) {
	s, _ := (&dispenser{}).running(t)
	if got := url(s); got != "postgres://user-1:password-1@db/shop" {
		t.Fatalf("got %q", got)
	}
	if _, err := s.replace(t.Context(), "database/creds/app"); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		"using postgres://user-1:password-1@db/shop": "using ********",
		"login of user-1 with password-1 failed":     "login of ******** with ******** failed", // it may still print the old ones
		"login of user-2 with password-2 failed":     "login of ******** with ******** failed",
		"postgres://db/shop":                         "postgres://db/shop",
	} {
		var out bytes.Buffer
		w := s.masker.To(&out)
		if _, err := w.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil || out.String() != want {
			t.Errorf("got %q, %v, want %q", out.String(), err, want)
		}
	}
}

// The command gets a new user before the old lease expires. The old user is revoked after the restart, and the new one when the
// command exits.
func TestUsersAreReplacedAndRevoked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &dispenser{lives: []time.Duration{100 * time.Millisecond}}
		s, said := d.running(t)
		ctx, over := context.WithCancel(t.Context())
		restarts, ended := make(chan child.Restart), make(chan struct{})
		go func() {
			defer close(ended)
			s.maintain(ctx, "database/creds/app", s.found["database/creds/app"], restarts)
		}()
		r := <-restarts
		if got := url(s); got != "postgres://user-2:password-2@db/shop" || d.gone(t) != "" {
			t.Errorf("before it starts again, it would have %q, and %q are revoked", got, d.gone(t))
		}
		r.Started()
		<-d.changed
		if got := d.gone(t); got != "lease-1" {
			t.Errorf("after it has started again, %q are revoked", got)
		}
		over()
		<-ended
		s.revokeAll()
		if got := d.gone(t); got != "lease-1 lease-2" || len(s.held) > 0 {
			t.Errorf("in the end %q are revoked, and %v are held", got, s.held)
		}
		if !strings.Contains(said.String(), "restarting the command with a new one") {
			t.Errorf("it said %q", said)
		}
	})
}

// A command that ends while its new user waits for the next start leaves neither user behind.
func TestUsersMadeOnTheWayAreRevoked(t *testing.T) {
	d := &dispenser{}
	s, _ := d.running(t)
	if _, err := s.replace(t.Context(), "database/creds/app"); err != nil {
		t.Fatal(err)
	}
	s.revokeAll()
	if got := d.gone(t); got != "lease-1 lease-2" {
		t.Errorf("%q are revoked", got)
	}
}

// If the new credentials are unusable, nothing changes and they are revoked immediately.
func TestUselessUsersAreRevoked(t *testing.T) {
	d := &dispenser{broken: []int{2}}
	s, _ := d.running(t)
	if _, err := s.replace(t.Context(), "database/creds/app"); err == nil {
		t.Error("a user without a password is no error")
	}
	if got := url(s); got != "postgres://user-1:password-1@db/shop" || d.gone(t) != "lease-2" {
		t.Errorf("it has %q, and %q are revoked", got, d.gone(t))
	}
	if _, err := s.replace(t.Context(), "database/creds/app"); err != nil || url(s) != "postgres://user-3:password-3@db/shop" {
		t.Errorf("the next one: %q, %v", url(s), err)
	}
}

// A lease is renewed until it nears its maximum TTL or is gone. A node failure is retried while there is time, and reported once.
func TestLeasesAreRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const life = 200 * time.Millisecond
		broken := clitest.Refuse(codes.Internal, conclavev1.Reason_REASON_INTERNAL)
		for name, c := range map[string]struct {
			renewed []any
			asked   int
			ended   bool // early; otherwise it is replaced when little is left
			said    int
		}{
			"it nears its maximum":      {[]any{life, life * 4 / 5, life / 2, life}, 3, false, 0},
			"it is gone":                {[]any{life, clitest.Refuse(codes.NotFound, conclavev1.Reason_REASON_NOT_FOUND), life}, 2, true, 0},
			"it may not be renewed":     {[]any{clitest.Refuse(codes.PermissionDenied, conclavev1.Reason_REASON_DENIED), life}, 1, true, 0},
			"it cannot be renewed":      {[]any{clitest.Refuse(codes.InvalidArgument, conclavev1.Reason_REASON_INVALID), life}, 1, true, 0},
			"a node is broken":          {[]any{broken, broken, life, life / 10}, 4, false, 1},
			"it breaks again, later on": {[]any{broken, life, broken, life / 10}, 4, false, 2},
		} {
			d := &dispenser{renewed: c.renewed}
			s, said := d.running(t)
			ends := s.keep(t.Context(), "database/creds/app", fetched{lease: "lease-1", duration: life})
			if d.asked != c.asked || strings.Count(said.String(), "the renewal is retried") != c.said {
				t.Errorf("%s: renewed %d times, want %d; it said %q", name, d.asked, c.asked, said)
			}
			if left := time.Until(ends); left > life*3/4 || !c.ended && left > life/2 {
				t.Errorf("%s: it is replaced %v before its end", name, left)
			}
		}
	})
}

// If the next user would expire with the current one because their token does, the command is not restarted for the short time
// left.
func TestUsersThatEndWithTheirToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &dispenser{lives: []time.Duration{50 * time.Millisecond, 20 * time.Millisecond}}
		s, said := d.running(t)
		s.maintain(t.Context(), "database/creds/app", s.found["database/creds/app"], nil) // a restart would block forever
		if got := said.String(); strings.Count(got, "\n") > 2 || !strings.Contains(got, "use a token that outlives the command") {
			t.Errorf("it said %q", got)
		}
		s.revokeAll()
		if d.gone(t) != "lease-1 lease-2" {
			t.Errorf("%q are revoked in the end", d.gone(t))
		}
	})
}

// A short lease is renewed at half of its life, which leaves the command time to restart if that is denied. After a
// failure there is a pause.
func TestRenewalsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const life = 120 * time.Millisecond
		broken := clitest.Refuse(codes.Internal, conclavev1.Reason_REASON_INTERNAL)
		d := &dispenser{renewed: []any{life, broken, life / 10}}
		s, _ := d.running(t)
		begin := time.Now()
		s.keep(t.Context(), "database/creds/app", fetched{lease: "lease-1", duration: life})
		for i, least := range []time.Duration{life / 2, life / 2, life / 20} {
			if i >= len(d.at) {
				t.Fatalf("it is renewed %d times", len(d.at))
			}
			if got := d.at[i].Sub(begin); got < least-time.Millisecond {
				t.Errorf("renewal %d comes after %v, want at least %v", i+1, got, least)
			}
			begin = d.at[i]
		}
	})
}

// While no new user can be created, or it would expire with the current one, the command keeps its user. It restarts when there
// is a better one, and only then is the old one revoked.
func TestUsersWaitForBetterOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "token") // the token in it can be replaced
		if err := os.WriteFile(file, []byte("t"), 0o600); err != nil {
			t.Fatal(err)
		}
		for name, c := range map[string]struct {
			lives  []time.Duration
			broken []int
			gone   string // when it starts again
			says   string
		}{
			"it comes without a password": {[]time.Duration{30 * time.Millisecond}, []int{2, 3}, "lease-2 lease-3",
				"replacing database/creds/app before it expires"},
			"it ends with its token": {[]time.Duration{30 * time.Millisecond, 10 * time.Millisecond, 10 * time.Millisecond},
				nil, "", "with the token that created it"},
		} {
			d := &dispenser{lives: c.lives, broken: c.broken}
			s, said := d.running(t)
			s.inv.TokenFile = file
			ctx, over := context.WithCancel(t.Context())
			restarts, ended := make(chan child.Restart), make(chan struct{})
			go func() {
				defer close(ended)
				s.maintain(ctx, "database/creds/app", s.found["database/creds/app"], restarts)
			}()
			next := testwait.Receive(t, name+": the restart", restarts)
			last := len(c.lives) + len(c.broken) + 1
			if got := d.gone(t); got != c.gone || url(s) != fmt.Sprintf("postgres://user-%d:password-%d@db/shop", last, last) {
				t.Errorf("%s: it starts again with %s, and %q are revoked, want %q", name, url(s), got, c.gone)
			}
			select {
			case <-d.changed: // from an earlier revocation
			default:
			}
			next.Started()
			<-d.changed
			over()
			<-ended
			if got := d.gone(t); !strings.Contains(got, "lease-1") || strings.Contains(got, fmt.Sprint("lease-", last)) {
				t.Errorf("%s: after that %q are revoked", name, got)
			}
			if got := said.String(); strings.Count(got, c.says) != 1 {
				t.Errorf("%s: it said %q", name, got)
			}
		}
	})
}

// A failure to revoke a user on exit is reported, unless the user is already gone or expires with the command's own login token.
func TestRevocationsThatFail(t *testing.T) {
	for name, c := range map[string]struct {
		code   codes.Code
		reason conclavev1.Reason
		own    bool
		told   bool
	}{
		"it is gone":                    {codes.NotFound, conclavev1.Reason_REASON_NOT_FOUND, false, false},
		"a person may not":              {codes.PermissionDenied, conclavev1.Reason_REASON_DENIED, false, true},
		"a program may not":             {codes.PermissionDenied, conclavev1.Reason_REASON_DENIED, true, false},
		"it cannot be done":             {codes.InvalidArgument, conclavev1.Reason_REASON_INVALID, false, true},
		"it cannot be done for a login": {codes.InvalidArgument, conclavev1.Reason_REASON_INVALID, true, true},
	} {
		d := &dispenser{refusal: clitest.Refuse(c.code, c.reason)}
		s, said := d.running(t)
		if c.own {
			s.inv.OwnLogin = cli.OwnLogin{Allowed: true, Words: "approle"}
		}
		s.revokeAll()
		if got := said.String(); strings.Contains(got, "revoking database/creds/app: ") != c.told || !c.told && got != "" || len(s.held) > 0 {
			t.Errorf("%s: it said %q, and %v are held", name, got, s.held)
		}
	}
}

// If no node can renew a user for long, it is replaced in time instead of being retried forever.
func TestLeasesThatNobodyCanRenew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broken := clitest.Refuse(codes.Internal, conclavev1.Reason_REASON_INTERNAL)
		d := &dispenser{renewed: slices.Repeat([]any{broken}, 100)}
		s, said := d.running(t)
		s.keep(t.Context(), "database/creds/app", fetched{lease: "lease-1", duration: 100 * time.Millisecond})
		if d.asked > 20 || strings.Count(said.String(), "the renewal is retried") != 1 {
			t.Errorf("it is asked for %d times, and it said %q", d.asked, said)
		}
	})
}

// An upgradedNode rejects its first two watches as a node of release 0.5.0 does, and then reports that the lease has ended. It
// rejects every other call with its refusal.
type upgradedNode struct {
	conclavev1.UnimplementedPathsServer
	refusal        conclavev1.Reason
	watches, calls atomic.Int32
}

func (n *upgradedNode) Watch(_ *conclavev1.WatchPathRequest, to grpc.ServerStreamingServer[conclavev1.PathChange]) error {
	if n.watches.Add(1) <= 2 {
		return clitest.Refuse(codes.InvalidArgument, conclavev1.Reason_REASON_INVALID)
	}
	return to.Send(&conclavev1.PathChange{Gone: true})
}

func (n *upgradedNode) Call(context.Context, *conclavev1.CallPathRequest) (*conclavev1.CallPathResponse, error) {
	n.calls.Add(1)
	return nil, clitest.Refuse(codes.InvalidArgument, n.refusal)
}

func (n *upgradedNode) CallOnce(ctx context.Context, r *conclavev1.CallPathRequest) (*conclavev1.CallPathResponse, error) {
	return n.Call(ctx, r)
}

func (n *upgradedNode) connect(t *testing.T, cfg client.Config) *client.Client {
	address, ca := clitest.Serve(t, func(s *grpc.Server) { conclavev1.RegisterPathsServer(s, n) })
	cfg.Addresses, cfg.CAFile, cfg.Dial = []string{address}, ca, testnet.DialTCP
	c, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func TestRevokedFixedTokenIsReportedAfterAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, said := (&dispenser{}).running(t)
		s.c = (&upgradedNode{refusal: conclavev1.Reason_REASON_UNAUTHENTICATED}).connect(t, client.Config{Token: client.NewToken("t")})
		began := time.Now()
		s.maintain(t.Context(), "database/creds/app", s.found["database/creds/app"], nil)
		if time.Since(began) > 3*time.Minute || !strings.Contains(said.String(), "has ended with its token, and cannot be replaced") {
			t.Errorf("after %v it said %q", time.Since(began), said)
		}
	})
}

func TestWatchRetriesARejectedLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _, said := (&shelf{}).running(t)
		n := &upgradedNode{refusal: conclavev1.Reason_REASON_INVALID}
		r.c = n.connect(t, client.Config{Login: client.AppRole("role", "expired")})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		r.follow(ctx, "app/db", nil)
		if n.calls.Load() < 2 || !strings.Contains(said.String(), "the watch is retried") {
			t.Errorf("after %d logins it said %q", n.calls.Load(), said)
		}
	})
}
