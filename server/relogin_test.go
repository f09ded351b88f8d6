package server

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A shiftedClock is the machine's clock, plus the time that the test has skipped.
type shiftedClock struct{ skipped atomic.Int64 }

func (c *shiftedClock) Now() time.Time { return time.Now().Add(time.Duration(c.skipped.Load())) }

func (*shiftedClock) Wait(ctx context.Context, d time.Duration) error { return backoff.Sleep(ctx, d) }

func (c *shiftedClock) skipReloginInterval() { c.skipped.Add(int64(30 * time.Second)) }

const appSecretID = "invented-secret-id"

// appRole creates an AppRole with a policy of the same name, and a secret ID with a number of uses; nil: unlimited.
func (f *testCluster) appRole(name, rules string, uses any) {
	f.write("sys/policies/acl/"+name, fields{"policy": rules})
	f.write("sys/auth/approle", fields{"type": "approle"})
	f.write("auth/approle/role/"+name, fields{"role_id": name, "token_policies": name})
	f.write("auth/approle/role/"+name+"/custom-secret-id", fields{"secret_id": appSecretID, "num_uses": uses})
}

// appClient returns a client that logs in with a role of appRole. clock may be nil.
func (f *testCluster) appClient(role string, clock client.Clock) *client.Client {
	c := got(client.New(client.Config{Addresses: []string{f.first.APIAddress()}, CAFile: f.first.cfg.CAPath(), Clock: clock,
		Login: client.AppRole(role, appSecretID), Logger: slog.New(slog.NewTextHandler(f.t.Output(), nil)),
		DialTimeout: testwait.Timeout, AttemptTimeout: testwait.Timeout}))(f.t)
	f.t.Cleanup(func() {
		if err := c.Close(); err != nil {
			f.t.Error(err)
		}
	})
	return c
}

func wantDenied(t *testing.T, c *client.Client, path string) {
	t.Helper()
	if _, err := c.Secrets.Get(t.Context(), path, client.GetOptions{}); !errors.Is(err, client.ErrDenied) || errors.Is(err, client.ErrUnauthenticated) {
		t.Fatalf("reading %s gives %v, want a denial", path, err)
	}
}

// After a denial the SDK keeps its token, and leaves no other behind, until a login gives it a further policy.
func TestSDKGetsARepairedRole(t *testing.T) {
	f, root := typedCluster(t)
	f.write("secret/data/app/db", fields{"data": fields{"password": "s3cret"}})
	f.write("sys/policies/acl/db", fields{"policy": `path "secret/data/app/db" { capabilities = ["read"] }`})
	f.appRole("shop", `path "secret/data/other" { capabilities = ["read"] }`, nil)
	clock := &shiftedClock{}
	c := f.appClient("shop", clock)
	first := got(c.Token(f.ctx))(t)

	clock.skipReloginInterval()
	wantDenied(t, c, "app/db")
	if got(c.Token(f.ctx))(t) != first {
		t.Error("the token was replaced by one with the same permissions")
	}
	var accessors struct{ Keys []string }
	if err := got(root.Paths.List(f.ctx, "auth/token/accessors", client.PathOptions{}))(t).Decode(&accessors); err != nil || len(accessors.Keys) != 2 {
		t.Errorf("there are %d tokens and the error %v, want the root token and the application's", len(accessors.Keys), err)
	}

	f.write("auth/approle/role/shop", fields{"token_policies": "shop,db"})
	clock.skipReloginInterval()
	if _, err := c.Secrets.Get(f.ctx, "app/db", client.GetOptions{}); err != nil {
		t.Errorf("after the repair: %v", err)
	}
}

// A login after a denial leaves the uses of a secret ID to the logins that the application needs.
func TestDenialsSpendNoUseOfASecretID(t *testing.T) {
	f, _ := typedCluster(t)
	f.appRole("shop", `path "secret/data/other" { capabilities = ["read"] }`, 2)
	clock := &shiftedClock{}
	c := f.appClient("shop", clock)
	for range 3 {
		wantDenied(t, c, "app/db")
		clock.skipReloginInterval()
	}
	if _, err := f.appClient("shop", nil).Token(f.ctx); err != nil {
		t.Errorf("the second use of the secret ID: %v", err)
	}
}

// The SDK's lookup of CONCLAVE_TOKEN leaves all uses of that token to the application.
func TestRenewalSpendsNoUseOfAToken(t *testing.T) {
	f := foundClusterWith(t, Config{Catalog: catalogue.Builtin(catalogue.Limits{})})
	f.write("secret/data/app/db", fields{"data": fields{"password": "s3cret"}})
	token := f.write("auth/token/create", fields{"num_uses": 2, "ttl": "1h"}).Auth.Token
	t.Setenv("CONCLAVE_HOME", t.TempDir())
	t.Setenv("CONCLAVE_TOKEN", token.Reveal())
	t.Setenv("CONCLAVE_ADDR", f.first.APIAddress())
	t.Setenv("CONCLAVE_CACERT", f.first.cfg.CAPath())
	c := got(client.New(client.FromEnvironment()))(t)
	defer c.Close()
	got(c.Secrets.Get(f.ctx, "app/db", client.GetOptions{}))(t)
	testwait.Until(t, "the lookup is audited", func() bool {
		outcomes := auditedOutcomes(t, f.first, "auth/token/lookup-self")
		return strings.Contains(outcomes, "ok") || strings.Contains(outcomes, "error") || strings.Contains(outcomes, "failed")
	})
	if _, err := c.Secrets.Get(f.ctx, "app/db", client.GetOptions{}); err != nil {
		t.Errorf("the second use of the token: %v", err)
	}
}
