package events

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/timed"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
)

// OfApproval returns an event about an approval request.
func OfApproval(action auditevent.Action, r *approvals.Request) auditevent.Event {
	e := event{Action: action, Kind: auditevent.User, Target: r.Asker.Who, Reason: r.Reason}
	if r.Policy == "" {
		e.Request = strings.TrimSpace(r.Operation + " " + r.Path)
	} else {
		e.Policies, e.Until = []string{r.Policy}, r.Expires
	}
	return e
}

func (b *batch) approval(op fsm.Operation) error {
	switch {
	case timed.IsKey(op.Key):
		return b.endedGrants(op)
	case !approvals.IsKey(op.Key) || op.Kind != fsm.OpPutRecord:
		return nil
	}
	c, err := decoded[approvals.Request](b, op)
	if err != nil {
		return err
	}
	r := c.after
	if c.before == nil {
		c.before = &approvals.Request{}
		b.add(OfApproval(auditevent.ApprovalRequest, r))
	}
	var approvers []string
	for _, vote := range r.Votes {
		approvers = append(approvers, vote.Who)
		if !slices.ContainsFunc(c.before.Votes, func(old approvals.Party) bool { return old.Entity == vote.Entity && old.At.Equal(vote.At) }) {
			e := OfApproval(auditevent.ApprovalApprove, r)
			e.Comment = vote.Comment
			b.add(e)
		}
	}
	if r.Refusal != nil && c.before.Refusal == nil {
		e := OfApproval(auditevent.ApprovalReject, r)
		e.Comment = r.Refusal.Comment
		b.add(e)
	}
	if !r.Given.IsZero() && c.before.Given.IsZero() {
		e := OfApproval(auditevent.AccessGrant, r)
		e.Approved = approvers
		b.add(e)
	}
	return nil
}

// endedGrants adds an event for each temporary grant that is revoked before it expires.
func (b *batch) endedGrants(op fsm.Operation) error {
	c, err := decoded[[]timed.Grant](b, op)
	if err != nil || c.before == nil {
		return err
	}
	kept := map[string]bool{}
	if c.after != nil {
		for _, g := range *c.after {
			kept[g.ID] = true
		}
	}
	for _, g := range *c.before {
		if !kept[g.ID] && !timed.Over(b.t.Tx, g.Until) {
			b.add(event{Action: auditevent.AccessRemove, Kind: auditevent.User, Target: g.Who, Policies: []string{g.Policy}})
		}
	}
	return nil
}
