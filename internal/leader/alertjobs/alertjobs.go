// Package alertjobs has the leader's jobs for alerts: the Detector raises them from the usage journal, the Notifier sends them, and
// Freeze suspends the identities that they name. core/internal/feature/alerts starts them, and core/alerts/DESIGN.md explains them.
//
// They are not in that feature's folder because package duties exports them too, and cannot import it.
package alertjobs

import (
	"context"
	"log/slog"
	"time"

	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
)

// jobDependencies is what each job needs from its node.
type jobDependencies struct {
	cluster upkeep.Cluster
	now     func() time.Time // the current cluster time
	logger  *slog.Logger
}

func (l jobDependencies) runner() *jobs.Runner {
	return &jobs.Runner{Cluster: l.cluster, Now: l.now, Logger: l.logger}
}

// Steps returns the jobs of one leader term. The caller must also pass the usage journal to the Detector, and wait for the Notifier
// when the term ends.
func Steps(d *Detector, n *Notifier) jobs.Steps {
	freeze := func(ctx context.Context) error { return Freeze(ctx, d.cluster, d.now) }
	return jobs.Steps{
		jobs.Baselines.Name:     jobs.Plain(d.Tend),
		jobs.Freeze.Name:        jobs.Plain(freeze),
		jobs.Notifications.Name: n.step,
	}
}
