package server

import (
	"context"
	"encoding/json"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/cleanup"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// cleaner is the printer with one route, which deletes a record under the rule for clean-up.
type cleaner struct{ printer }

func (cleaner) Routes(map[string]string) ([]engine.Route, error) {
	return []engine.Route{engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "tidy", Writes: true},
		func(c *engine.Call, _ *struct{}) (*struct{}, error) {
			if _, ok := cleanup.Time(cleanup.Of(c), "pages", c.Wall(c.Now)); !ok {
				return nil, &engine.InvalidError{Why: "clean-up waits"}
			}
			cleanup.Deleted(cleanup.Of(c), "pages", []string{"first"})
			return nil, c.DeleteRecord(engine.Path{"first"})
		})}, nil
}

// A node stores its clock's time. If the clock is a year later at the next start, engines and the audit log delete nothing.
func TestCleanupWaitsAfterAJumpAcrossARestart(t *testing.T) {
	t.Parallel()
	f := foundClusterWith(t, Config{Catalog: core.Catalog{Engines: map[string]engine.Backend{"printer": cleaner{}}}})
	c, err := client.New(client.Config{Addresses: []string{f.first.APIAddress()}, CAPEM: f.made.CaPem, Token: client.NewToken(f.made.RootToken)})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Paths.Write(f.ctx, "sys/mounts/p", map[string]string{"type": "printer"}, client.PathOptions{}); err != nil {
		t.Fatal(err)
	}
	tidy := func() error {
		_, err := c.Paths.Write(f.ctx, "p/tidy", map[string]string{}, client.PathOptions{})
		return err
	}
	restart := func(jump time.Duration) *lockedLog {
		cfg, log := restarted(f.first), new(lockedLog)
		cfg.Catalog, cfg.API.Address = f.first.cfg.Catalog, f.first.APIAddress()
		var last cleanup.State
		testwait.For(t, "reading the stored time", func(context.Context) (err error) { last, err = readClockState(cfg.DataDir); return err })
		if err := f.first.Close(); err != nil {
			t.Fatal(err)
		}
		last.Wall = time.Now().Add(-jump)
		raw, err := json.Marshal(last)
		if err == nil {
			err = writePrivate(cfg.DataDir, clockFile, raw)
		}
		if err != nil {
			t.Fatal(err)
		}
		f.first = startLogged(t, cfg, slog.New(slog.NewTextHandler(log, nil)))
		f.unseal(f.first)
		return log
	}
	log := restart(0)
	testwait.For(t, "cleaning up", func(context.Context) error { return tidy() })
	if strings.Count(log.String(), `what=pages count=1 names=[first]`) != 1 {
		t.Errorf("the deletion is not logged once:\n%s", log)
	}
	log = restart(365 * 24 * time.Hour)
	testwait.For(t, "the reason in the log", func(context.Context) error {
		if tidy() == nil {
			t.Fatal("an engine has cleaned up after the jump")
		}
		if !strings.Contains(log.String(), `what=pages why="the wall clock has jumped`) {
			return errNotYet
		}
		return nil
	})
	_, m := f.first.identityAndMember()
	barrier, err := m.gate.Barrier()
	if err != nil {
		t.Fatal(err)
	}
	o, err := m.auditLog.options(m.cfg.Audit, barrier, m.auditLog.disk.Load())
	if err != nil {
		t.Fatal(err)
	}
	if _, ok := o.CleanupTime(time.Now()); ok {
		t.Error("the audit log may clean up after the jump")
	}
}
