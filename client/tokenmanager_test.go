package client_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

const (
	loginPath = "auth/approle/login"
	renewPath = "auth/token/renew-self"
)

// untilNext advances the clock to the earliest wake-up of the given number of tasks, and returns the elapsed time.
func (c *handClock) untilNext(tasks int) time.Duration {
	c.pass(0, tasks)
	c.mu.Lock()
	d := time.Duration(math.MaxInt64)
	for s := range c.sleepers {
		d = min(d, s.until.Sub(c.now))
	}
	c.mu.Unlock()
	c.pass(d, tasks)
	return d
}

const soon = 200 * time.Millisecond

// pauses returns the delays between failed attempts.
var pauses = []time.Duration{soon, 2 * soon, 4 * soon, 8 * soon, 16 * soon, 32 * soon, 64 * soon, 128 * soon, 30 * time.Second,
	30 * time.Second, 30 * time.Second}

// asked returns the requests by path that a node received, except those for secrets.
func (f *fakeNode) asked() (paths []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.calls {
		paths = append(paths, c.Path)
	}
	return paths
}

// Calls during a login wait for that login. One that times out stops waiting and has no effect.
func TestCallsShareOneLogin(t *testing.T) {
	o := &office{ttl: time.Hour, most: time.Hour}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	begun, goOn := make(chan struct{}, 10), make(chan struct{})
	o.meet(loginPath, func(context.Context) error {
		begun <- struct{}{}
		<-goOn
		return nil
	})
	done := make(chan error)
	for range 5 {
		go func() { done <- get(s) }()
	}
	<-begun
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := s.Secrets.Put(ctx, "a/b", fields, client.PutOptions{})
	if e := client.AsError(err); !errors.Is(err, context.Canceled) || e == nil || e.Reason != client.ReasonEnded || e.Outcome != client.OutcomeNotDone {
		t.Errorf("a call that was cancelled while it waited: %v", err)
	}
	close(goOn)
	for range 5 {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	if o.logins != 1 {
		t.Errorf("%d logins, want 1", o.logins)
	}
}

// Two calls are rejected with the same token, the second after the first has logged in again. The second uses the new token and
// does not discard it.
func TestRefusalOfAnOldTokenSparesTheNewOne(t *testing.T) {
	o := &office{ttl: time.Hour, most: time.Hour}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	if err := get(s); err != nil {
		t.Fatal(err)
	}
	s.nodes[0].mu.Lock()
	s.nodes[0].script = []reply{func(ctx context.Context) error {
		o.revoke("token1")
		if err := get(s); err != nil {
			t.Errorf("the call that is faster: %v", err)
		}
		return unauthenticated(ctx)
	}}
	s.nodes[0].mu.Unlock()
	if err := get(s); err != nil || o.logins != 2 {
		t.Errorf("the slower one: %v, after %d logins, want 2", err, o.logins)
	}
}

// A token that is rejected right after login does not cause a login loop.
func TestOneNewLoginForEachCall(t *testing.T) {
	o := &office{ttl: time.Hour, most: time.Hour}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	s.nodes[0].answerAlways(unauthenticated)
	if err := get(s); !errors.Is(err, client.ErrUnauthenticated) || o.logins != 2 {
		t.Errorf("a read: %v after %d logins, want 2", err, o.logins)
	}
	o.meet("database/creds/app", unauthenticated)
	o.logins = 0
	err := s.Databases.Keep(t.Context(), "", "app", func(client.DatabaseCredential) error { return nil })
	if !errors.Is(err, client.ErrUnauthenticated) || o.logins > 4 {
		t.Errorf("a user of a database: %v after %d logins", err, o.logins)
	}
}

// Rejected credentials are sent only once per call, because failed attempts are counted. A token that cannot be sent counts as
// none.
func TestRefusedCredentialsAreSentOnce(t *testing.T) {
	for name, c := range map[string]struct {
		o      *office
		secret string
	}{"wrong credentials": {&office{}, "x"}, "a strange token": {&office{ttl: time.Hour, most: time.Hour, strange: true}, "swordfish"}} {
		s := newOfficeScene(t, c.o, client.AppRole("r", c.secret), 1)
		for call, do := range map[string]func() error{
			"a read": func() error { return get(s) },
			"a user": func() error {
				return s.Databases.Keep(t.Context(), "", "app", func(client.DatabaseCredential) error { return nil })
			},
		} {
			before := len(s.nodes[0].asked())
			if err := do(); !errors.Is(err, client.ErrUnauthenticated) || strings.Contains(err.Error(), "swordfish") {
				t.Errorf("%s, %s: %v", name, call, err)
			}
			if n := len(s.nodes[0].asked()) - before; n > 1 {
				t.Errorf("%s, %s: %d requests, want one login", name, call, n)
			}
		}
	}
}

// If the background task and a call that creates a user both find the token due, it is renewed once.
func TestOneRenewalAtATime(t *testing.T) {
	o := &office{ttl: time.Minute, most: time.Hour, user: time.Hour}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	if err := get(s); err != nil {
		t.Fatal(err)
	}
	o.clock.pass(0, 1)
	goOn := make(chan struct{})
	o.meet(renewPath, func(context.Context) error { <-goOn; return nil })
	o.clock.pass(40*time.Second, 0) // the task renews
	o.clock.mu.Lock()
	looks := o.clock.looks
	o.clock.mu.Unlock()
	done := make(chan error)
	go func() {
		done <- s.Databases.Keep(t.Context(), "", "app", func(client.DatabaseCredential) error { return nil })
	}()
	testwait.Until(t, "it waits for its turn", func() bool {
		o.clock.mu.Lock()
		defer o.clock.mu.Unlock()
		return o.clock.looks >= looks+2 // it reads the clock twice before it waits
	})
	close(goOn)
	if err := <-done; err != nil || o.renewals != 1 {
		t.Errorf("%v after %d renewals, want 1", err, o.renewals)
	}
}

// A login can take so long that the previous token expires. The user is created under the new one.
func TestSlowLogin(t *testing.T) {
	o := &office{ttl: time.Minute, most: time.Minute, user: time.Hour}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	if err := get(s); err != nil {
		t.Fatal(err)
	}
	o.clock.pass(0, 1)
	o.meet(loginPath, wrongSecret)
	o.clock.pass(45*time.Second, 1)
	o.meet(loginPath, func(context.Context) error { o.clock.slip(20 * time.Second); return nil })
	var user string
	err := s.Databases.Keep(t.Context(), "", "app", func(made client.DatabaseCredential) error { user = made.Username; return nil })
	if err != nil || !o.usable(user) || o.logins != 2 || o.losses > 0 {
		t.Errorf("%v after %d logins, want 2; %d requests were refused", err, o.logins, o.losses)
	}
}

// After two thirds of its TTL, a token is renewed as long as that restores half of its original TTL. Otherwise it is replaced in
// time. A temporary node failure causes no login while the token is valid.
func TestRenewedOrReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		most time.Duration // maximum TTL of a token
		met  reply
		want string // the tokens 40 seconds after the login, and when the first has expired
	}{
		"it can live on":          {time.Hour, nil, "1 1"},
		"for half of its life":    {70 * time.Second, nil, "1 2"},
		"for less than that":      {70*time.Second - 1, nil, "2 2"},
		"it may not renew itself": {time.Hour, denied, "2 2"},
		"it cannot be renewed":    {time.Hour, wrongSecret, "2 2"},
		"it was revoked":          {time.Hour, unauthenticated, "2 2"},
		"a node is broken":        {time.Hour, internalNotDone, "1 2"},
		"a quota allows no more calls": {time.Hour, refusal(codes.ResourceExhausted, "quota",
			&conclavev1.ErrorDetail{Reason: conclavev1.Reason_REASON_QUOTA, Outcome: conclavev1.Outcome_OUTCOME_NOT_DONE}), "1 2"},
	} {
		o := &office{ttl: time.Minute, most: c.most}
		s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
		if err := get(s); err != nil {
			t.Fatal(err)
		}
		o.meet(renewPath, c.met)
		o.clock.pass(0, 1) // the task waits, or the clock would move without it
		o.clock.pass(40*time.Second-1, 1)
		if got := s.nodes[0].asked(); len(got) != 1 {
			t.Errorf("%s: before its time there were %q", name, got)
		}
		o.clock.pass(1, 1)
		got := fmt.Sprint(len(o.tokens))
		for range 30 {
			o.clock.pass(time.Second, 1)
			if err := get(s); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		if got += fmt.Sprint(" ", len(o.tokens)); got != c.want || o.losses > 0 {
			t.Errorf("%s: tokens %s, want %s; %d refused", name, got, c.want, o.losses)
		}
	}
}

