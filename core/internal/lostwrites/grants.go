package lostwrites

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/partners"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// approvalRequests finds the temporary grants and the approvals that the old site has revoked, denied or used. They are compared by
// their leases, because a vote at the promoted site changes their records.
func (c *comparison) approvalRequests() error {
	all, err := approvals.All(c.live.Tx.Tx)
	for _, live := range all {
		lease, _, errLease := c.live.View.Lease(live.Lease)
		old, errOld := approvals.Find(c.old.Tx.Tx, live.ID)
		switch err := errors.Join(errLease, errOld); {
		case err != nil:
			return err
		case lease == nil || c.sincePromotion(lease.Granted) || !live.Expires.After(c.old.Now()):
		case live.Refusal == nil && (old == nil || old.Refusal != nil):
			c.found = append(c.found, &Write{
				Kind: "approval", Name: "sys/control-group/" + live.ID, Revocation: true,
				Detail:   fmt.Sprintf("of %s for %s was revoked, denied or used", live.Asker.Who, cmp.Or(live.Policy, live.Path)),
				Explicit: c.sincePromotion(lease.Revision), // it was granted here
				Stage:    func(t *txn.Tx) error { return approvals.EndAll(t, []*approvals.Request{live}) }})
		}
	}
	return err
}

// endedPartners finds the partners whose access the old site has revoked.
func (c *comparison) endedPartners() error {
	all, err := partners.InForce(c.live.Tx.Tx)
	for _, live := range all {
		lease, _, errLease := c.live.View.Lease(live.Lease)
		old, errOld := partners.Find(c.old.Tx.Tx, live.Name)
		if err := errors.Join(errLease, errOld); err != nil {
			return err
		}
		if lease != nil && !c.sincePromotion(lease.Granted) && (old == nil || !old.Ended.At.IsZero()) {
			c.add("sys/partners/", false, manifest.LostRevocation("partner", live.Name, manifest.Write(live.Name+"/end", nil))...)
		}
	}
	return err
}
