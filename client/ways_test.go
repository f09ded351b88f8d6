package client_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A read fails over quickly from an unresponsive node. One that may wait for an external system gets half of the call's time, and
// a write that is sent only once gets all of it.
func TestTimeOfOneNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, func(cfg *client.Config) { cfg.Timeout, cfg.AttemptTimeout = time.Hour, 10*time.Minute }, nil)
		var left time.Duration
		s.nodes[0].answerAlways(func(ctx context.Context) error {
			until, _ := ctx.Deadline()
			left = time.Until(until)
			return nil
		})
		for name, c := range map[string]struct {
			do          func() error
			least, most time.Duration
		}{
			"a look":         {func() error { return get(s) }, 0, 10 * time.Minute},
			"a look outside": {func() error { return second(s.Paths.Read(t.Context(), "a", client.PathOptions{})) }, 10 * time.Minute, 30 * time.Minute},
			"a write without a key": {func() error {
				return put(s, client.PutOptions{NoIdempotencyKey: true})
			}, 30 * time.Minute, time.Hour},
		} {
			if err := c.do(); err != nil || left <= c.least || left > c.most {
				t.Errorf("%s: %v, the node has %v, want more than %v and up to %v", name, err, left, c.least, c.most)
			}
		}
	})
}

func second[T any](_ T, err error) error { return err }

// A node can report a timeout early. The call then does not wait for its deadline.
func TestNodeWithoutPatience(t *testing.T) {
	s := newScene(t, func(cfg *client.Config) { cfg.Timeout, cfg.AttemptTimeout = -1, time.Hour }, []reply{bare(codes.DeadlineExceeded)})
	if err := get(s); err != nil {
		t.Error(err)
	}
	s.nodes[0].answerAlways(bare(codes.DeadlineExceeded))
	if err := put(s, client.PutOptions{NoIdempotencyKey: true}); !errors.Is(err, client.ErrUnknownOutcome) {
		t.Errorf("a write without a key: %v", err)
	}
}

// A call that ends during backoff reports that, unless it has a more specific cause.
func TestEndBetweenTwoRounds(t *testing.T) {
	dead := testport.One(t)
	for name, c := range map[string]struct {
		change func(*client.Config)
		want   error
	}{"without a leader": {nil, context.Canceled}, "without a node": {func(cfg *client.Config) { cfg.Addresses = []string{dead} }, syscall.ECONNREFUSED}} {
		s := newScene(t, c.change, repeated(noLeader, 3))
		ctx, cancel := context.WithCancel(t.Context())
		s.clock.meanwhile = cancel
		if _, err := s.Secrets.Get(ctx, "a", client.GetOptions{}); !errors.Is(err, c.want) || len(s.clock.waits) != 1 {
			t.Errorf("%s: %v, after %d waits", name, err, len(s.clock.waits))
		}
	}
}

// A read without a consistency level uses the client's.
func TestConsistencyOfTheClient(t *testing.T) {
	s := newScene(t, func(cfg *client.Config) { cfg.Consistency = client.AtLeast(7) }, nil)
	if err := errors.Join(get(s), second(s.Secrets.Get(t.Context(), "a", client.GetOptions{Consistency: client.AtLeast(9)}))); err != nil {
		t.Fatal(err)
	}
	for i, want := range []uint64{7, 9} {
		if got := s.nodes[0].gets[i].GetRead().GetAtLeastIndex(); got != want {
			t.Errorf("read %d wants index %d, want %d", i+1, got, want)
		}
	}
}

