package duties

import (
	"context"
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
)

// FreezeByRule suspends the identities that the freeze rule of alerts selects.
func (d *Duties) FreezeByRule(ctx context.Context, pace time.Duration) {
	d.runner().RunOne(ctx, jobs.Freeze.At(pace), jobs.Plain(d.Freeze))
}

// Freeze executes the pending freeze orders.
func (d *Duties) Freeze(ctx context.Context) error {
	var orders []*alerts.Order
	err := d.cluster.Look(ctx, func(t *upkeep.Tx) (err error) {
		orders, err = alerts.Orders(t.Tx)
		return err
	})
	for _, o := range orders {
		err = errors.Join(err, d.freeze(ctx, o.Identity))
	}
	return err
}

// errRecorded aborts an unaudited commit whose step must be audited.
var errRecorded = errors.New("the step must be recorded")

// freeze takes the steps of one order. Steps that suspend a name or revoke tokens are audited like requests.
func (d *Duties) freeze(ctx context.Context, who string) error {
	for {
		var name string
		err := d.cluster.Commit(ctx, func(t *upkeep.Tx) (err error) {
			if name, err = alerts.Freeze(t.Leases, who, d.now()); err == nil && name != "" {
				return errRecorded
			}
			return err
		})
		if !errors.Is(err, errRecorded) {
			return err
		}
		err = d.cluster.Step(ctx, "freeze", "sys/identity/off/"+name, func(t *upkeep.Tx) error {
			_, err := alerts.Freeze(t.Leases, who, d.now())
			return err
		})
		if err != nil {
			return err
		}
	}
}
