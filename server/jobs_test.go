package server

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/core/sys"
	"github.com/conclave-secrets/conclave/internal/jobs"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// The server implements exactly the polled jobs that the manifests declare, and the leader reports their successes.
func TestDeclaredJobsRun(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	_, m := f.first.current()
	steps, _ := m.jobSteps()
	var declared []string
	for _, job := range (sys.Backend{}).Manifest(nil).Jobs {
		if job.Every == 0 {
			continue
		}
		if declared = append(declared, job.Name); job.Every <= jobs.Snapshots.Every {
			testwait.For(t, job.Name, func(context.Context) error {
				all := f.first.metrics(f.ctx)
				if all.Sum(metrics.JobSucceeded, job.Name) == 0 || all.Sum(metrics.JobFailing, job.Name) != 0 {
					return fmt.Errorf("no success: %v", all.Of(metrics.JobFailing))
				}
				return nil
			})
		}
	}
	if slices.Sort(declared); !slices.Equal(declared, slices.Sorted(maps.Keys(steps))) {
		t.Errorf("declared: %q; implemented: %q", declared, slices.Sorted(maps.Keys(steps)))
	}
}
