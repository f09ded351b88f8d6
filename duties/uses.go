package duties

import (
	"context"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
)

// A Witness observes the usage of the whole cluster, chunk by chunk, before it is aggregated. It sees a chunk again if it
// returned an error, or if the leader changed meanwhile. Chunks from different nodes overlap in time, and those from a node that
// was offline arrive late.
type Witness func(context.Context, *usage.Piece) error

// FoldUses aggregates the usage journal into its tables. While urgent returns true, repeats do not wait for the end of their
// window.
func (d *Duties) FoldUses(ctx context.Context, pace time.Duration, urgent func(*txn.Tx) (bool, error), witnesses ...Witness) {
	d.runner().RunOne(ctx, jobs.Usage.At(pace), d.usageStep(urgent, witnesses...))
}

func (d *Duties) usageStep(urgent func(*txn.Tx) (bool, error), witnesses ...Witness) jobs.Step {
	return jobs.Plain(func(ctx context.Context) error {
		for {
			if err := Fold(ctx, d.cluster, witnesses...); err != nil {
				return err
			}
			if found, err := Unbale(ctx, d.cluster, d.now(), urgent); err != nil || !found {
				return err
			}
		}
	})
}

// Unbale turns some repeat batches into journal chunks, and reports whether any were due.
func Unbale(ctx context.Context, c upkeep.Cluster, now time.Time, urgent func(*txn.Tx) (bool, error)) (found bool, err error) {
	err = c.Look(ctx, func(t *upkeep.Tx) error {
		due, err := usage.RepeatsDue(t.Tx)
		if err != nil || due.IsZero() {
			return err
		}
		if found = !due.After(now); !found {
			found, err = urgent(t.Tx)
		}
		return err
	})
	if err != nil || !found {
		return false, err
	}
	return true, c.Commit(ctx, func(t *upkeep.Tx) error { return usage.Unbale(t.Tx, now) })
}

// Fold aggregates chunks until the journal is empty.
func Fold(ctx context.Context, c upkeep.Cluster, witnesses ...Witness) error {
	var p *usage.Piece
	for {
		err := c.Look(ctx, func(t *upkeep.Tx) (err error) {
			p, err = usage.Oldest(t.Tx, p)
			return err
		})
		if err != nil || p == nil {
			return err
		}
		for _, see := range witnesses {
			if p.Begun { // the witnesses saw it before its first batch
				break
			}
			if err := see(ctx, p); err != nil {
				return err
			}
		}
		if err := c.Commit(ctx, func(t *upkeep.Tx) error { return usage.Fold(t.Tx, p) }); err != nil {
			return err
		}
	}
}
