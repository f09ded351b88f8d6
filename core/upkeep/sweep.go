package upkeep

import (
	"context"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/revoke"
)

// RemoveRevokedTokens removes the tokens that suspensions and other revocations have left to the leader. They are already rejected.
// Their requests are in the audit log, so these commits are not.
func RemoveRevokedTokens(ctx context.Context, c Cluster, now time.Time) error {
	var sweep *revoke.Sweep
	err := c.Look(ctx, func(t *Tx) (err error) {
		sweep, err = revoke.NewSweep(t.Tx, now)
		return err
	})
	for err == nil && sweep != nil {
		var next *revoke.Sweep
		err = c.Commit(ctx, func(t *Tx) (err error) {
			next, err = sweep.Step(t.Leases)
			return err
		})
		sweep = next
	}
	return err
}
