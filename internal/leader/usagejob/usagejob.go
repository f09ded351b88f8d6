// Package usagejob is the leader's job that aggregates the usage journal into the tables of core/usage. The feature insight runs it,
// and other features observe the journal through it. Start at Aggregator.
//
// It is not in that feature's folder because package duties exports it too, and cannot import that.
package usagejob

import (
	"context"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/core/usage"
)

// An Observer sees the usage of the whole cluster, chunk by chunk, before it is aggregated. It sees a chunk again if it
// returned an error, or if the leader changed meanwhile. Chunks from different nodes overlap in time, and those from a node that
// was offline arrive late.
type Observer func(context.Context, *usage.Piece) error

// An Aggregator is the job for one leader term.
type Aggregator struct {
	Cluster upkeep.Cluster
	Now     func() time.Time // the current cluster time
	// Urgent reports whether repeated requests must be aggregated now. Normally they are aggregated later than first ones.
	Urgent    func(*txn.Tx) (bool, error)
	Observers []Observer
}

// Observe adds an observer. It must not be called once the job runs.
func (a *Aggregator) Observe(o Observer) { a.Observers = append(a.Observers, o) }

// Step aggregates the journal, and the repeated requests that are due.
func (a *Aggregator) Step(ctx context.Context) error {
	for {
		if err := Fold(ctx, a.Cluster, a.Observers...); err != nil {
			return err
		}
		found, err := ExpandRepeats(ctx, a.Cluster, a.Now(), a.Urgent)
		if err != nil || !found {
			return err
		}
	}
}

// ExpandRepeats adds repeated requests, which nodes record in batches, to the journal. It reports whether any batch was due.
func ExpandRepeats(ctx context.Context, c upkeep.Cluster, now time.Time, urgent func(*txn.Tx) (bool, error)) (found bool, err error) {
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
func Fold(ctx context.Context, c upkeep.Cluster, observers ...Observer) error {
	var p *usage.Piece
	for {
		err := c.Look(ctx, func(t *upkeep.Tx) (err error) {
			p, err = usage.Oldest(t.Tx, p)
			return err
		})
		if err != nil || p == nil {
			return err
		}
		for _, see := range observers {
			if p.Begun { // the observers saw it before its first batch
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
