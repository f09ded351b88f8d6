package destination

import (
	"context"
	"time"

	"github.com/conclave-secrets/conclave/internal/connection"
)

// A Workload runs processes that read a copy when they start.
type Workload struct {
	Kind, Name string
	// Restarted is the change for which it was last restarted; zero: none.
	Restarted time.Time
	// Rollout says how far the replacement of its processes is; "": it is complete. The text changes only with progress.
	Rollout string
	// Stuck means that the rollout needs a person. Rollout then says why.
	Stuck bool
	// Version is the driver's own, for a conditional write.
	Version string
}

// A Restarter is a connection.Driver whose service runs workloads. target is that of a place, and name that of a copy there.
type Restarter interface {
	// Workloads returns those that use a copy. With an error, it returns those that it could find.
	Workloads(ctx context.Context, c *connection.Client, target, name string) ([]Workload, error)
	// Restart starts a rollout, and records the time of the change in the same write. It fails if w is outdated.
	Restart(ctx context.Context, c *connection.Client, target, name string, w Workload, change time.Time) (Workload, error)
}
