package custody

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Key holders can allow unsealed members to unseal the others. One record holds their terms and each member's ticket, so one
// guard covers both: no grant can commit after the permission is revoked. Package core/peers has the protocol.

// PeerUnsealKey is the key of the record for unsealing by peers. A sealed node can see whether it exists. A restore does not roll
// it back.
var PeerUnsealKey = fsm.Key{byte(txn.SpaceAuthority), txn.RecordPeerUnseal}

const (
	// defaultWithin covers a machine that is repaired over a long weekend.
	defaultWithin = 7 * 24 * time.Hour
	minWithin     = time.Minute
	maxWithin     = 366 * 24 * time.Hour
	// Grants to a member are rate-limited: a burst of grantBurst, and then one per grantInterval.
	grantBurst    = 10
	grantInterval = 30 * time.Second
)

// checkPeerTerms validates terms, and returns them in their stored form.
func checkPeerTerms(asked *conclavev1.PeerUnsealTerms) (*conclavev1.PeerUnsealTerms, error) {
	ranges, err := auth.ParseRanges("addresses", asked.GetAddresses())
	if err != nil {
		return nil, err
	}
	within := cmp.Or(asked.GetWithin().AsDuration(), defaultWithin)
	if within < minWithin || within > maxWithin {
		return nil, engine.Invalid("within must be between a minute and a year")
	}
	return &conclavev1.PeerUnsealTerms{NewNodes: asked.GetNewNodes(), Addresses: ranges, Within: durationpb.New(within)}, nil
}

// PeerUnseal reads and guards the settings for unsealing by peers. It returns nil if that is disabled.
func (t *Tx) PeerUnseal() (*storev1.PeerUnseal, error) {
	allowed := &storev1.PeerUnseal{}
	if r, err := t.Message(PeerUnsealKey, allowed); err != nil || r == nil {
		return nil, err
	}
	if allowed.Tickets == nil {
		allowed.Tickets = map[string]*storev1.Ticket{}
	}
	return allowed, nil
}

// allowPeerUnseal completes a ceremony by storing its terms. Existing tickets are kept.
func (t *Tx) allowPeerUnseal(c *ceremony) (*conclavev1.CeremonyStatus, error) {
	before, err := t.PeerUnseal()
	if err != nil {
		return nil, err
	}
	allowed := &storev1.PeerUnseal{Terms: c.Status.PeerUnseal, Since: timestamppb.New(t.Now()), Tickets: before.GetTickets()}
	if err := t.PutMessage(PeerUnsealKey, allowed, nil); err != nil {
		return nil, err
	}
	done := c.statusFor(participant{sudo: true})
	done.Complete = true
	return done, t.endCeremony(c)
}

// ForbidPeerUnseal disables unsealing by peers, and deletes all tickets.
func (t *Tx) ForbidPeerUnseal() error {
	r, err := t.Row(PeerUnsealKey)
	if r != nil {
		t.Stage(fsm.Operation{Kind: fsm.OpDeleteRecord, Key: PeerUnsealKey})
	}
	return err
}

// changeTickets stages a change of the tickets. It does nothing if unsealing by peers is disabled.
func (t *Tx) changeTickets(change func(*storev1.PeerUnseal)) error {
	allowed, err := t.PeerUnseal()
	if allowed == nil {
		return err
	}
	t.Dated = true
	change(allowed)
	return t.PutMessage(PeerUnsealKey, allowed, nil)
}

// Welcome records that a node is joining, so that peers unseal it if the terms include new nodes.
func (t *Tx) Welcome(node string) error {
	return t.changeTickets(func(allowed *storev1.PeerUnseal) {
		if allowed.Terms.NewNodes {
			allowed.Tickets[node] = &storev1.Ticket{IssuedAt: timestamppb.New(t.Now())}
		}
	})
}

// IssueTicket replaces the ticket of an unsealed member, and drops those of former members. A node that is joining may not be a
// member yet, so its ticket stays until it expires.
func (t *Tx) IssueTicket(node string, public []byte, belongs func(node string) bool) error {
	return t.changeTickets(func(allowed *storev1.PeerUnseal) {
		maps.DeleteFunc(allowed.Tickets, func(other string, ticket *storev1.Ticket) bool {
			return !belongs(other) && (len(ticket.PublicKey) > 0 || t.Now().After(TicketEnd(allowed, ticket)))
		})
		before := allowed.Tickets[node]
		allowed.Tickets[node] = &storev1.Ticket{PublicKey: public, IssuedAt: timestamppb.New(t.Now()), GrantedAt: before.GetGrantedAt(),
			EarnedAt: before.GetEarnedAt()}
	})
}

// WithdrawTicket makes peers deny a member until it has been unsealed in another way.
func (t *Tx) WithdrawTicket(node string) error {
	return t.changeTickets(func(allowed *storev1.PeerUnseal) { delete(allowed.Tickets, node) })
}

// TicketEnd returns when a ticket expires.
func TicketEnd(allowed *storev1.PeerUnseal, ticket *storev1.Ticket) time.Time {
	return ticket.IssuedAt.AsTime().Add(allowed.Terms.Within.AsDuration())
}

// RedeemTicket stages the record of a grant, or returns why the member is denied. holds reports whether the member has proved
// that it has the private key of a ticket.
func (t *Tx) RedeemTicket(node string, from netip.Addr, holds func(public []byte) bool) error {
	allowed, err := t.PeerUnseal()
	if err != nil {
		return err
	}
	t.Dated = true
	now := t.Now()
	ticket := allowed.GetTickets()[node]
	switch {
	case allowed == nil:
		return fault.Denied("the key holders have not allowed unsealing by peers")
	case !auth.Admits(allowed.Terms.Addresses, from):
		return fault.Denied(fmt.Sprintf("the request comes from %s, which is not among the addresses that the key holders have allowed", from))
	case ticket == nil, len(ticket.PublicKey) == 0 && !allowed.Terms.NewNodes:
		return fault.Denied("it has no ticket: it was sealed manually, or has not been unsealed since peer unsealing was allowed")
	case len(ticket.PublicKey) > 0 && !holds(ticket.PublicKey):
		return fault.Denied("its ticket is not the newest one: its data directory is a copy, or has lost the ticket")
	case now.After(TicketEnd(allowed, ticket)):
		return fault.Denied("it was offline for too long: its ticket expired at " + TicketEnd(allowed, ticket).UTC().Format(time.RFC3339))
	}
	earned := ticket.EarnedAt.AsTime()
	if earned.Before(now) {
		earned = now
	}
	if earned = earned.Add(grantInterval); earned.Sub(now) > grantBurst*grantInterval {
		return fault.Denied("it was unsealed too often in the last minutes, and has to wait")
	}
	ticket.GrantedAt, ticket.EarnedAt = timestamppb.New(now), timestamppb.New(earned)
	return t.PutMessage(PeerUnsealKey, allowed, nil)
}
