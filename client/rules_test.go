package client_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-secrets/conclave/client"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// The version at a given time is the newest one created at or before that instant.
func TestVersionAtATime(t *testing.T) {
	at := func(minute int) time.Time { return time.Date(2026, 5, 1, 10, minute, 0, 0, time.UTC) }
	m := client.Metadata{Versions: []client.Version{{Number: 2, CreatedAt: at(1), Index: 5}, {Number: 3, CreatedAt: at(2), Index: 7},
		{Number: 4, CreatedAt: at(2), Index: 9}}}
	for when, want := range map[time.Time]uint64{at(0): 0, at(1).Add(-1): 0, at(1): 2, at(2).Add(-1): 2, at(2): 4, at(9): 4} {
		if v, ok := m.At(when); v.Number != want || ok != (want != 0) {
			t.Errorf("at %v: version %d, %v, want %d", when, v.Number, ok, want)
		}
	}
	turned := client.Metadata{Versions: slices.Clone(m.Versions)}
	slices.Reverse(turned.Versions)
	if v, ok := turned.At(at(9)); v.Number != 4 || !ok {
		t.Errorf("with the newest first: version %d, %v", v.Number, ok)
	}
	for index, want := range map[uint64]uint64{4: 0, 5: 2, 6: 2, 7: 3, 8: 3, 9: 4, 10: 4} {
		if v, ok := m.AtIndex(index); v.Number != want || ok != (want != 0) {
			t.Errorf("at index %d: version %d, %v, want %d", index, v.Number, ok, want)
		}
	}
}

// A call times out even if the node does not respond, and the error has a hint.
func TestTimeIsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, c := range map[string]struct {
			total, attempt time.Duration
			caller         time.Duration // 0 for no deadline
			want           string
		}{
			"of the call":    {100 * time.Millisecond, time.Hour, 0, "the call timed out|Increase the timeout"},
			"of the caller":  {-1, time.Hour, 100 * time.Millisecond, "the call timed out|Increase the timeout"},
			"of one attempt": {time.Hour, 50 * time.Millisecond, 0, "did not respond in time|Check that node's log"},
		} {
			s := newScene(t, func(cfg *client.Config) { cfg.Timeout, cfg.AttemptTimeout, cfg.RetryFor = c.total, c.attempt, -1 }, repeated(hang, 50))
			ctx, cancel := context.WithCancel(t.Context())
			if c.caller > 0 {
				ctx, cancel = context.WithTimeout(t.Context(), c.caller)
			}
			_, err := s.Secrets.Get(ctx, "a", client.GetOptions{})
			cancel()
			message, hint, _ := strings.Cut(c.want, "|")
			if e := client.AsError(err); e == nil || !strings.Contains(e.Message, message) || !strings.HasPrefix(e.Hint, hint) ||
				e.Outcome != client.OutcomeNotDone || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: %+v", name, e)
			}
		}
	})
}

// A cancelled call reports the cause, and that it had no effect.
func TestCallerEndsTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for want, cause := range map[string]error{"the call was cancelled": context.Canceled,
			"the call was aborted: the user has left": errors.New("the user has left")} {
			s := newScene(t, nil, nil)
			ctx, cancel := context.WithCancelCause(t.Context())
			s.nodes[0].answerAlways(func(ctx context.Context) error { cancel(cause); return hang(ctx) })
			_, err := s.Secrets.Get(ctx, "a", client.GetOptions{})
			if e := client.AsError(err); e == nil || e.Message != want || e.Reason != client.ReasonEnded ||
				e.Outcome != client.OutcomeNotDone || !errors.Is(err, cause) {
				t.Errorf("got %+v, want %s", e, want)
			}
		}
	})
}

// However long there is no leader, a call keeps retrying, at least every two seconds.
func TestLongWaitForALeader(t *testing.T) {
	s := newScene(t, func(cfg *client.Config) { cfg.RetryFor = 2 * time.Minute }, nil)
	s.nodes[0].answerAlways(noLeader)
	err := get(s)
	if n := len(s.clock.waits); !errors.Is(err, client.ErrNoLeader) || n < 70 || n > 90 || s.clock.waits[n-1] != 1500*time.Millisecond {
		t.Errorf("%v, after %v", err, s.clock.waits)
	}
}

