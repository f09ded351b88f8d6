package runcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/command/renewal"
	"github.com/conclave-secrets/conclave/internal/format/reference"
)

// keep renews a lease until it must be replaced, and returns its expiry.
func (s *runSecrets) keep(ctx context.Context, path reference.Path, f fetched) (ends time.Time) {
	lease := renewal.Lease{
		ID:     f.lease,
		Life:   f.duration,
		Issued: f.received, // a replacement has aged while the restart was delayed
		Lead:   s.restart.pacing.Longest() + s.restart.longestStop(),
		Stale:  s.tellFreshness(path),
		Failed: func(err error) {
			show.Tell(s.inv.Err, "warning", fmt.Sprintf("renewing %s: %v; the command keeps running, and the renewal is retried", path, err))
		},
	}
	return lease.Keep(ctx, s.c)
}
