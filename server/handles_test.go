package server

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A handle continues with a new token, is not audited while it is idle, and ends with its permission.
func TestHandleOnARealNode(t *testing.T) {
	f, _ := typedCluster(t)
	f.write("secret/data/app/db", fields{"data": fields{"v": "1"}})
	f.write("sys/policies/acl/app", fields{"policy": `path "secret/data/app/*" { capabilities = ["read"] }`})
	f.write("sys/auth/approle", fields{"type": "approle"})
	f.write("auth/approle/role/app", fields{"role_id": "app", "token_policies": "app"})
	f.write("auth/approle/role/app/custom-secret-id", fields{"secret_id": "invented-secret-id"})
	c := got(client.New(client.Config{Addresses: []string{f.first.APIAddress()}, CAFile: f.first.cfg.CAPath(), Login: client.AppRole("app", "invented-secret-id"),
		DialTimeout: testwait.Timeout, AttemptTimeout: testwait.Timeout}))(t)
	defer c.Close()
	h := got(c.Secrets.Open(f.ctx, "app/db"))(t)
	var age time.Duration
	testwait.For(t, "a later progress notification", func(context.Context) error {
		before := age
		if age = h.Age(); before < time.Second || age >= before {
			return errNotYet
		}
		return nil
	})
	if records := auditedOutcomes(t, f.first, "secret/data/app/db"); strings.Count(records, "ok") != 3 {
		t.Errorf("a write, a read and a watch have the records %s", records)
	}
	for _, err := range c.Secrets.WatchPrefix(f.ctx, "other") {
		if !errors.Is(err, client.ErrDenied) {
			t.Errorf("a directory without any permission: %v", err)
		}
		break
	}
	if records := auditedOutcomes(t, f.first, "secret/browse/other"); !strings.Contains(records, "denied") {
		t.Errorf("the denied watch has the records %s", records)
	}
	f.write("sys/leases/revoke-prefix/auth/approle/login", nil)
	f.write("secret/data/app/db", fields{"data": fields{"v": "2"}})
	for changed := h.Changed(); h.Value().Version.Number != 2; changed = h.Changed() {
		<-changed
	}
	f.write("sys/policies/acl/app", fields{"policy": `path "secret/data/app/*" { capabilities = ["deny"] }`})
	<-h.Done()
	if !errors.Is(h.Err(), client.ErrDenied) || !errors.Is(h.Err(), client.ErrStale) {
		t.Errorf("it has ended with %v", h.Err())
	}
}

// The old site keeps serving, and confirms a value that the promoted site has lost.
func TestHandleFollowsAPromotion(t *testing.T) {
	t.Parallel()
	f, old := promotedAfterLostWrite(t)
	old = startNode(t, withLogins(Config{DataDir: old.cfg.DataDir}))
	f.unseal(old)
	testwait.For(t, "the old site is ready", caughtUp(old))
	f.write("secret/data/app", fields{"data": fields{"site": "promoted"}})
	var reachable atomic.Bool
	c := got(client.New(client.Config{Addresses: []string{old.APIAddress(), f.first.APIAddress()}, CAFile: old.cfg.CAPath(), Token: client.NewToken(f.made.RootToken),
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			if address != old.APIAddress() && !reachable.Load() {
				return nil, errNotYet
			}
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}}))(t)
	defer c.Close()
	h := got(c.Secrets.Open(f.ctx, "app"))(t)
	if epoch.Of(h.Value().Index) != 0 {
		t.Fatal("the old site has not served the first read")
	}
	reachable.Store(true)
	testwait.For(t, "the handle has the promoted site's value", func(context.Context) error {
		_, err := h.Value().Field("site")
		return err
	})
}
