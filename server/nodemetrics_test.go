package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/auth/approle"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/sys"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/kv"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// canary is in every name and value in these tests, and must not appear in anything that a node reports about itself.
const canary = "canary"

// withLogins adds auth methods to a configuration.
func withLogins(cfg Config) Config {
	cfg.Catalog = core.Catalog{Engines: map[string]engine.Backend{"kv": kv.Backend{Engine: &kv.Engine{MaxValueBytes: 1 << 20, MaxPathBytes: 1024}}},
		Auth: map[string]engine.Backend{"token": sys.Tokens{}, "approle": approle.Backend{}}}
	return cfg
}

// client returns a gRPC client for one node.
func (f *testCluster) client(n *Node, token string) *client.Client {
	f.t.Helper()
	c, err := client.New(client.Config{Addresses: []string{n.APIAddress()}, CAFile: n.cfg.CAPath(), Token: client.NewToken(token),
		DialTimeout: testwait.Timeout, AttemptTimeout: testwait.Timeout})
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { _ = c.Close() })
	return c
}

// write writes as root, over gRPC.
func (f *testCluster) write(path string, body map[string]any) *client.Answer {
	f.t.Helper()
	a, err := f.client(f.first, f.made.RootToken).Paths.Write(f.ctx, path, body, client.PathOptions{})
	if err != nil {
		f.t.Fatal(err)
	}
	return a
}

// send sends a request over HTTP as root, and returns the status code. headers alternates names and values.
func (f *testCluster) send(n *Node, method, path, body string, headers ...string) int {
	f.t.Helper()
	r, err := http.NewRequestWithContext(f.ctx, method, "https://"+n.HTTPAddress()+"/v1/"+path, strings.NewReader(body))
	if err != nil {
		f.t.Fatal(err)
	}
	r.Header.Set("X-Vault-Token", f.made.RootToken)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(f.made.CaPem)
	got, err := (&http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		f.t.Fatal(err)
	}
	defer got.Body.Close()
	if _, err := io.Copy(io.Discard, got.Body); err != nil {
		f.t.Fatal(err)
	}
	return got.StatusCode
}

// counts waits until a node's metric has a value, because a response may reach its client before it is counted.
func (f *testCluster) counts(n *Node, m *metrics.Metric, want float64, labels ...string) {
	f.t.Helper()
	testwait.For(f.t, fmt.Sprint(m.Name, labels), func(context.Context) error {
		if got, known := n.metrics(f.ctx).Value(m, labels...); !known || got != want {
			return fmt.Errorf("got %v (known: %v), want %v", got, known, want)
		}
		return nil
	})
}

// failRotation creates a rotator whose service is unreachable.
func (f *testCluster) failRotation() {
	f.t.Helper()
	f.write("secret/data/"+canary, map[string]any{"data": map[string]string{"password": canary}})
	f.write("secret/rotators/"+canary,
		map[string]any{"url": "http://" + testport.One(f.t) + "/" + canary, "username": canary, "password": canary, "rotation_period": "24h"})
	if _, err := f.client(f.first, f.made.RootToken).Paths.Write(f.ctx, "secret/rotate/"+canary, nil, client.PathOptions{}); err == nil {
		f.t.Fatal("a service that is not there has rotated a password")
	}
	f.counts(f.first, metrics.Rotations, 1, "failing")
}

