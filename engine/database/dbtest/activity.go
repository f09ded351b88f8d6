package dbtest

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	rotating "github.com/conclave-secrets/conclave/rotation"
)

// An Observer shows the use of a user and of no other, or says that it cannot. A failed query is an error.
func activity(t *testing.T, g Target) {
	c := g.open(t, g.Settings)
	observer, ok := c.(database.Observer)
	if !ok {
		return
	}
	a := g.account(t, "Secret1word")
	need(t, c.Create(bounded(t), a))
	defer func() { need(t, c.Drop(bounded(t), a.Name, nil)) }()
	got, err := observer.Activity(bounded(t), a.Name)
	if g.Blind {
		if !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("without the permission: got %+v, %v", got, err)
		}
		return
	}
	if err != nil || len(got.Sessions) > 0 || got.Last != nil {
		t.Fatalf("a new user has %+v, %v", got, err)
	}
	if got.Records {
		need(t, g.Login(bounded(t), a.Name, "Secret1word"))
		if got, err := observer.Activity(bounded(t), a.Name); err != nil || got.Last == nil {
			t.Errorf("after a login: got %+v, %v", got, err)
		}
	} else {
		sessions(t, g, observer, a.Name)
	}
	wrong := g.Settings
	wrong.Password = redact.New([]byte("Wrong1word"))
	if _, err := g.open(t, wrong).(database.Observer).Activity(bounded(t), a.Name); err == nil || errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("with a wrong password: got %v", err)
	}
}

// A session keeps its ID, another one has another, and both disappear when they are closed.
func sessions(t *testing.T, g Target, observer database.Observer, name string) {
	await := func(n int) (all []rotating.Session) {
		testwait.For(t, fmt.Sprint(n, " sessions"), func(ctx context.Context) error {
			got, err := observer.Activity(ctx, name)
			if all = got.Sessions; err == nil && len(all) != n {
				err = fmt.Errorf("got %+v", all)
			}
			return err
		})
		return all
	}
	closeFirst := g.Session(t, name, "Secret1word")
	first := await(1)[0]
	if first.Host != "" && first.Host != "127.0.0.1" && first.Host != "localhost" {
		t.Errorf("the client's host is %q", first.Host)
	}
	closeSecond := g.Session(t, name, "Secret1word")
	if both := await(2); both[0].ID == both[1].ID || both[0] != first && both[1] != first {
		t.Errorf("got %+v after %+v", both, first)
	}
	need(t, closeFirst())
	need(t, closeSecond())
	await(0)
}