// Without a listener, streams fail like other calls.
func TestStreamsToNobody(t *testing.T) {
	dead := testport.One(t)
	s := newScene(t, func(cfg *client.Config) { cfg.Addresses, cfg.RetryFor = []string{dead}, -1 }, nil)
	for name, do := range map[string]func() error{
		"save":    func() error { return second(s.Snapshots.Save(t.Context(), io.Discard)) },
		"restore": func() error { return second(s.Snapshots.Restore(t.Context(), strings.NewReader("x"), nil)) },
		"watch": func() (err error) {
			for _, err = range s.Secrets.Watch(t.Context(), "a", client.WatchOptions{}) {
			}
			return err
		},
	} {
		if err := do(); !errors.Is(err, client.ErrUnavailable) || !strings.Contains(err.Error(), "no connection to "+dead) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A server's hint for an unknown outcome is kept, and a request that it asks to retry later is retried.
func TestServersKnowBetter(t *testing.T) {
	s := newScene(t, nil, []reply{refusal(codes.Unknown, "lost", &conclavev1.ErrorDetail{
		Reason: conclavev1.Reason_REASON_UNKNOWN_OUTCOME, Outcome: conclavev1.Outcome_OUTCOME_UNKNOWN, Hint: "Ask Ada."})})
	if err := put(s, client.PutOptions{NoIdempotencyKey: true}); client.AsError(err) == nil ||
		client.AsError(err).Hint != "Ask Ada." {
		t.Errorf("got %+v", client.AsError(err))
	}
	s = newScene(t, nil, []reply{refusal(codes.Aborted, "busy", &conclavev1.ErrorDetail{
		Reason: conclavev1.Reason_REASON_CONFLICT, Outcome: conclavev1.Outcome_OUTCOME_NOT_DONE, RetryAfter: durationpb.New(time.Second)})})
	if err := put(s, client.PutOptions{}); err != nil || len(s.clock.waits) != 1 || s.clock.waits[0] != time.Second {
		t.Errorf("%v, after %v", err, s.clock.waits)
	}
}

// The outcome of a write by path stays unknown even if another node does not support idempotency keys. It is not retried without
// one.
func TestUnknownBesideAnOldNode(t *testing.T) {
	s := newScene(t, nil, nil, nil)
	s.nodes[0].answerAlways(unknown)
	s.nodes[1].older = true
	ctx, cancel := context.WithCancel(t.Context())
	s.clock.meanwhile = cancel
	if _, err := s.Paths.Write(ctx, "a", nil, client.PathOptions{}); !errors.Is(err, client.ErrUnknownOutcome) || len(s.nodes[1].calls) > 0 {
		t.Errorf("%v, and %d requests without a key", err, len(s.nodes[1].calls))
	}
}

// If one node is down and the others do not support idempotency keys by path, a write does not wait for the first.
func TestOldNodesBesideADeadOne(t *testing.T) {
	dead := testport.One(t)
	s := newScene(t, func(cfg *client.Config) { cfg.Addresses = append(cfg.Addresses, dead) }, nil)
	s.nodes[0].older = true
	if _, err := s.Paths.Write(t.Context(), "a", nil, client.PathOptions{}); err != nil || len(s.clock.waits) > 0 {
		t.Errorf("%v, after %v", err, s.clock.waits)
	}
}

// An address with a zone is dialed as it was given.
func TestAddressWithAZone(t *testing.T) {
	const address = "[fe80::1%eth0]:8210"
	dialed := ""
	s := newScene(t, func(cfg *client.Config) {
		cfg.Addresses, cfg.RetryFor = []string{address}, -1
		cfg.Dial = func(_ context.Context, to string) (net.Conn, error) {
			dialed = to
			return nil, errors.New("no network")
		}
	}, nil)
	if err := get(s); !errors.Is(err, client.ErrUnavailable) || dialed != address {
		t.Errorf("%q was dialed: %v", dialed, err)
	}
}

// Each call retries a node that was down, so one that has recovered is found immediately.
func TestNodeThatIsAwayIsTried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dialed atomic.Int32
		s := newScene(t, func(cfg *client.Config) {
			cfg.RetryFor = -1
			cfg.Dial = func(context.Context, string) (net.Conn, error) { dialed.Add(1); return nil, errors.New("no network") }
		}, nil)
		began := time.Now()
		testwait.Until(t, "the node is dialed 20 times", func() bool {
			if err := get(s); !errors.Is(err, client.ErrUnavailable) {
				t.Fatal(err)
			}
			return dialed.Load() >= 20
		})
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("20 attempts took %v", took)
		}
	})
}

// A closing conn signals when it is closed.
type closing struct {
	net.Conn
	closed chan struct{}
}

func (c closing) Close() error {
	select {
	case c.closed <- struct{}{}:
	default:
	}
	return c.Conn.Close()
}

// A closed client has no connections.
func TestConnectionsOfAClosedClient(t *testing.T) {
	closed := make(chan struct{}, 1)
	s := newScene(t, func(cfg *client.Config) {
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
			return closing{conn, closed}, err
		}
	}, nil)
	if err := errors.Join(get(s), s.Close()); err != nil {
		t.Fatal(err)
	}
	testwait.Receive(t, "the connection is closed", closed)
}

// After its token is revoked, a client is idle until a call logs in again. It then renews the new token.
func TestTaskEndsWithItsToken(t *testing.T) {
	o := &office{ttl: time.Minute, most: time.Hour}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	if err := errors.Join(get(s), s.Logout(t.Context())); err != nil {
		t.Fatal(err)
	}
	o.clock.pass(40*time.Second, 0)
	if o.logins != 1 {
		t.Errorf("%d logins, want 1", o.logins)
	}
	if err := get(s); err != nil {
		t.Fatal(err)
	}
	o.clock.pass(0, 1)
	o.clock.pass(40*time.Second, 1)
	if o.logins != 2 || o.renewals != 1 {
		t.Errorf("%d logins and %d renewals, want 2 and 1", o.logins, o.renewals)
	}
}

