package upkeep_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/testkit/tests3"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// runSnapshotJob gives the runner the snapshot job until it has looked at the cluster twice, and waits for the attempts.
func (a *backupCluster) runSnapshotJob() {
	ctx, stop := context.WithCancel(a.T.Context())
	defer stop()
	k := a.nodes[0]
	cluster := &secondLook{Cluster: a.Pipeline, then: func() { k.Wait(ctx); stop() }}
	(&jobs.Runner{Cluster: cluster, Now: a.Now, Logger: k.Logger}).RunOne(ctx, jobs.Snapshots.At(time.Millisecond), k.Job())
	k.Wait(a.T.Context())
}

type secondLook struct {
	upkeep.Cluster
	looks int
	then  func()
}

func (s *secondLook) Look(ctx context.Context, read func(*upkeep.Tx) error) error {
	if s.looks++; s.looks == 2 {
		s.then()
	}
	return s.Cluster.Look(ctx, read)
}

// The bucket belongs to the original, so a copy sends it no request: not for a due snapshot, an unfinished one, retention, or any route.
func TestACopyLeavesTheBucketAlone(t *testing.T) {
	t.Parallel()
	a, service := newDepot(t), tests3.New(t)
	var requests atomic.Int64
	service.Break(func(http.ResponseWriter, *http.Request, http.Handler) bool { requests.Add(1); return false })
	settings := func(prefix string) string {
		return fmt.Sprintf(`{"interval": "1h", "storage_type": "aws-s3", "path_prefix": %q, "aws_s3_bucket": %q, "aws_s3_region": "us-east-1",
		"aws_access_key_id": "id", "aws_secret_access_key": "secret", "aws_s3_endpoint": %q, "aws_s3_force_path_style": true}`, prefix, tests3.Bucket, service.URL)
	}
	const config = coretest.SnapshotConfigPath
	a.Must(a.Root, write, config+"due", settings("due"))
	a.runSnapshotJob()
	a.Must(a.Root, write, config+"unfinished", settings("unfinished"))
	due, err := a.nodes[0].Schedules.Due(t.Context())
	if err != nil || len(due) != 1 || requests.Swap(0) == 0 {
		t.Fatalf("the original did not take the first snapshot: %v, %v", due, err)
	}
	if ok, err := a.nodes[0].Schedules.Begin(t.Context(), due[0], "n1", "conclave-snapshot-1.snap"); err != nil || !ok {
		t.Fatal(ok, err)
	}

	a.BecomeCopy()
	a.now = a.now.Add(2 * time.Hour)
	a.Must(a.Root, write, config+"new", settings("new"))
	for _, name := range []string{"due", "unfinished", "new"} {
		a.Must(a.Root, read, config+name, "")
		a.Must(a.Root, read, coretest.SnapshotStatusPath+name, "")
		if _, err := a.Send(a.Root, write, config+name+"/test", "{}"); err == nil || !strings.Contains(err.Error(), "this cluster is a copy") {
			t.Errorf("testing the schedule %s: %v", name, err)
		}
	}
	a.runSnapshotJob()
	if due, err := a.nodes[0].Schedules.Due(t.Context()); err != nil || len(due) > 0 {
		t.Errorf("due on a copy: %v, %v", due, err)
	}
	a.Must(a.Root, engine.VerbDelete, config+"new", "")
	if n := requests.Load(); n > 0 {
		t.Fatalf("the copy sent %d requests to the bucket", n)
	}

	if _, err := core.Send[*conclavev1.AdoptResponse](t.Context(), a.Pipeline, a.Root, &conclavev1.AdoptRequest{}); err != nil {
		t.Fatal(err)
	}
	a.runSnapshotJob()
	if requests.Load() == 0 {
		t.Error("the adopted cluster takes no snapshot")
	}
}

// failingWaker is an engine whose wake-up always fails.
type failingWaker struct{}

func (failingWaker) Type() string    { return "stuck" }
func (failingWaker) Summary() string { return "fails" }
func (failingWaker) Routes(map[string]string) ([]engine.Route, error) {
	return []engine.Route{engine.NewRoute(engine.Route{Verb: write, Path: "start", Writes: true, Summary: "start"},
		func(c *engine.Call, _ *struct{}) (*struct{}, error) {
			c.Wake(engine.Wake{System: "a", For: "cAnArY-name"})
			return nil, nil
		})}, nil
}
func (failingWaker) Wake(*engine.Call, string) error {
	return &engine.OutsideError{System: "a", Why: "cAnArY-reason"}
}
func (failingWaker) WakeFailed(*engine.Call, string, string) error { return nil }
func (failingWaker) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{Jobs: []manifest.Job{{Name: "stuck-rotation", When: "at once", Reach: manifest.Outside}}}
}

// A mount whose wake-up keeps failing raises one alert after 15 minutes, which quotes neither the wake-up nor its error.
func TestFailingWakeUpsRaiseAnAlert(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := coretest.NewWith(t, map[string]engine.Backend{"stuck": failingWaker{}})
		o.RaiseLevel()
		o.Must(o.Root, write, "sys/mounts/team", `{"type": "stuck"}`)
		o.Must(o.Root, write, "team/start", "")
		o.Advance(time.Second)
		u := duties.NewUndoer(o.Pipeline, time.Now, slog.New(slog.DiscardHandler), duties.Pace{Look: time.Minute, First: 30 * time.Second})
		for lasts, want := range []int{0, 1} {
			ctx, stop := context.WithTimeout(t.Context(), time.Duration(14+10*lasts)*time.Minute)
			u.Run(ctx)
			stop()
			var all []alerts.Alert
			err := o.Pipeline.Look(t.Context(), func(t *upkeep.Tx) (err error) {
				all, err = alerts.All(t.Tx)
				return err
			})
			text := fmt.Sprint(all)
			if err != nil || len(all) != want || strings.Contains(text, "cAnArY") ||
				want > 0 && (all[0].Count != 1 || !strings.Contains(text, "The background job stuck-rotation of team/ has been failing since")) {
				t.Errorf("got %s, %v; want %d alerts", text, err, want)
			}
		}
	})
}
