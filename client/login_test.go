package client_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A handClock is a manual clock that only the test advances.
type handClock struct {
	mu       sync.Mutex
	changed  *sync.Cond
	now      time.Time
	looks    int // number of calls to Now
	sleepers map[*sleeper]bool
}

type sleeper struct {
	until time.Time
	wake  chan struct{}
}

func newHandClock() *handClock {
	c := &handClock{now: time.Unix(1e9, 0), sleepers: map[*sleeper]bool{}}
	c.changed = sync.NewCond(&c.mu)
	return c
}

func (c *handClock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.looks++
	return c.now
}

func (c *handClock) Wait(ctx context.Context, d time.Duration) error {
	c.mu.Lock()
	s := &sleeper{c.now.Add(d), make(chan struct{})}
	c.sleepers[s] = true
	c.changed.Broadcast()
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		delete(c.sleepers, s)
		c.changed.Broadcast()
		c.mu.Unlock()
	}()
	select {
	case <-s.wake:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// slip advances the clock without waking anything, to simulate a slow operation.
func (c *handClock) slip(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now = c.now.Add(d)
}

// pass advances the clock, wakes the tasks that are due, and returns when the given number of tasks are waiting again.
func (c *handClock) pass(d time.Duration, tasks int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now = c.now.Add(d)
	for s := range c.sleepers {
		if !s.until.After(c.now) {
			delete(c.sleepers, s)
			close(s.wake)
		}
	}
	if len(c.sleepers) == tasks {
		return
	}
	late := false
	defer time.AfterFunc(testwait.Timeout, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		late = true
		c.changed.Broadcast()
	}).Stop()
	for len(c.sleepers) != tasks {
		if late {
			panic(fmt.Sprintf("%d tasks wait, want %d", len(c.sleepers), tasks))
		}
		c.changed.Wait()
	}
}

// An office fakes a cluster's logins, tokens and database users.
type office struct {
	clock           *handClock
	ttl, most, user time.Duration // token TTL, token maximum TTL, and user TTL
	longest         time.Duration // maximum TTL of users; defaults to six times their TTL
	mute            bool          // renewals return no TTL
	strange         bool          // logins return tokens that are not valid header values
	endless         bool          // all tokens are reported as non-expiring
	older           bool          // does not report that a user expires with its token

	mu                       sync.Mutex
	tokens                   map[string]*paper
	users                    map[string]*paper
	logins, renewals, losses int
	complaints               int              // lines in the client's log
	first                    map[string]reply // by path, a hook that runs before the normal response and replaces it on error
}

// Write counts the lines of the client's log.
func (o *office) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.complaints++
	return len(p), nil
}

// meet sets a hook for the requests to a path; nil removes it.
func (o *office) meet(path string, r reply) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.first == nil {
		o.first = map[string]reply{}
	}
	o.first[path] = r
}

// A paper is a token or a user.
type paper struct {
	owner       *paper
	until, most time.Time
}

func (p *paper) end() time.Time {
	if p.owner != nil && p.owner.end().Before(p.until) {
		return p.owner.end()
	}
	return p.until
}

func (o *office) alive(p *paper) bool { return p != nil && o.clock.Now().Before(p.end()) }

func (o *office) issue(in map[string]*paper, kind string, owner *paper, ttl, most time.Duration) (string, *paper) {
	now := o.clock.Now()
	name := fmt.Sprintf("%s%d", kind, len(in)+1)
	in[name] = &paper{owner, now.Add(ttl), now.Add(most)}
	return name, in[name]
}

// told returns the TTL in a user's lease.
func (o *office) told(user *paper) time.Duration {
	if o.older {
		return user.until.Sub(o.clock.Now())
	}
	return user.end().Sub(o.clock.Now())
}

func (o *office) extend(p *paper, ttl time.Duration) time.Duration {
	if p.until = o.clock.Now().Add(ttl); p.until.After(p.most) {
		p.until = p.most
	}
	return p.end().Sub(o.clock.Now())
}