// Closing a client during a renewal logs no error.
func TestClosedClientIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		token := &office{ttl: time.Minute, most: time.Hour}
		s := newOfficeScene(t, token, client.AppRole("r", "swordfish"), 1)
		if err := get(s); err != nil {
			t.Fatal(err)
		}
		token.clock.pass(0, 1)
		token.meet(renewPath, hang)
		token.clock.pass(40*time.Second, 0)
		user := &office{user: time.Minute, longest: time.Hour}
		other, _ := keeps(t, user, func() error { return nil })
		user.meet("sys/leases/renew", hang)
		user.clock.pass(40*time.Second, 1)
		if err := errors.Join(s.Close(), other.Close()); err != nil || token.complaints+user.complaints > 0 {
			t.Errorf("%v, and %d complaints of tokens, %d of users", err, token.complaints, user.complaints)
		}
	})
}

// A renewal without a TTL counts as failed: the client logs in again.
func TestRenewalWithoutALife(t *testing.T) {
	o := &office{ttl: time.Minute, most: time.Hour, mute: true}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	if err := get(s); err != nil {
		t.Fatal(err)
	}
	o.clock.pass(0, 1)
	o.clock.pass(40*time.Second, 1)
	if o.logins != 2 || o.renewals != 1 {
		t.Errorf("%d logins and %d renewals, want 2 and 1", o.logins, o.renewals)
	}
}

// While logins fail, a program gets no new database user. It gets one as soon as a login succeeds.
func TestNoUserWithoutAToken(t *testing.T) {
	o := &office{ttl: time.Minute, most: time.Minute, user: time.Hour}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	users, lease := 0, ""
	if err := s.Databases.Keep(t.Context(), "", "app", func(made client.DatabaseCredential) error {
		users, lease = users+1, made.LeaseID
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	// A watch that started after its token had expired would wait for a login, as a third task.
	pass := func(d time.Duration) {
		o.clock.pass(d, 2)
		testwait.Until(t, "the watch of the lease", func() bool {
			_, started := s.nodes[0].leases.Load(lease)
			return started
		})
	}
	pass(0)
	for _, path := range []string{loginPath, "database/creds/app"} {
		o.meet(path, diskFull)
		before := users
		for range 80 {
			pass(time.Second)
		}
		if path != loginPath && users != before { // the token lives on for a while
			t.Errorf("without %s there are %d users more", path, users-before)
		}
		before = users
		o.meet(path, nil)
		for range 40 {
			pass(time.Second)
		}
		if users == before {
			t.Errorf("with %s again there is no other user", path)
		}
	}
}

// If creating a user is denied, the client does not log in again.
func TestNoLoginForARefusedUser(t *testing.T) {
	o := &office{ttl: time.Hour, most: time.Hour, user: time.Hour}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	o.meet("database/creds/app", denied)
	err := s.Databases.Keep(t.Context(), "", "app", func(client.DatabaseCredential) error { return nil })
	if !errors.Is(err, client.ErrDenied) || o.logins != 1 {
		t.Errorf("%v after %d logins", err, o.logins)
	}
}

// An expired token from a file is not sent, and a name that is not UTF-8 is not reported as a wrong password.
func TestLoginsThatCannotWork(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("token1"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := newOfficeScene(t, &office{}, client.TokenFile(file), 1)
	if err := get(s); !errors.Is(err, client.ErrUnauthenticated) {
		t.Errorf("a token that has ended: %v", err)
	}
	if _, gets := s.nodes[0].counts(); gets != 0 {
		t.Errorf("a token that has ended was sent %d times", gets)
	}
	s = newOfficeScene(t, &office{}, client.JWTFile("r", file+".none"), 1)
	if err := get(s); !errors.Is(err, client.ErrUnauthenticated) || !strings.Contains(err.Error(), "no such file") || len(s.nodes[0].asked()) > 0 {
		t.Errorf("a file that is not there: %v, after %q", err, s.nodes[0].asked())
	}
	s = newOfficeScene(t, &office{}, client.Userpass("\xff", "swordfish"), 1)
	if e := client.AsError(get(s)); e == nil || e.Reason != client.ReasonInvalid || !strings.Contains(e.Hint, "UTF-8") {
		t.Errorf("got %+v", e)
	}
}
