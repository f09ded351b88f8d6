// Package partners stores the terms under which a third party may read secrets. It does not handle tokens: package people finds
// the partner of a login, and packages rights and tokens enforce the terms. Start at Partner.
//
// Invariant: a partner's token can do what the terms allow and nothing else. Neither its own policies nor those of a group apply.
//
// Invariant: once a partner's access has ended, it never returns. A restore does not roll back its record. Its lease owns its
// tokens, so the state machine revokes them, and everything they own, at the expiry date.
package partners

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/timed"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/runtime/memo"
	"github.com/conclave-secrets/conclave/policy"
)

// A Partner is a login with its terms. Values from the cache are shared, so callers may modify only what Find returns.
type Partner struct {
	Name  string `json:"name"`
	Login Login  `json:"login"`
	Terms
	Created  Act `json:"created"`
	Reviewed Act `json:"reviewed,omitzero"`
	Ended    Act `json:"ended,omitzero"` // set if it was ended by a command

	Lease fsm.Key `json:"lease"`           // expires with the access
	Token fsm.Key `json:"token,omitempty"` // the token that it was issued; nil: it has its own login

	acl *policy.ACL
}

// Terms are the agreed limits of a partner's access.
type Terms struct {
	Paths    []string      `json:"paths"` // policy-style patterns of the paths that it may read
	Until    time.Time     `json:"until"`
	Networks []string      `json:"networks,omitempty"` // empty: any
	Rate     uint64        `json:"rate,omitempty"`     // requests for secrets per Interval; 0: unlimited
	Interval time.Duration `json:"interval,omitempty"`
	Purpose  string        `json:"purpose"`
	Sponsor  string        `json:"sponsor"` // who is responsible for it
	Review   time.Time     `json:"review"`  // when the next review is due
}

// A Login is a name at an auth mount.
type Login struct {
	Accessor string `json:"accessor"`
	Name     string `json:"name"`
	Role     bool   `json:"role,omitempty"`   // Name is an AppRole's name, not an alias
	Folded   bool   `json:"folded,omitempty"` // the mount's names are case-insensitive, and Name is lower-case
}

// Who returns the login's name in package usage, such as approle/acme, or "" if its mount no longer exists.
func (l Login) Who(table *mounts.Table) string {
	m := table.ByAccessor(l.Accessor)
	if m == nil {
		return ""
	}
	return strings.TrimPrefix(m.Path, mounts.AuthPrefix) + strings.ToLower(l.Name)
}

// An Act records who did something, and when.
type Act struct {
	By string    `json:"by"`
	At time.Time `json:"at"`
}

var (
	rows = txn.Table[Partner]{Space: txn.SpacePartner, Kind: 1} // by name
	// A partner's lease owns an empty record, because a restore keeps only the leases of the records that it keeps.
	anchors = fsm.Key{byte(txn.SpacePartner), 2}
)

// maxPartners bounds the partners, because each node has all of them in memory.
const maxPartners = 1000

// Over reports whether the partner's access has expired, or was ended by a command.
func (p *Partner) Over(t *txn.Tx) bool { return !p.Ended.At.IsZero() || timed.Over(t, p.Until) }

// Overdue reports whether the partner is active although its review is due.
func (p *Partner) Overdue(t *txn.Tx) bool { return !p.Over(t) && timed.Over(t, p.Review) }

// Admit denies a request or login after the access has ended, or from outside the allowed networks. A guard covers the expiry.
func (p *Partner) Admit(t *txn.Tx, from netip.Addr) error {
	switch {
	case p.Over(t):
		return p.refuse("the access of this partner has ended")
	case !auth.Admits(p.Networks, from):
		return p.refuse("this partner has no access from this address")
	}
	timed.GuardUntil(t, p.Until)
	return nil
}

func (p *Partner) refuse(why string) error {
	e := fault.Denied("permission denied: " + why)
	e.Hint = "contact whoever granted you the access"
	return e
}

// PolicyName returns the name of the partner's rules in policy decisions, and so in the audit log.
func (p *Partner) PolicyName() string { return "partner:" + p.Name }

// ownRules let a partner manage its own token and leases. It takes no part in approvals.
var ownRules = map[string]string{
	"auth/token/lookup-self": "read", "auth/token/renew-self": "update", "auth/token/revoke-self": "update", "sys/capabilities-self": "update",
	"sys/leases/lookup*": "update", "sys/leases/renew*": "update", "sys/leases/revoke-own*": "update", "sys/internal/ui/mounts*": "read",
	"sys/control-group/*": "deny",
}

// Policy returns the policy that is equivalent to the terms.
func (p *Partner) Policy() (*policy.Policy, error) {
	rules := map[string]map[string][]string{}
	for _, path := range p.Paths {
		rules[path] = map[string][]string{"capabilities": {"read"}}
	}
	for path, capability := range ownRules {
		rules[path] = map[string][]string{"capabilities": {capability}}
	}
	text, err := json.Marshal(map[string]any{"path": rules})
	if err != nil {
		return nil, fmt.Errorf("writing the rules of a partner: %w", err)
	}
	return policy.Parse(p.PolicyName(), string(text))
}

