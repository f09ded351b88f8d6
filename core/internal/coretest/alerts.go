package coretest

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/identity"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// Alerts is a Harness whose leader runs anomaly detection.
type Alerts struct {
	*Harness
	Duties   *duties.Duties
	Detector *duties.Lookout
}

func NewAlerts(t *testing.T) *Alerts {
	g := &Alerts{Harness: NewWith(t, map[string]engine.Backend{"identity": identity.Backend{}})}
	g.RaiseLevel()
	g.Must(g.Root, engine.VerbWrite, "sys/auth/userpass", `{"type": "userpass"}`)
	g.PutPolicy("prod", `path "secret/data/prod/*" { capabilities = ["read"] }`)
	g.Must(g.Root, engine.VerbWrite, "secret/data/prod/aws", `{"data": {"key": "bait"}}`)
	g.Must(g.Root, engine.VerbWrite, "secret/data/prod/db", `{"data": {"key": "real"}}`)
	g.Must(g.Root, engine.VerbWrite, "sys/alerts/honey", `{"secret_path": "secret/prod/aws"}`)
	g.NewLeader(g.Pipeline)
	return g
}

func (g *Alerts) NewLeader(c upkeep.Cluster) {
	g.Duties = duties.New(c, g.Now, slog.New(slog.DiscardHandler))
	g.Detector = g.Duties.Lookout()
}

// NewUser creates a user with extra settings, and logs in.
func (g *Alerts) NewUser(name, more string) core.Caller {
	g.T.Helper()
	g.Must(g.Root, engine.VerbWrite, "auth/userpass/users/"+name, `{"password": "x", "policies": "prod"`+more+`}`)
	c := core.Caller{Address: netip.MustParseAddr("192.0.2.7")}
	c.Token = redact.New(g.Must(c, engine.VerbWrite, "auth/userpass/login/"+name, `{"password": "x"}`).Auth.Text)
	return c
}

// RunJobs runs the periodic jobs of the nodes and the leader once.
func (g *Alerts) RunJobs(more ...duties.Witness) {
	g.T.Helper()
	ctx := g.T.Context()
	err := errors.Join(g.Pipeline.CommitUses(ctx, g.Now(), usage.InTurn), duties.Fold(ctx, g.Pipeline, append(more, g.Detector.See)...),
		g.Detector.Tend(ctx), g.Duties.Freeze(ctx))
	if err != nil {
		g.T.Fatal(err)
	}
}

func ReadAs[T any](g *Alerts, path string) (out T) {
	g.T.Helper()
	if err := json.Unmarshal(fmt.Appendf(nil, "%s", g.Must(g.Root, engine.VerbRead, path, "").Data), &out); err != nil {
		g.T.Fatal(err)
	}
	return out
}

func (g *Alerts) OpenAlerts() []alerts.Alert {
	g.T.Helper()
	return ReadAs[struct{ Alerts []alerts.Alert }](g, "sys/alerts/search").Alerts
}

// AlertFor returns the only open alert of a kind for an identity.
func (g *Alerts) AlertFor(who, kind string) alerts.Alert {
	g.T.Helper()
	found := slices.DeleteFunc(g.OpenAlerts(), func(a alerts.Alert) bool { return a.Identity != who || a.Kind != kind })
	if len(found) != 1 {
		g.T.Fatalf("want one alert %s about %s among %+v", kind, who, g.OpenAlerts())
	}
	return found[0]
}
