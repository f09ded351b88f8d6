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
		err = errors.Join(err, executeFreezeOrder(ctx, c, now, o.Identity))
	}
	return err
}

// errNeedsAudit aborts a commit without an audit record when the step turns out to need one. The step is then repeated as an audited
// request.
var errNeedsAudit = errors.New("the step must be recorded")

// executeFreezeOrder suspends one identity, which takes several commits. Those that suspend a login or revoke tokens are audited like
// requests.
func executeFreezeOrder(ctx context.Context, c upkeep.Cluster, now func() time.Time, who string) error {
	for {
		var name string
		err := c.Commit(ctx, func(t *upkeep.Tx) (err error) {
			if name, err = alerts.Freeze(t.Leases, who, now()); err == nil && name != "" {
				return errNeedsAudit
			}
			return err
		})
		if !errors.Is(err, errNeedsAudit) {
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