// Without its own timeout, a call uses its context's deadline.
func TestNoTimeLimit(t *testing.T) {
	s := newScene(t, func(cfg *client.Config) { cfg.Timeout = -1 }, nil)
	if err := get(s); err != nil {
		t.Error(err)
	}
}

// writes are all mutating calls, by operation. Those at the end take no options.
func writes(s *scene, o client.WriteOptions) (withOptions, without map[string]func(context.Context) error) {
	return map[string]func(context.Context) error{
		"put": func(context.Context) error { return put(s, client.PutOptions{WriteOptions: o}) },
		"write": func(ctx context.Context) error {
			_, err := s.Paths.Write(ctx, "a", nil, client.PathOptions{WriteOptions: o})
			return err
		},
		"delete":   func(ctx context.Context) error { _, err := s.Secrets.Delete(ctx, "a", nil, o); return err },
		"undelete": func(ctx context.Context) error { _, err := s.Secrets.Undelete(ctx, "a", []uint64{1}, o); return err },
		"destroy":  func(ctx context.Context) error { _, err := s.Secrets.Destroy(ctx, "a", []uint64{1}, o); return err },
		"roll back": func(ctx context.Context) error {
			_, err := s.Secrets.Rollback(ctx, "a", 1, client.PutOptions{WriteOptions: o})
			return err
		},
		"put metadata": func(ctx context.Context) error {
			_, err := s.Secrets.PutMetadata(ctx, "a", client.MetadataChange{WriteOptions: o})
			return err
		},
		"delete metadata": func(ctx context.Context) error { _, err := s.Secrets.DeleteMetadata(ctx, "a", o); return err },
		"grant": func(ctx context.Context) error {
			_, err := s.Leases.Grant(ctx, client.LeaseRequest{WriteOptions: o})
			return err
		},
		"renew":         func(ctx context.Context) error { _, err := s.Leases.Renew(ctx, "a", 0, o); return err },
		"revoke":        func(ctx context.Context) error { _, err := s.Leases.Revoke(ctx, "a", o); return err },
		"revoke prefix": func(ctx context.Context) error { _, err := s.Leases.RevokePrefix(ctx, "a", o); return err },
	}, map[string]func(context.Context) error{
		"join token":    func(ctx context.Context) error { _, err := s.Operator.CreateJoinToken(ctx, 0); return err },
		"authority":     func(ctx context.Context) error { _, err := s.Operator.BeginAuthority(ctx); return err },
		"adopt":         func(ctx context.Context) error { _, err := s.Snapshots.Adopt(ctx); return err },
		"make a user":   func(ctx context.Context) error { _, err := s.Databases.Make(ctx, "", "app"); return err },
		"rotate a user": func(ctx context.Context) error { _, err := s.Databases.Rotate(ctx, "", "app", false); return err },
		"report nothing": func(ctx context.Context) error {
			_, err := s.Findings.Report(ctx, "x", nil, client.ReportOptions{})
			return err
		},
	}
}