var (
	unauthenticated = refusal(codes.Unauthenticated, "the token is not valid", &conclavev1.ErrorDetail{
		Reason: conclavev1.Reason_REASON_UNAUTHENTICATED, Outcome: conclavev1.Outcome_OUTCOME_NOT_DONE})
	wrongSecret = refusal(codes.InvalidArgument, "invalid role or secret ID", &conclavev1.ErrorDetail{
		Reason: conclavev1.Reason_REASON_INVALID, Outcome: conclavev1.Outcome_OUTCOME_NOT_DONE})
)

// serve handles a request by path; r is nil for other requests.
func (o *office) serve(ctx context.Context, bearer string, r *conclavev1.CallPathRequest) (*conclavev1.CallPathResponse, error) {
	o.mu.Lock()
	first := o.first[r.GetPath()]
	o.mu.Unlock()
	if first != nil {
		if err := first(ctx); err != nil {
			return nil, err
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	auth := func(name string, life time.Duration) *conclavev1.CallPathResponse {
		return &conclavev1.CallPathResponse{Auth: &conclavev1.PathAuth{ClientToken: name, LeaseDuration: durationpb.New(life), Renewable: true}}
	}
	if path := r.GetPath(); strings.HasPrefix(path, "auth/") && strings.Contains(path, "/login") {
		if !strings.Contains(string(r.GetBody()), "swordfish") {
			return nil, wrongSecret(ctx)
		}
		o.logins++
		name, _ := o.issue(o.tokens, "token", nil, o.ttl, o.most)
		if o.strange {
			name = "swordfish\n" + name
		}
		answer := auth(name, o.ttl)
		answer.Index = uint64(100 * o.logins)
		return answer, nil
	}
	token := o.tokens[strings.TrimPrefix(bearer, "Bearer ")]
	if !o.alive(token) {
		o.losses++
		return nil, unauthenticated(ctx)
	}
	switch r.GetPath() {
	case "":
		return nil, nil
	case "auth/token/renew-self":
		o.renewals++
		if o.mute {
			return &conclavev1.CallPathResponse{}, nil
		}
		return auth("", o.extend(token, o.ttl)), nil
	case "auth/token/revoke-self":
		token.until = time.Time{}
		return &conclavev1.CallPathResponse{}, nil
	case "auth/token/lookup-self":
		if o.endless {
			return &conclavev1.CallPathResponse{Data: []byte(`{"ttl": 0, "renewable": false, "expire_time": null}`)}, nil
		}
		left := int(token.end().Sub(o.clock.Now()) / time.Second)
		return &conclavev1.CallPathResponse{Data: fmt.Appendf(nil, `{"ttl": %d, "renewable": true, "expire_time": "soon"}`, left)}, nil
	case "database/creds/app":
		name, user := o.issue(o.users, "user", token, o.user, cmp.Or(o.longest, 6*o.user))
		return &conclavev1.CallPathResponse{LeaseId: name, LeaseDuration: durationpb.New(o.told(user)), Renewable: true,
			Data: []byte(`{"username": "` + name + `", "password": "x"}`)}, nil
	case "sys/leases/renew":
		for name, user := range o.users {
			if strings.Contains(string(r.GetBody()), `"`+name+`"`) && o.alive(user) {
				o.extend(user, o.user)
				return &conclavev1.CallPathResponse{LeaseId: name, LeaseDuration: durationpb.New(o.told(user))}, nil
			}
		}
	}
	return nil, status.Error(codes.InvalidArgument, "no such path or lease")
}

func (o *office) revoke(name string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.tokens[name].until = time.Time{}
}

func (o *office) usable(user string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.alive(o.users[user])
}

// left returns a user's remaining TTL.
func (o *office) left(user string) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.users[user].end().Sub(o.clock.Now())
}

// newOfficeScene is a scene whose nodes know the tokens and users of one office.
func newOfficeScene(t *testing.T, o *office, login client.Login, nodes int) *scene {
	t.Helper()
	o.clock, o.tokens, o.users = newHandClock(), map[string]*paper{}, map[string]*paper{}
	s := newScene(t, func(c *client.Config) {
		c.Login, c.Clock = login, o.clock
		c.Logger = slog.New(slog.NewTextHandler(io.MultiWriter(t.Output(), o), nil))
	}, make([][]reply, nodes)...)
	for _, n := range s.nodes {
		n.office = o
	}
	return s
}

// During an hour with one-minute tokens, no request fails and the database user stays valid, although a node is lost. This holds
// whether or not tokens are renewable, and whether or not users could outlive them.
func TestAnHourWithTokensOfAMinute(t *testing.T) {
	for name, o := range map[string]*office{
		"tokens that cannot be renewed": {ttl: time.Minute, most: time.Minute, user: 10 * time.Minute},
		"tokens that can be renewed":    {ttl: time.Minute, most: 10 * time.Minute, user: 10 * time.Minute},
		"users that end first":          {ttl: time.Minute, most: 10 * time.Minute, user: 20 * time.Second},
		"nodes of an earlier release":   {ttl: time.Minute, most: 2 * time.Minute, user: 10 * time.Minute, older: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newOfficeScene(t, o, client.AppRole("role", "swordfish"), 2)
			var user string
			if err := s.Databases.Keep(t.Context(), "", "app", func(made client.DatabaseCredential) error {
				user = made.Username
				return nil
			}); err != nil {
				t.Fatal(err)
			}
			for second := range 3600 {
				o.clock.pass(time.Second, 2)
				if second == 1800 {
					s.nodes[0].server.Stop()
				}
				if err := get(s); err != nil {
					t.Fatalf("second %d: %v", second, err)
				}
				if !o.usable(user) {
					t.Fatalf("second %d: the user %s of the database has ended", second, user)
				}
			}
			if o.losses > 0 || o.complaints > 0 {
				t.Errorf("%d requests came with a token that had ended, and there were %d warnings", o.losses, o.complaints)
			}
			t.Logf("%d logins, %d renewals of tokens, %d users", o.logins, o.renewals, len(o.users))
			if err := s.Close(); err != nil || len(o.clock.sleepers) > 0 {
				t.Errorf("after Close: %v, and %d tasks", err, len(o.clock.sleepers))
			}
		})
	}
}

