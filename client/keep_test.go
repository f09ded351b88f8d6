package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// forLong is a token TTL that is long enough not to matter.
const forLong = 1000 * time.Hour

// keeps is a client that maintains a database user, with the users that it has delivered. While use returns an error, none is
// accepted.
func keeps(t *testing.T, o *office, use func() error) (s *scene, offered *[]string) {
	t.Helper()
	o.ttl, o.most = forLong, forLong
	s, offered = newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1), new([]string)
	if err := s.Databases.Keep(t.Context(), "", "app", func(made client.DatabaseCredential) error {
		*offered = append(*offered, made.Username)
		return use()
	}); err != nil {
		t.Fatal(err)
	}
	o.clock.pass(0, 2)
	return s, offered
}

// After two thirds of its TTL, a user is renewed as long as that restores half of its original TTL. Otherwise the program gets a
// new one in time. A temporary node failure does not cause a replacement while there is time to retry.
func TestUsersAreRenewedOrReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		most time.Duration // maximum TTL of a user
		met  reply
		want string // the user delivered 40 seconds after the first, and the one when that has expired
	}{
		"it can live on":       {time.Hour, nil, "1 1"},
		"for half of its life": {70 * time.Second, nil, "1 2"},
		"for less than that":   {70*time.Second - 1, nil, "2 2"},
		"its lease is gone": {time.Hour,
			refusal(codes.NotFound, "gone",
				&conclavev1.ErrorDetail{Reason: conclavev1.Reason_REASON_NOT_FOUND, Outcome: conclavev1.Outcome_OUTCOME_NOT_DONE}), "2 2"},
		"its lease is ending":      {time.Hour, casMismatch, "2 2"},
		"nobody may renew it":      {time.Hour, denied, "2 2"},
		"it cannot be renewed":     {time.Hour, wrongSecret, "2 2"},
		"a node is broken for now": {time.Hour, internalNotDone, "1 2"},
	} {
		o := &office{user: time.Minute, longest: c.most}
		_, offered := keeps(t, o, func() error { return nil })
		o.meet("sys/leases/renew", c.met)
		o.clock.pass(40*time.Second-1, 2)
		if len(*offered) != 1 {
			t.Errorf("%s: before its time there were %q", name, *offered)
		}
		o.clock.pass(1, 2)
		got := fmt.Sprint(len(*offered))
		for range 30 {
			o.clock.pass(time.Second, 2)
			if last := (*offered)[len(*offered)-1]; !o.usable(last) {
				t.Errorf("%s: %s has ended, and there is no other", name, last)
			}
		}
		if got += fmt.Sprint(" ", len(*offered)); got != c.want {
			t.Errorf("%s: users %s, want %s", name, got, c.want)
		}
	}
}

// While a program rejects new users, they are offered with backoff, and never after two thirds of their TTL.
func TestUsersThatNobodyTakes(t *testing.T) {
	o := &office{user: time.Minute, longest: time.Minute}
	busy := false
	_, offered := keeps(t, o, func() error {
		if busy {
			return errors.New("the pool is busy")
		}
		return nil
	})
	for range 2 {
		busy = true
		var waited []time.Duration
		*offered = nil
		for range 12 {
			waited = append(waited, o.clock.untilNext(2))
			if last := (*offered)[len(*offered)-1]; o.left(last) < 20*time.Second {
				t.Errorf("after %v it was offered %s, which lives for %v", waited, last, o.left(last))
			}
		}
		// The backoff does not extend beyond the expiry of the current user.
		want := append(slices.Clone(pauses[:6]), 3700*time.Millisecond, 1850*time.Millisecond, time.Second, time.Second, 30*time.Second)
		if !slices.Equal(waited[1:], want) {
			t.Errorf("offered after pauses of %v,\nwant %v", waited[1:], want)
		}
		if users := len(slices.Compact(slices.Clone(*offered))); users > 5 {
			t.Errorf("%d users were made: %s", users, strings.Join(*offered, " "))
		}
		busy = false
		o.clock.untilNext(2)
	}
}

// If the program rejects the first user, Keep fails and does nothing afterwards.
func TestKeepFailsAtOnce(t *testing.T) {
	o, busy := &office{ttl: forLong, most: forLong, user: time.Minute}, errors.New("the pool is busy")
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	if err := s.Databases.Keep(t.Context(), "", "app", func(client.DatabaseCredential) error { return busy }); !errors.Is(err, busy) {
		t.Errorf("got %v, want %v", err, busy)
	}
	o.clock.pass(time.Hour, 1) // returns only if the token's task is the only one
	if len(o.users) != 1 {
		t.Errorf("%d users, want 1", len(o.users))
	}
}