// Giving an idempotency key and also disabling it is an error, and nothing is sent.
func TestBothKeys(t *testing.T) {
	s := newScene(t, nil, nil)
	s.nodes[0].answerAlways(func(context.Context) error { t.Error("it was sent"); return nil })
	all, _ := writes(s, client.WriteOptions{IdempotencyKey: "mine", NoIdempotencyKey: true})
	for name, do := range all {
		if err := do(t.Context()); err == nil || !strings.Contains(err.Error(), "given and disabled") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A write is not sent if its idempotency key cannot be generated: with a shared key it would get another request's response.
func TestWritesWithoutRandomness(t *testing.T) {
	s := newScene(t, func(cfg *client.Config) { cfg.Entropy = strings.NewReader("") }, nil)
	s.nodes[0].answerAlways(func(context.Context) error { t.Error("it was sent"); return nil })
	all, more := writes(s, client.WriteOptions{})
	maps.Copy(all, more)
	for name, do := range all {
		if err := do(t.Context()); err == nil || !strings.Contains(err.Error(), "generating an idempotency key") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A client can use its own TLS settings or its own connections, or address one node by name.
func TestOwnConnections(t *testing.T) {
	dialed := 0
	var pem []byte
	for name, c := range map[string]struct {
		change func(*client.Config)
		want   string
	}{
		"its own TLS": {func(cfg *client.Config) {
			pem, cfg.CAPEM = cfg.CAPEM, nil
			cfg.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
			cfg.TLS.RootCAs.AppendCertsFromPEM(pem)
		}, ""},
		"no authority": {func(cfg *client.Config) { cfg.CAPEM, cfg.TLS = nil, &tls.Config{RootCAs: x509.NewCertPool()} }, "certificate"},
		"its own connections": {func(cfg *client.Config) {
			cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				dialed++
				return (&net.Dialer{}).DialContext(ctx, "tcp", address)
			}
		}, ""},
		"a node of another name": {func(cfg *client.Config) { cfg.NodeID = "n2" }, "n2.node.conclave"},
	} {
		s := newScene(t, func(cfg *client.Config) { cfg.RetryFor = -1; c.change(cfg) }, nil)
		if err := get(s); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
	if dialed != 1 {
		t.Errorf("its own connections are made %d times", dialed)
	}
}

// Errors for invalid credential files say what is wrong, and do not quote the contents.
func TestBadCredentialFiles(t *testing.T) {
	dir := t.TempDir()
	for name, c := range map[string]struct{ text, want string }{
		"empty":   {" \n", "is empty"},
		"missing": {"hvs.swordfish", "no such file"},
		"long":    {strings.Repeat("swordfish", 8000), "is larger than the limit of 64 KiB"},
		"strange": {"hvs.swordfish\x00\x01", ""},
		"binary":  {"hvs.swordfish\xff", "reading a credential in "},
		"lines":   {"hvs.swordfish\nhvs.another", ""},
	} {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		if name == "missing" {
			file += ".none"
		}
		o := &office{}
		s := newOfficeScene(t, o, client.TokenFile(file), 1)
		err := get(s)
		if !errors.Is(err, client.ErrUnauthenticated) || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "swordfish") {
			t.Errorf("%s: %v", name, err)
		}
		if len(s.nodes[0].calls) > 0 {
			t.Errorf("%s: it was sent", name)
		}
	}
}

// Whitespace around a credential is ignored, up to the maximum file size.
func TestLargestCredentialFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("token1"+strings.Repeat("\n", 64<<10-6)), 0o600); err != nil {
		t.Fatal(err)
	}
	o := &office{}
	s := newOfficeScene(t, o, client.TokenFile(file), 1)
	o.issue(o.tokens, "token", nil, time.Minute, time.Hour)
	if err := get(s); err != nil {
		t.Error(err)
	}
}

// A login error distinguishes wrong credentials, which get a hint, from unrelated failures.
func TestLoginsThatFail(t *testing.T) {
	for name, c := range map[string]struct {
		says   reply
		reason client.Reason
		hint   string
	}{
		"wrong credentials": {wrongSecret, client.ReasonUnauthenticated, "Check the credentials"},
		"a refusal":         {denied, client.ReasonUnauthenticated, "Check the credentials"},
		"a sealed node":     {sealed, client.ReasonSealed, "Unseal it."},
		"a full disk":       {diskFull, client.ReasonDiskFull, ""},
	} {
		o := &office{}
		s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
		o.meet(loginPath, c.says)
		if e := client.AsError(get(s)); e == nil || e.Reason != c.reason || !strings.HasPrefix(e.Hint, c.hint) || (c.hint == "") != (e.Hint == "") {
			t.Errorf("%s: %+v", name, e)
		}
	}
	for name, answer := range map[string]*conclavev1.CallPathResponse{"nothing": {}, "an empty token": {Auth: &conclavev1.PathAuth{}}} {
		s := newScene(t, func(cfg *client.Config) { cfg.Token, cfg.Login = client.Token{}, client.AppRole("r", "s") }, nil)
		s.nodes[0].answer = answer
		if err := get(s); !errors.Is(err, client.ErrUnauthenticated) || !strings.Contains(err.Error(), "the response from auth/approle contains no token") {
			t.Errorf("%s: %v", name, err)
		}
	}
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("token1"), 0o600); err != nil {
		t.Fatal(err)
	}
	o := &office{}
	s := newOfficeScene(t, o, client.TokenFile(file), 1)
	o.issue(o.tokens, "token", nil, time.Minute, time.Hour)
	o.meet("auth/token/lookup-self", diskFull)
	if e := client.AsError(get(s)); e == nil || e.Reason != client.ReasonDiskFull {
		t.Errorf("a token that nobody can look at now: %+v", e)
	}
}