// ACL is Policy, compiled. Only a partner from Known has it.
func (p *Partner) ACL() *policy.ACL { return p.acl }

// Cache is a node's cache of the partners.
type Cache = atomic.Pointer[Directory]

// A Directory has all partners at one revision, including ended ones, by login.
type Directory struct {
	revision fsm.Revision
	byLogin  map[Login]*Partner
}

// Of returns the partner with a login, or nil.
func (d *Directory) Of(l Login) *Partner { return d.byLogin[l] }

// Known reads and guards all partners. It returns nil if there has never been one.
func Known(t *txn.Tx, cache *Cache) (*Directory, error) {
	revision, err := t.GuardSpace(txn.SpacePartner)
	if err != nil || revision == 0 {
		return nil, err
	}
	return memo.AtRevision(cache, revision, func(d *Directory) fsm.Revision { return d.revision }, func() (*Directory, error) {
		d := &Directory{revision, map[Login]*Partner{}}
		return d, rows.Each(t, func(p *Partner) error {
			rules, err := p.Policy()
			p.acl, d.byLogin[p.Login] = policy.Compile(rules), p
			return err
		})
	})
}

// All lists the partners by name, and guards them.
func All(t *txn.Tx) ([]*Partner, error) {
	if _, err := t.GuardSpace(txn.SpacePartner); err != nil {
		return nil, err
	}
	all, err := rows.All(t)
	slices.SortFunc(all, func(a, b *Partner) int { return strings.Compare(a.Name, b.Name) })
	return all, err
}

// InForce lists the partners that have not ended.
func InForce(t *txn.Tx) ([]*Partner, error) {
	all, err := All(t)
	return slices.DeleteFunc(all, func(p *Partner) bool { return p.Over(t) }), err
}

// Find returns a partner that the caller may modify, or nil.
func Find(t *txn.Tx, name string) (*Partner, error) { return rows.Get(t, name) }

// Add stages a new partner, and its lease.
func Add(t *txn.Tx, p *Partner) error {
	all, err := All(t)
	if err != nil {
		return err
	}
	if len(all) >= maxPartners {
		return engine.Invalid("there are %d partners already, which is the limit: delete one that has ended", maxPartners)
	}
	for _, other := range all {
		if other.Name == p.Name {
			return engine.Invalid("a partner has this name already: change it, or delete it if it has ended")
		}
		if other.Login == p.Login {
			return &engine.InvalidError{Why: "this identity is the partner " + other.Name + " already: change that, or delete it if it has ended"}
		}
	}
	if p.Lease, err = t.RandomKey(txn.SpaceExpiry); err != nil {
		return err
	}
	t.Stage(fsm.Operation{Kind: fsm.OpGrantLease, Key: p.Lease, TTL: p.Until.Sub(t.Now()), State: fsm.LeaseActive})
	return t.Put(slices.Concat(anchors, p.Lease[1:]), nil, p.Lease)
}

// Save stages the record of a partner.
func Save(t *txn.Tx, p *Partner) error { return rows.Put(t, p.Name, p) }

// Prolong stages setting the expiry of the partner's lease and token to p.Until, which may be earlier than before.
func Prolong(t *txn.Tx, p *Partner) error {
	for _, key := range []fsm.Key{p.Lease, p.Token} {
		if err := ifAlive(t, fsm.Operation{Kind: fsm.OpRenewLease, Key: key, TTL: p.Until.Sub(t.Now())}); err != nil {
			return err
		}
	}
	return nil
}

// RevokeToken stages the revocation of the token that the partner was issued.
func RevokeToken(t *txn.Tx, p *Partner) error {
	return ifAlive(t, fsm.Operation{Kind: fsm.OpRevokeLease, Key: p.Token})
}

// End stages ending a partner's access, and revoking everything that its lease owns.
func End(t *txn.Tx, p *Partner, by Act) error {
	p.Ended = by
	if err := ifAlive(t, fsm.Operation{Kind: fsm.OpRevokeLease, Key: p.Lease}); err != nil {
		return err
	}
	return Save(t, p)
}

// Delete stages the removal of the record.
func Delete(t *txn.Tx, p *Partner) error { return rows.Delete(t, p.Name) }

// ifAlive stages an operation on a lease, unless that has expired or was revoked.
func ifAlive(t *txn.Tx, op fsm.Operation) error {
	if op.Key == nil {
		return nil
	}
	l, alive, err := t.View.Lease(op.Key)
	if err == nil && alive {
		t.Guard(fsm.Guard{Kind: fsm.GuardLease, Key: op.Key, Number: l.Generation, State: l.State})
		t.Stage(op)
	}
	return err
}