// With a static token instead of a login, a program has a user for as long as the token is valid.
func TestKeepWithoutALogin(t *testing.T) {
	o := &office{clock: newHandClock(), user: time.Minute, tokens: map[string]*paper{}, users: map[string]*paper{}}
	token, _ := o.issue(o.tokens, "token", nil, time.Hour, time.Hour)
	s := newScene(t, func(c *client.Config) { c.Clock, c.Token = o.clock, client.NewToken(token) }, nil)
	s.nodes[0].office = o
	var user string
	use := func(made client.DatabaseCredential) error { user = made.Username; return nil }
	if err := s.Databases.Keep(t.Context(), "", "app", use); err != nil {
		t.Fatal(err)
	}
	o.clock.pass(0, 1)
	for range 350 {
		o.clock.pass(10*time.Second, 1)
		if !o.usable(user) {
			t.Fatalf("%v: %s has ended", o.clock.Now(), user)
		}
	}
	if n := len(s.nodes[0].asked()); n > 200 {
		t.Errorf("for a user of a minute, %d requests were sent in an hour", n)
	}
	o.revoke(token)
	if err := s.Databases.Keep(t.Context(), "", "app", use); !errors.Is(err, client.ErrUnauthenticated) {
		t.Errorf("when the token was revoked: %v", err)
	}
}

// If its user cannot be renewed, a program gets a new one before it expires.
func TestAnotherUserInTime(t *testing.T) {
	o := &office{user: time.Minute, longest: time.Hour}
	_, offered := keeps(t, o, func() error { return nil })
	o.meet("sys/leases/renew", internalNotDone)
	o.clock.pass(40*time.Second, 2)
	for o.left("user1") > time.Second {
		o.clock.pass(100*time.Millisecond, 2)
	}
	if len(*offered) != 2 {
		t.Errorf("a second before the first ends, it was handed %q", *offered)
	}
}

// A renewal that works at the last moment is as good as an early one: the program keeps its user.
func TestLateRenewals(t *testing.T) {
	o := &office{user: time.Minute, longest: time.Hour}
	_, offered := keeps(t, o, func() error { return nil })
	o.meet("sys/leases/renew", internalNotDone)
	o.clock.pass(40*time.Second, 2)
	for o.left("user1") > 6*time.Second { // with less than a tenth of its TTL left, a new user would be created
		o.clock.pass(100*time.Millisecond, 2)
	}
	o.meet("sys/leases/renew", nil)
	for range 50 {
		o.clock.pass(100*time.Millisecond, 2)
	}
	if len(*offered) != 1 || o.left("user1") < 50*time.Second {
		t.Errorf("it was handed %q, and the first lives for %v", *offered, o.left("user1"))
	}
}

// A user that has become invalid is replaced long before its renewal is due.
func TestLostUserIsReplaced(t *testing.T) {
	for name, lose := range map[string]func(*scene, *office, *client.CredentialManager){
		"its lease is revoked":    func(s *scene, _ *office, _ *client.CredentialManager) { s.nodes[0].leaseEnds <- struct{}{} },
		"a call logs in again":    func(s *scene, o *office, _ *client.CredentialManager) { o.revoke("token1"); must(0, get(s)) },
		"the database rejects it": func(_ *scene, _ *office, m *client.CredentialManager) { m.Replace("user1") },
	} {
		o, users := &office{ttl: forLong, most: forLong, user: time.Hour, longest: time.Hour}, make(chan string, 10)
		s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
		m := must(s.Databases.Manage(t.Context(), "", "app", func(u client.DatabaseCredential) error { users <- u.Username; return nil }))
		<-users
		o.clock.pass(0, 2)
		o.clock.pass(time.Minute, 2)
		m.Replace("another")
		if m.Err() != nil {
			t.Errorf("%s: %v", name, m.Err())
		}
		lose(s, o, m)
		testwait.For(t, name, func(context.Context) error {
			if len(users) == 0 {
				return errors.New("there is no new user")
			}
			return m.Err()
		})
		if user := <-users; !o.usable(user) {
			t.Errorf("%s: %s is not valid", name, user)
		}
	}
}