// A node that is listed twice is tried once.
func TestNodeNamedTwice(t *testing.T) {
	s := newScene(t, func(cfg *client.Config) { cfg.Addresses = append(cfg.Addresses, cfg.Addresses...) }, nil)
	s.nodes[0].answerAlways(sealed)
	if _, gets := s.nodes[0].counts(); !errors.Is(get(s), client.ErrSealed) || gets != 0 {
		t.Errorf("it was asked %d times before", gets)
	}
	if _, gets := s.nodes[0].counts(); gets != 1 {
		t.Errorf("it was asked %d times", gets)
	}
}

// Every call returns a rejection as an error, without a result.
func TestRefusalsOfAllCalls(t *testing.T) {
	s := newScene(t, nil, nil)
	s.nodes[0].answerAlways(denied)
	all, more := writes(s, client.WriteOptions{})
	maps.Copy(all, more)
	all["read a password"] = func(ctx context.Context) error {
		_, err := s.Databases.Static(ctx, "", "app", client.Consistency{})
		return err
	}
	for name, do := range all {
		if err := do(t.Context()); client.AsError(err) == nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Requests by path may wait for an external system. Without an overall timeout, an attempt has none either.
func TestSlowSystemsOutside(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, func(cfg *client.Config) { cfg.Timeout, cfg.AttemptTimeout = -1, 50*time.Millisecond }, nil)
		s.nodes[0].answerAlways(func(ctx context.Context) error {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(150 * time.Millisecond):
				return nil
			}
		})
		if _, err := s.Paths.Read(t.Context(), "database/creds/app", client.PathOptions{}); err != nil || len(s.nodes[0].calls) != 1 {
			t.Errorf("%v, after %d attempts", err, len(s.nodes[0].calls))
		}
	})
}

// Reads have no effect, so an interrupted one never has an unknown outcome.
func TestLooksThatBreakOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, func(cfg *client.Config) { cfg.Timeout, cfg.RetryFor = time.Second, -1 }, nil)
		s.nodes[0].answerAlways(bare(codes.Unavailable))
		for name, look := range map[string]func(context.Context, string, client.PathOptions) (*client.Answer, error){"read": s.Paths.Read,
			"list": s.Paths.List, "scan": s.Paths.Scan} {
			if _, err := look(t.Context(), "a", client.PathOptions{}); client.AsError(err) == nil || client.AsError(err).Outcome != client.OutcomeNotDone {
				t.Errorf("%s: %+v", name, client.AsError(err))
			}
		}
	})
}

// Only the zero Value is unset: an empty string is a value.
func TestZeroValues(t *testing.T) {
	if !(client.Value{}).IsZero() || client.Text("").IsZero() || client.Text("a").IsZero() || client.JSON([]byte("1")).IsZero() || client.Binary(nil).IsZero() {
		t.Error("a value is taken for another one")
	}
}

// A denied request does not trigger a new login.
func TestRefusalsNeedNoLogin(t *testing.T) {
	o := &office{ttl: time.Minute, most: time.Minute}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	s.nodes[0].answerAlways(denied)
	if err := get(s); !errors.Is(err, client.ErrDenied) || errors.Is(err, client.ErrUnauthenticated) || o.logins != 1 {
		t.Errorf("%v, after %d logins", err, o.logins)
	}
}

// If one node is too old for a call and the others are sealed, the call does not wait.
func TestNobodyWaitsForOldNodes(t *testing.T) {
	s := newScene(t, nil, nil, nil)
	s.nodes[0].answerAlways(bare(codes.Unimplemented))
	s.nodes[1].answerAlways(sealed)
	if err := get(s); !errors.Is(err, client.ErrSealed) || len(s.clock.waits) > 0 {
		t.Errorf("%v, after %d waits", err, len(s.clock.waits))
	}
}

// On request, something that expires with its token is created under a token with most of its TTL left.
func TestLastingRequests(t *testing.T) {
	for lasting, want := range map[bool]time.Duration{true: time.Minute, false: 15 * time.Second} {
		o := &office{ttl: time.Minute, most: time.Minute, user: time.Hour}
		s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
		if err := get(s); err != nil {
			t.Fatal(err)
		}
		o.meet(loginPath, wrongSecret)
		o.clock.pass(0, 1) // the task waits, or the clock would move without it
		o.clock.pass(45*time.Second, 1)
		o.meet(loginPath, nil)
		if made, err := s.Paths.Read(t.Context(), "database/creds/app", client.PathOptions{Lasting: lasting}); err != nil || made.LeaseDuration != want {
			t.Errorf("lasting %v: %+v, %v, want %v", lasting, made, err, want)
		}
	}
}

