package server

import (
	"context"
	"fmt"
	"testing"

	"github.com/conclave-secrets/conclave/core/sys"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// The leader reports the successes of the declared jobs. An invariant of jobs.Runner checks that each has a step.
func TestDeclaredJobsRun(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	for _, job := range (sys.Backend{}).Manifest(nil).Jobs {
		if job.Every == 0 {
			continue
		}
		if job.Every <= jobs.Snapshots.Every {
			testwait.For(t, job.Name, func(context.Context) error {
				all := f.first.metrics(f.ctx)
				if all.Sum(metrics.JobSucceeded, job.Name) == 0 || all.Sum(metrics.JobFailing, job.Name) != 0 {
					return fmt.Errorf("no success: %v", all.Of(metrics.JobFailing))
				}
				return nil
			})
		}
	}
}