// Requests after a login carry its index, because a lagging node does not know the token yet. This applies to the first call, and
// again after each new login.
func TestCallsKnowTheIndexOfTheirLogin(t *testing.T) {
	o := &office{ttl: time.Hour, most: time.Hour}
	s := newOfficeScene(t, o, client.AppRole("role", "swordfish"), 1)
	session := s.Session()
	for logins := range 2 {
		if _, err := session.Secrets.Get(t.Context(), "a/b", client.GetOptions{}); err != nil {
			t.Fatal(err)
		}
		calls := s.nodes[0].gets
		if got, want := calls[len(calls)-1].GetRead().GetAtLeastIndex(), uint64(100*(logins+1)); got != want {
			t.Errorf("after login %d a read asks for index %d, want %d", logins+1, got, want)
		}
		if got, want := session.LastIndex(), uint64(100*(logins+1)); got != want { // other sessions can be given this index
			t.Errorf("after login %d the client has seen index %d, want %d", logins+1, got, want)
		}
		o.revoke(fmt.Sprint("token", logins+1))
	}
}

// A stale read also requires at least the login's index. Other reads are unchanged.
func TestReadsShowTheirLogin(t *testing.T) {
	o := &office{ttl: time.Hour, most: time.Hour}
	s := newOfficeScene(t, o, client.AppRole("role", "swordfish"), 1) // its login is at index 100
	for want, c := range map[uint64]client.Consistency{100: client.AtLeast(5), 150: client.AtLeast(150), 0: client.Linearizable()} {
		if _, err := s.Secrets.Get(t.Context(), "a", client.GetOptions{Consistency: c}); err != nil {
			t.Fatal(err)
		}
		calls := s.nodes[0].gets
		if got := calls[len(calls)-1].GetRead().GetAtLeastIndex(); got != want {
			t.Errorf("a read asks for index %d, want %d", got, want)
		}
	}
}