// A lease that follows EnsureToken is not cut short by its token, whether or not that can still be renewed.
func TestEnsureToken(t *testing.T) {
	for _, c := range []struct{ maxTTL, needed, want time.Duration }{
		{time.Hour, time.Hour, time.Minute}, {70 * time.Second, time.Hour, time.Minute}, {time.Minute, time.Hour, time.Minute},
		{time.Minute, 10 * time.Second, 30 * time.Second},
	} {
		o := &office{ttl: time.Minute, most: c.maxTTL, user: time.Hour}
		s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
		if err := get(s); err != nil {
			t.Fatal(err)
		}
		o.clock.pass(0, 1)
		o.clock.pass(30*time.Second, 1)
		if err := s.EnsureToken(t.Context(), c.needed); err != nil {
			t.Fatal(err)
		}
		if made, err := s.Paths.Read(t.Context(), "database/creds/app", client.PathOptions{}); err != nil || made.LeaseDuration != c.want {
			t.Errorf("%v: got %+v, %v", c, made, err)
		}
	}
}

// A login sends no token, even if there is one.
func TestLoginsCarryNoToken(t *testing.T) {
	o := &office{ttl: time.Minute, most: time.Minute}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	o.meet(loginPath, func(ctx context.Context) error {
		if md, _ := metadata.FromIncomingContext(ctx); len(md.Get("authorization")) > 0 {
			t.Error("it has one")
		}
		return nil
	})
	if err := get(s); err != nil {
		t.Error(err)
	}
}

// A request carries all its parameters, and its result has only what the response contained.
func TestParameters(t *testing.T) {
	s := newScene(t, nil, nil)
	answer, err := s.Paths.Read(t.Context(), "a", client.PathOptions{Parameters: map[string][]string{"a": {"1"}, "b": {"2", "3"}}})
	if err != nil {
		t.Fatal(err)
	}
	if answer.Wrap != nil || answer.Auth != nil || !answer.Data.IsZero() {
		t.Errorf("an empty answer is %+v", answer)
	}
	if got := s.nodes[0].calls[0].Parameters; len(got) != 2 || strings.Join(got["a"].GetValues(), " ") != "1" ||
		strings.Join(got["b"].GetValues(), " ") != "2 3" {
		t.Errorf("sent %v", got)
	}
}

// Logout does nothing if the client did not log in itself: the caller's token stays valid.
func TestLogoutWithoutLogin(t *testing.T) {
	s := newScene(t, nil, nil)
	if err := s.Logout(t.Context()); err != nil || len(s.nodes[0].calls) > 0 {
		t.Errorf("%v, %d calls", err, len(s.nodes[0].calls))
	}
}

// Configuration errors are reported before anything is sent.
func TestBadConfigurations(t *testing.T) {
	none := filepath.Join(t.TempDir(), "none.pem")
	text := filepath.Join(t.TempDir(), "text.pem")
	if err := os.WriteFile(text, []byte("no certificate"), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, cfg := range map[string]client.Config{
		"reading the CA certificate: open":                    {Addresses: []string{"a:1"}, CAFile: none},
		"no PEM certificate in " + text:                       {Addresses: []string{"a:1"}, CAFile: text},
		"no PEM certificate in the given text":                {Addresses: []string{"a:1"}, CAPEM: []byte("x")},
		`address "a:b:c" is not HOST:PORT`:                    {Addresses: []string{"a:b:c"}},
		`address ":8210" is not HOST:PORT`:                    {Addresses: []string{":8210"}},
		`address "" is not HOST:PORT`:                         {Addresses: []string{""}},
		`address "[]" is not HOST:PORT`:                       {Addresses: []string{"[]"}},
		`address "https://a:8210" is not HOST:PORT but a URL`: {Addresses: []string{"https://a:8210"}},
	} {
		c, err := client.New(cfg)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
		if c != nil {
			t.Errorf("%s: there is a client", want)
		}
	}
}
