package client_test

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// countRequests counts the requests to a path.
func countRequests(s *scene, path string) int {
	return len(slices.DeleteFunc(s.nodes[0].asked(), func(other string) bool { return other != path }))
}

// However many calls are denied, the client logs in at most every 30 seconds. It stops once such a login is rejected.
func TestLoginsAfterDenialsAreBounded(t *testing.T) {
	o := &office{ttl: 24 * time.Hour, most: 24 * time.Hour}
	s := newOfficeScene(t, o, client.AppRole("r", "swordfish"), 1)
	o.meet("sys/mounts", denied)
	denyFor := func(seconds int) {
		for range seconds {
			_, err := s.Paths.Read(t.Context(), "sys/mounts", client.PathOptions{})
			if !errors.Is(err, client.ErrDenied) || errors.Is(err, client.ErrUnauthenticated) {
				t.Fatalf("got %v, want the denial", err)
			}
			o.clock.slip(time.Second)
		}
	}
	denyFor(100)
	if logins := countRequests(s, loginPath); logins != 4 {
		t.Errorf("%d logins in 100 seconds, want the first and 3 more", logins)
	}
	o.meet(loginPath, wrongSecret)
	denyFor(100)
	if logins := countRequests(s, loginPath); logins != 5 {
		t.Errorf("%d logins, want one more, which is rejected", logins)
	}
	if token, err := s.Token(t.Context()); err != nil || token.Reveal() != "token1" {
		t.Errorf("the client has lost its first token: %v", err)
	}
}

// After a denial the client reads its token file again, and never revokes a token from it.
func TestDenialReadsTheTokenFileAgain(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	o := &office{}
	s := newOfficeScene(t, o, client.TokenFile(file), 1)
	o.meet("sys/mounts", denied)
	for range 2 {
		name, _ := o.issue(o.tokens, "token", nil, time.Hour, time.Hour)
		if err := os.WriteFile(file, []byte(name), 0o600); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			o.clock.slip(time.Minute)
			if _, err := s.Paths.Read(t.Context(), "sys/mounts", client.PathOptions{}); !errors.Is(err, client.ErrDenied) {
				t.Fatalf("got %v, want the denial", err)
			}
		}
		if token, err := s.Token(t.Context()); err != nil || token.Reveal() != name {
			t.Errorf("the client does not use %s: %v", name, err)
		}
	}
	if n := countRequests(s, "auth/token/revoke-self"); n != 0 {
		t.Errorf("%d tokens were revoked", n)
	}
}

// CONCLAVE_TOKEN works until its maximum TTL, although the application is idle and a renewal fails. Then the client warns and stops.
func TestEnvironmentTokenIsRenewed(t *testing.T) {
	t.Setenv("CONCLAVE_HOME", t.TempDir())
	t.Setenv("CONCLAVE_TOKEN", "token1")
	o := &office{clock: newHandClock(), ttl: time.Minute, tokens: map[string]*paper{}}
	o.issue(o.tokens, "token", nil, time.Minute, 10*time.Minute)
	s := newScene(t, func(c *client.Config) {
		scene := *c
		*c = client.FromEnvironment()
		c.Addresses, c.CAFile, c.CAPEM, c.Dial = scene.Addresses, "", scene.CAPEM, scene.Dial
		c.DialTimeout, c.AttemptTimeout, c.RetryFor = testwait.Timeout, testwait.Timeout, -1
		c.Clock, c.Logger = o.clock, slog.New(slog.NewTextHandler(io.MultiWriter(t.Output(), o), nil))
	}, nil)
	s.nodes[0].office = o
	if err := get(s); err != nil {
		t.Fatal(err)
	}
	end := o.clock.Now().Add(10 * time.Minute)
	o.meet(renewPath, sealed)
	o.clock.untilNext(1)
	o.meet(renewPath, nil)
	for end.Sub(o.clock.Now()) > time.Minute {
		o.clock.untilNext(1)
	}
	o.clock.pass(end.Sub(o.clock.Now())-time.Second, 0)
	testwait.Equal(t, "the warnings, for the failure and the maximum TTL", 2, func() int {
		o.mu.Lock()
		defer o.mu.Unlock()
		return o.complaints
	})
	if err := get(s); err != nil {
		t.Errorf("a second before the maximum TTL: %v", err)
	}
}
