package integration_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
)

// directoryAuth is an auth method whose users are in an external system.
type directoryAuth struct {
	coretest.OpenAuth
	knows func(name string) (bool, error)
}

func (directoryAuth) Type() string { return "directory" }

func (d directoryAuth) Standing(c *engine.Call, b engine.Bearer) (*engine.Login, error) {
	known, err := engine.Ask(c, b.Alias, func(_ context.Context, name string) (bool, error) { return d.knows(name) })
	if err == nil && !known {
		err = &engine.InvalidError{Why: "the directory has no such person"}
	}
	return nil, err
}

// A renewal checks once with the login's external system, and follows its response.
func TestRenewalsAskOutside(t *testing.T) {
	t.Parallel()
	var asked []string
	known, trouble := true, error(nil)
	o := coretest.NewWith(t, map[string]engine.Backend{"directory": directoryAuth{knows: func(name string) (bool, error) {
		asked = append(asked, name)
		return known, trouble
	}}})
	o.Must(o.Root, write, "sys/auth/people", `{"type": "directory"}`)
	ann := coretest.CallerOf(o.Must(core.Caller{}, write, "auth/people/login/ann", `{"ttl": "1h"}`).Auth)
	renew := func() error {
		_, err := o.Send(ann, write, "auth/token/renew-self", `{}`)
		return err
	}

	if err := renew(); err != nil || strings.Join(asked, " ") != "ann" {
		t.Errorf("the renewal has asked for %q, and ends with %v", asked, err)
	}
	trouble = errors.New("it is down")
	if renew() == nil {
		t.Error("the token was renewed although the directory did not answer")
	}
	trouble = nil
	if renew() != nil {
		t.Error("the token is not renewed when the directory is back")
	}
	known = false
	if err := renew(); err == nil || !strings.Contains(err.Error(), "no such person") {
		t.Errorf("the renewal for somebody who has left ends with %v", err)
	}
}

// uncheckedAuth is an auth method that cannot check a credential again.
type uncheckedAuth struct{ coretest.OpenAuth }

func (uncheckedAuth) Standing(_ *engine.Call, b engine.Bearer) (*engine.Login, error) {
	return &engine.Login{Alias: b.Alias, Token: engine.TokenSettings{Policies: b.Policies}, KeepExpiry: true}, nil
}

// With KeepExpiry a renewal succeeds and reports the remaining TTL, and the token expires when it would have.
func TestRenewalThatKeepsTheExpiry(t *testing.T) {
	t.Parallel()
	o := coretest.NewWith(t, map[string]engine.Backend{"unchecked": uncheckedAuth{}})
	o.Must(o.Root, write, "sys/auth/pods", `{"type": "unchecked"}`)
	web := coretest.CallerOf(o.Must(core.Caller{}, write, "auth/pods/login/web", `{"ttl": "1h"}`).Auth)
	o.Advance(40 * time.Minute)
	for _, body := range []string{`{}`, `{"increment": "5h"}`} {
		if ttl := o.Must(web, write, "auth/token/renew-self", body).Auth.TTL; ttl > 20*time.Minute || ttl < 19*time.Minute {
			t.Errorf("%s: got the TTL %v, want 20 minutes", body, ttl)
		}
	}
	o.Advance(21 * time.Minute)
	if _, err := o.Send(web, read, "auth/token/lookup-self", ""); err == nil {
		t.Error("the token outlives its first TTL")
	}
}

type slowReader struct{ coretest.OpenAuth }

func (slowReader) Routes(map[string]string) ([]engine.Route, error) {
	return []engine.Route{engine.NewRoute(engine.Route{Verb: read, Path: "x", Summary: "Read slowly."}, func(c *engine.Call, _ *struct{}) (*struct{}, error) {
		return engine.Work(c, 1, func(context.Context, int) (*struct{}, error) { return nil, nil })
	})}, nil
}

// A read that makes an external call, such as an audit log search, cannot be watched, and says so.
func TestWatchOfAReadThatAsks(t *testing.T) {
	t.Parallel()
	o := coretest.NewWith(t, map[string]engine.Backend{"slow": slowReader{}})
	o.Must(o.Root, write, "sys/mounts/slow", `{"type": "slow"}`)
	err := o.Watch(o.Root, "slow/x", 0).Wait()
	if err == nil || !strings.Contains(err.Error(), "cannot be watched") {
		t.Errorf("the watch ends with %v", err)
	}
}