// Each login sends its credentials to the right path, and wrong ones give "not authenticated".
func TestLogins(t *testing.T) {
	file := filepath.Join(t.TempDir(), "jwt")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("swordfish\n")
	for _, test := range []struct {
		login      client.Login
		path, body string
	}{
		{client.AppRole("r", "swordfish"), "auth/approle/login", `{"role_id":"r","secret_id":"swordfish"}`},
		{client.AppRole("r", "swordfish").At("auth/ci/"), "auth/ci/login", `{"role_id":"r","secret_id":"swordfish"}`},
		{client.Userpass("ann", "swordfish"), "auth/userpass/login/ann", `{"password":"swordfish"}`},
		{client.JWTFile("r", file), "auth/jwt/login", `{"jwt":"swordfish","role":"r"}`},
	} {
		s := newOfficeScene(t, &office{ttl: time.Minute, most: time.Minute}, test.login, 1)
		if err := get(s); err != nil {
			t.Fatal(err)
		}
		if sent := s.nodes[0].calls[0]; sent.Path != test.path || string(sent.Body) != test.body {
			t.Errorf("sent %s to %s, want %s to %s", sent.Body, sent.Path, test.body, test.path)
		}
		if shown := fmt.Sprintf("%v %+v %#v", test.login, test.login, test.login); strings.Contains(shown, "swordfish") {
			t.Errorf("a login prints as %s", shown)
		}
	}
	for _, wrong := range []client.Login{client.AppRole("r", "x"), client.JWTFile("", file+".missing"), client.TokenFile(file)} {
		err := get(newOfficeScene(t, &office{}, wrong, 1))
		if !errors.Is(err, client.ErrUnauthenticated) || !strings.HasPrefix(err.Error(), `getting secret "a/b": `) ||
			strings.Contains(err.Error(), "swordfish") {
			t.Errorf("wrong credentials: %v", err)
		}
	}
}