// Requests, logins, commits and rotations are counted, and no caller-chosen name becomes a label or a series.
func TestNumbersOfRequests(t *testing.T) {
	t.Parallel()
	f := foundClusterWith(t, withLogins(Config{}))
	n, root, stranger := f.first, f.client(f.first, f.made.RootToken), f.client(f.first, "")
	f.write("sys/auth/"+canary, map[string]any{"type": "approle"})
	f.write("auth/"+canary+"/role/"+canary, map[string]any{"role_id": canary, "bind_secret_id": false, "token_bound_cidrs": "127.0.0.0/8"})
	const rounds = 4
	series := 0
	for i := range rounds {
		name := fmt.Sprint(canary, i)
		f.write("secret/data/"+name, map[string]any{"data": map[string]string{name: name}})
		for _, roleID := range []string{canary, name, name} {
			if _, err := stranger.Paths.Write(f.ctx, "auth/"+canary+"/login", map[string]string{"role_id": roleID},
				client.PathOptions{}); (err == nil) != (roleID == canary) {
				t.Fatalf("logging in as %s: %v", roleID, err)
			}
		}
		if _, err := stranger.Paths.Read(f.ctx, "secret/data/"+name, client.PathOptions{}); err == nil {
			t.Fatal("a stranger has read")
		}
		if _, err := root.Secrets.Get(f.ctx, name+"/missing", client.GetOptions{}); err == nil {
			t.Fatal("what is not there was read")
		}
		f.send(n, strings.ToUpper(name), name, "")
		f.send(n, "GET", name+"/"+name, "")
		f.counts(n, metrics.HTTPRequests, float64(2*i+2))
		if now := len(n.metrics(f.ctx).Of(metrics.GRPCRequests)) + len(n.metrics(f.ctx).Of(metrics.HTTPRequests)) +
			len(n.metrics(f.ctx).Of(metrics.Logins)); i > 0 && now != series {
			t.Errorf("other names make other series: %d, and then %d", series, now)
		} else {
			series = now
		}
	}
	f.counts(n, metrics.Logins, rounds, "approle", "ok")
	f.counts(n, metrics.Logins, 2*rounds, "approle", "refused")
	f.counts(n, metrics.GRPCRequests, rounds, "conclave.v1.Secrets/Get", "NotFound")
	f.counts(n, metrics.Requests, 2+2*rounds, "ok")
	f.counts(n, metrics.Requests, 0, "failed")
	f.counts(n, metrics.Tokens, 1+rounds)
	f.counts(n, metrics.Rotations, 0)
	all := n.metrics(f.ctx)
	if took := all.Of(metrics.GRPCDuration, "conclave.v1.Secrets/Get"); len(took) != 1 || took[0].Count() != rounds || took[0].Value <= 0 {
		t.Errorf("the time of reads: %v", took)
	}
	if got := all.Spread(metrics.CommitDuration).Count(); got < 2+2*rounds || all.Sum(metrics.Requests, "denied") < rounds {
		t.Errorf("%d commits, %v requests denied", got, all.Sum(metrics.Requests, "denied"))
	}
	f.failRotation()
	if text := string(n.metrics(f.ctx).Text()); strings.Contains(strings.ToLower(text), canary) {
		t.Errorf("a caller's text is among the metrics:\n%s", text)
	}

	if err := n.Seal(f.ctx, callerOf(f.made.RootToken)); err != nil {
		t.Fatal(err)
	}
	failed := n.metrics(f.ctx).Sum(metrics.Requests, "failed")
	f.send(n, "GET", "secret/data/a", "")
	f.counts(n, metrics.Requests, failed+1, "failed")
	if got := n.metrics(f.ctx).Of(metrics.Rotations); got != nil {
		t.Errorf("a sealed node claims to know %v", got)
	}
}

// A removed node reports its removal, but no cluster metrics, which a dashboard would take as current.
func TestNumbersOfRemovedNode(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	gone := f.removed(Config{})
	all := gone.metrics(f.ctx)
	for _, m := range []*metrics.Metric{metrics.Tokens, metrics.Leases, metrics.LeaderKnown, metrics.Members, metrics.FailureTolerance, metrics.AppliedIndex} {
		if got := all.Of(m); got != nil {
			t.Errorf("it claims to know %v", got)
		}
	}
	f.counts(gone, metrics.CanAnswer, 0)
}

// Both sites report the standby site, even on a sealed node. Only a sealed standby responds to the health check with drsecondarycode.
func TestNumbersOfSites(t *testing.T) {
	t.Parallel()
	f, standby := withStandby(t)
	f.counts(f.first, metrics.Standby, 0)
	f.counts(standby, metrics.Standby, 1)
	for _, n := range []*Node{f.first, standby} {
		f.counts(n, metrics.Epoch, 0)
		f.counts(n, metrics.Fenced, 0)
		f.counts(n, metrics.StandbyLag, 0, "dr")
		f.counts(n, metrics.StandbyMembers, 1)
		f.counts(n, metrics.StandbyResponding, 1, "dr")
		f.counts(n, metrics.StandbyDrilled, 0, "dr")
	}
	if _, err := f.client(standby, "").Operator.DrillSite(f.ctx, f.shares()); err != nil {
		t.Fatal(err)
	}
	f.counts(f.first, metrics.StandbyDrilled, float64(f.status(standby).Sites[0].DrilledAt.Unix()), "dr")

	const probe = "sys/health?drsecondarycode=200"
	if plain, asked := f.send(standby, "GET", "sys/health", ""), f.send(standby, "GET", probe, ""); plain != 503 || asked != 200 {
		t.Errorf("a sealed standby responds with %d, and to %s with %d", plain, probe, asked)
	}
	if err := standby.Close(); err != nil {
		t.Fatal(err)
	}
	f.counts(f.first, metrics.StandbyResponding, 0, "dr")
	if err := f.first.Seal(f.ctx, callerOf(f.made.RootToken)); err != nil {
		t.Fatal(err)
	}
	if code := f.send(f.first, "GET", probe, ""); code != 503 {
		t.Errorf("a sealed voter responds to %s with %d", probe, code)
	}
}

// removed joins a node, and removes it.
func (f *testCluster) removed(cfg Config) *Node {
	f.t.Helper()
	n := f.joinWith(cfg)
	f.unseal(n)
	f.hindered(n, conclavev1.Hindrance_HINDRANCE_UNSPECIFIED)
	testwait.For(f.t, "removing a node", func(context.Context) error {
		return f.first.RemoveMember(f.ctx, callerOf(f.made.RootToken), n.id.NodeID)
	})
	f.counts(n, metrics.Removed, 1)
	return n
}
