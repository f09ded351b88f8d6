package alertjobs

import (
	"context"
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/upkeep"
)

// Freeze suspends the identities that the freeze rule of alerts has selected. now returns the current cluster time.
func Freeze(ctx context.Context, c upkeep.Cluster, now func() time.Time) error {
	var orders []*alerts.Order
	err := c.Look(ctx, func(t *upkeep.Tx) (err error) {
		orders, err = alerts.Orders(t.Tx)
		return err
	})
	for _, o := range orders {
		err = errors.Join(err, freeze(ctx, c, now, o.Identity))
	}
	return err
}

// errRecorded aborts an unaudited commit whose step must be audited.
var errRecorded = errors.New("the step must be recorded")

// freeze takes the steps of one order. Steps that suspend a name or revoke tokens are audited like requests.
func freeze(ctx context.Context, c upkeep.Cluster, now func() time.Time, who string) error {
	for {
		var name string
		err := c.Commit(ctx, func(t *upkeep.Tx) (err error) {
			if name, err = alerts.Freeze(t.Leases, who, now()); err == nil && name != "" {
				return errRecorded
			}
			return err
		})
		if !errors.Is(err, errRecorded) {
			return err
		}
		err = c.Step(ctx, "freeze", "sys/identity/off/"+name, func(t *upkeep.Tx) error {
			_, err := alerts.Freeze(t.Leases, who, now())
			return err
		})
		if err != nil {
			return err
		}
	}
}