// A revoked token is replaced by the call that notices it. A token file is read again.
func TestRevokedTokenIsReplaced(t *testing.T) {
	o := &office{ttl: time.Minute, most: time.Minute}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	for range 2 {
		if err := get(s); err != nil {
			t.Fatal(err)
		}
		o.revoke("token1")
	}
	o.revoke("token2")
	if err := s.Databases.Keep(t.Context(), "", "app", func(client.DatabaseCredential) error { return nil }); err != nil {
		t.Error(err)
	}
	if o.logins != 3 {
		t.Errorf("%d logins, want 3", o.logins)
	}
	file := filepath.Join(t.TempDir(), "token")
	o = &office{}
	s = newOfficeScene(t, o, client.TokenFile(file), 1)
	for range 2 {
		name, _ := o.issue(o.tokens, "token", nil, time.Minute, time.Hour)
		if err := os.WriteFile(file, []byte(name+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := get(s); err != nil {
			t.Fatal(err)
		}
		o.revoke(name)
	}
}

// A write with an unknown outcome is not retried with another token, which would not know its idempotency key.
func TestNoNewTokenForAWriteOfUnknownOutcome(t *testing.T) {
	o := &office{ttl: time.Minute, most: time.Minute}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	if err := get(s); err != nil {
		t.Fatal(err)
	}
	s.nodes[0].script = []reply{unknown, unauthenticated}
	clock := o.clock
	done := make(chan error)
	go func() { done <- put(s, client.PutOptions{}) }()
	clock.pass(0, 2) // the write waits before it is repeated
	clock.pass(time.Second, 1)
	if err := <-done; !errors.Is(err, client.ErrUnknownOutcome) || o.logins != 1 {
		t.Errorf("got %v after %d logins, want an unknown outcome after one", err, o.logins)
	}
}

// If the program cannot use a new user yet, the same one is offered again before the old one expires.
func TestUserIsOfferedAgain(t *testing.T) {
	o := &office{ttl: time.Minute, most: time.Minute, user: time.Hour}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	var offered []string
	if err := s.Databases.Keep(t.Context(), "", "app", func(made client.DatabaseCredential) error {
		if offered = append(offered, made.Username); len(offered) == 2 {
			return errors.New("the pool is busy")
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	for range 50 {
		o.clock.pass(time.Second, 2)
	}
	if got := strings.Join(offered, " "); got != "user1 user2 user2" {
		t.Errorf("offered %s", got)
	}
}

// Keep stops with its context, and Logout revokes everything that the program has created.
func TestKeepEndsAndLogoutRevokes(t *testing.T) {
	o := &office{ttl: time.Minute, most: time.Minute, user: time.Hour}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	ctx, cancel := context.WithCancel(t.Context())
	if err := s.Databases.Keep(ctx, "", "app", func(client.DatabaseCredential) error { return nil }); err != nil {
		t.Fatal(err)
	}
	o.clock.pass(0, 2)
	cancel()
	o.clock.pass(0, 1) // returns when only the task of the token is left
	if err := s.Logout(t.Context()); err != nil || o.usable("user1") {
		t.Errorf("after logging out with %v the user lives: %v", err, o.usable("user1"))
	}
}

// The SDK interprets environment variables as the CLI does.
func TestFromEnvironment(t *testing.T) {
	home := t.TempDir()
	for name, value := range map[string]string{"CONCLAVE_ADDR": "a:1,b", "CONCLAVE_CACERT": "ca.pem", "CONCLAVE_REASON": "T-1",
		"CONCLAVE_TOKEN": " hvs.x\n", "CONCLAVE_HOME": home} {
		t.Setenv(name, value)
	}
	cfg := client.FromEnvironment()
	if strings.Join(cfg.Addresses, " ") != "a:1 b" || cfg.CAFile != "ca.pem" || cfg.Reason != "T-1" || cfg.Token.Reveal() != "hvs.x" {
		t.Errorf("got %+v", cfg)
	}
	for _, name := range []string{"CONCLAVE_ADDR", "CONCLAVE_TOKEN"} {
		t.Setenv(name, "")
	}
	if cfg = client.FromEnvironment(); strings.Join(cfg.Addresses, " ") != "127.0.0.1:8210" || !cfg.Token.IsZero() {
		t.Errorf("with nothing set: %+v", cfg)
	}
	stored := filepath.Join(home, "token")
	if err := os.WriteFile(stored, []byte("token1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	login := client.FromEnvironment().Login
	o := &office{}
	s := newOfficeScene(t, o, login, 1)
	o.issue(o.tokens, "token", nil, time.Minute, time.Hour)
	if err := get(s); err != nil {
		t.Errorf("with the stored token: %v", err)
	}
	if err := os.Chmod(stored, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := get(newOfficeScene(t, &office{}, login, 1)); !errors.Is(err, client.ErrUnauthenticated) ||
		!strings.Contains(err.Error(), "readable by other users") {
		t.Errorf("with a stored token that others may read: %v", err)
	}
	if err := os.Remove(stored); err != nil {
		t.Fatal(err)
	}
	if err := get(newOfficeScene(t, &office{}, login, 1)); !errors.Is(err, client.ErrUnauthenticated) {
		t.Errorf("with a stored token that is gone: %v", err)
	}
}

// If a token is rejected and the login fails, the call returns the login's error and sends nothing without a token.
func TestLoginThatFailsLater(t *testing.T) {
	o := &office{ttl: time.Minute, most: time.Minute}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	if err := get(s); err != nil {
		t.Fatal(err)
	}
	o.revoke("token1")
	o.meet("auth/approle/login", wrongSecret)
	err := get(s)
	if _, gets := s.nodes[0].counts(); !errors.Is(err, client.ErrUnauthenticated) || !strings.Contains(err.Error(), "invalid role or secret ID") || gets != 2 {
		t.Errorf("after %d reads: %v", gets, err)
	}
	o.meet("auth/approle/login", nil)
	if err := get(s); err != nil {
		t.Errorf("when logins work again: %v", err)
	}
}

// A node's token information must be valid, or the token's expiry would be unknown.
func TestStrangeAnswersAboutATokenInAFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("hvs.swordfish"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := newScene(t, func(c *client.Config) { c.Login = client.TokenFile(file) }, nil)
	for _, strange := range []string{`{"ttl": "soon"}`, `[]`, `<html>`} {
		s.nodes[0].answer = &conclavev1.CallPathResponse{Data: []byte(strange)}
		err := get(s)
		if _, gets := s.nodes[0].counts(); err == nil || gets > 0 || strings.Contains(err.Error(), "swordfish") {
			t.Errorf("%s: %v, and %d reads", strange, err, gets)
		}
	}
}
