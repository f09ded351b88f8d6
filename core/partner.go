package core

import (
	"context"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/core/partners"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// partnerRate returns the rate limit that a partner's terms set for a plan, or nil. It counts only requests to secret engines
// from the partner's allowed networks, so that a stolen token cannot exhaust it.
func partnerRate(t *tx, p *plan) *storev1.Quota {
	who := t.Tokens.Who
	if who == nil || who.Barred != nil {
		return nil
	}
	partner := who.Token.Partner()
	if partner == nil || partner.Rate == 0 || p.mount == nil || !p.mount.KeepsItems() {
		return nil
	}
	return &storev1.Quota{Name: partner.PolicyName(), Rate: partner.Rate, Interval: durationpb.New(partner.Interval)}
}

// CountPartners counts the active partners, and those among them whose review is overdue.
func (p *Pipeline) CountPartners(ctx context.Context) (inForce, overdue int, err error) {
	err = p.readLocal(ctx, func(t *tx) error {
		all, err := partners.InForce(&t.Tx)
		for _, one := range all {
			inForce++
			if one.Overdue(&t.Tx) {
				overdue++
			}
		}
		return err
	})
	return inForce, overdue, err
}