// A failing login is retried with backoff, up to every half minute. A success resets the backoff.
func TestPausesOfAFailingLogin(t *testing.T) {
	o := &office{ttl: time.Minute, most: time.Minute}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	if err := get(s); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		o.meet(loginPath, wrongSecret)
		var got []time.Duration
		for range 12 {
			got = append(got, o.clock.untilNext(1))
		}
		o.meet(loginPath, nil)
		o.clock.untilNext(1)
		want := append([]time.Duration{40 * time.Second}, pauses...)
		if !slices.Equal(got, want) {
			t.Errorf("attempts after %v,\nwant %v", got, want)
		}
		if err := get(s); err != nil {
			t.Errorf("when the login works again: %v", err)
		}
	}
	if want := 2 * (len(pauses) + 1); o.logins != 3 || o.complaints != want {
		t.Errorf("%d logins, want 3, and %d warnings, want %d", o.logins, o.complaints, want)
	}
}

// A database user expires with its token. If the current token is old, the user is therefore created under a new one, and under
// the old one only as a fallback. Without a valid token no user is created.
func TestUsersAreMadeUnderAFreshToken(t *testing.T) {
	for name, c := range map[string]struct {
		at    time.Duration
		fails bool // the login still fails
		want  time.Duration
	}{
		"the token is young":                     {40*time.Second - 1, false, 20*time.Second + 1},
		"it is old":                              {45 * time.Second, false, time.Minute},
		"it is old, and there is no other":       {45 * time.Second, true, 15 * time.Second},
		"at its last moment":                     {time.Minute - 1, true, 1},
		"it has ended":                           {time.Minute, false, time.Minute},
		"it has ended, and there is no other":    {time.Minute, true, 0},
		"it has ended long ago, without another": {time.Hour, true, 0},
	} {
		o := &office{ttl: time.Minute, most: time.Minute, user: time.Hour}
		s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
		if err := get(s); err != nil {
			t.Fatal(err)
		}
		o.meet(loginPath, wrongSecret)
		o.clock.pass(0, 1) // the task waits, or the clock would move without it
		o.clock.pass(c.at, 1)
		if !c.fails {
			o.meet(loginPath, nil)
		}
		err := s.Databases.Keep(t.Context(), "", "app", func(made client.DatabaseCredential) error {
			if made.LeaseDuration != c.want {
				t.Errorf("%s: the user lives for %v, want %v", name, made.LeaseDuration, c.want)
			}
			return nil
		})
		if (err == nil) != (c.want > 0) || err != nil && !errors.Is(err, client.ErrUnauthenticated) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// An agent replaces the token in a file. The client switches to it when the old one is due, and renews the old one only if there
// is no new one.
func TestTokensThatAnAgentReplaces(t *testing.T) {
	for name, c := range map[string]struct {
		change func(t *testing.T, file, next string) error
		want   string
	}{
		"another token": {func(_ *testing.T, file, next string) error { return os.WriteFile(file, []byte(next), 0o600) },
			"auth/token/lookup-self auth/token/lookup-self"},
		"the same token": {func(*testing.T, string, string) error { return nil }, "auth/token/lookup-self auth/token/renew-self"},
		"no file":        {func(_ *testing.T, file, _ string) error { return os.Remove(file) }, "auth/token/lookup-self auth/token/renew-self"},
	} {
		file, o := filepath.Join(t.TempDir(), "token"), &office{ttl: time.Minute}
		s := newOfficeScene(t, o, client.TokenFile(file), 1)
		first, _ := o.issue(o.tokens, "token", nil, time.Minute, time.Hour)
		next, _ := o.issue(o.tokens, "token", nil, time.Hour, time.Hour)
		if err := os.WriteFile(file, []byte(first), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := get(s); err != nil {
			t.Fatal(err)
		}
		if err := c.change(t, file, next); err != nil {
			t.Fatal(err)
		}
		o.clock.pass(0, 1) // the task waits, or the clock would move without it
		o.clock.pass(40*time.Second, 1)
		if got := strings.Join(s.nodes[0].asked(), " "); got != c.want {
			t.Errorf("%s: asked for %s, want %s", name, got, c.want)
		}
	}
}

// A token from a file that never expires, or may not look itself up, is looked up once and never renewed.
func TestTokensWithoutAnEnd(t *testing.T) {
	for name, met := range map[string]reply{"it does not end": nil, "it may not look at itself": denied} {
		file := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(file, []byte("token1"), 0o600); err != nil {
			t.Fatal(err)
		}
		o := &office{endless: true}
		s := newOfficeScene(t, o, client.TokenFile(file), 1)
		o.issue(o.tokens, "token", nil, forLong, forLong)
		o.meet("auth/token/lookup-self", met)
		for range 3 {
			if err := get(s); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			o.clock.pass(time.Hour, 0)
		}
		if got := s.nodes[0].asked(); len(got) != 1 {
			t.Errorf("%s: asked for %q, want one look at the token", name, got)
		}
	}
}

// Logout revokes the current token once, and sends nothing if there is none. A later call logs in again.
func TestLogout(t *testing.T) {
	o := &office{ttl: time.Minute, most: time.Minute}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	logout := func(when, want string) {
		t.Helper()
		if err := s.Logout(t.Context()); err != nil {
			t.Errorf("%s: %v", when, err)
		}
		if got := strings.Join(s.nodes[0].asked(), " "); got != want {
			t.Errorf("%s: asked for %q, want %q", when, got, want)
		}
	}
	logout("before any call", "")
	if err := get(s); err != nil {
		t.Fatal(err)
	}
	once := loginPath + " auth/token/revoke-self"
	logout("after one", once)
	logout("twice", once)
	if err := get(s); err != nil || o.logins != 2 || o.losses > 0 {
		t.Errorf("a call after that: %v, %d logins, %d refused", err, o.logins, o.losses)
	}
	o.meet(loginPath, wrongSecret)
	o.clock.pass(0, 1) // the task waits, or the clock would move without it
	o.clock.pass(time.Minute, 1)
	before := strings.Join(s.nodes[0].asked(), " ")
	logout("when the token has ended", before)
}

// A closed client starts no background task.
func TestClosedClientKeepsNothing(t *testing.T) {
	o := &office{ttl: time.Minute, most: time.Minute, user: time.Hour}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	err := s.Databases.Keep(t.Context(), "", "app", func(client.DatabaseCredential) error { return s.Close() })
	if e := client.AsError(err); e == nil || e.Reason != client.ReasonUnavailable || !strings.Contains(err.Error(), "the client is closed") {
		t.Errorf("got %v, want that the client is closed", err)
	}
	if len(o.clock.sleepers) > 0 {
		t.Errorf("%d tasks are left", len(o.clock.sleepers))
	}
}
