// Package approvals stores approval requests and counts their approvals. There are two kinds: a request that a control_group
// holds, which package core executes later, and a request for temporary access to a policy (access.go). Start at Request, then
// read count.go. The request path checks approvals in core/approval.go.
//
// Invariant: a stored approval decides nothing by itself. Whenever access is about to be granted, the approvals are recounted
// against the approvers' current identities and groups, and guards cover everything that the count read.
//
// Invariant: a request is used only once. A lease owns its record, and the batch that executes it revokes that lease and guards
// the record. A restore rolls back none of this data.
package approvals

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/timed"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A Request is something that needs approvals.
type Request struct {
	ID      string           `json:"id"`
	Asker   Party            `json:"asker"`
	Reason  string           `json:"reason,omitempty"`
	Expires time.Time        `json:"expires"` // for temporary access: when the access expires
	Needs   []policy.Control `json:"needs"`
	Votes   []Party          `json:"votes,omitempty"`
	Refusal *Party           `json:"refusal,omitempty"`
	Lease   fsm.Key          `json:"lease"`

	// For a held request:
	Operation string        `json:"operation,omitempty"` // the capability
	Path      string        `json:"path,omitempty"`      // for temporary access: what the requester wants to read, if they said
	Shown     engine.Object `json:"shown,omitempty"`     // the fields that approvers see
	Wrapped   bool          `json:"wrapped,omitempty"`   // it is executed by unwrapping its token, not by resending it

	// For temporary access:
	Policy string    `json:"policy,omitempty"`
	Given  time.Time `json:"given,omitzero"`
}

// Settings apply to all held requests.
type Settings struct {
	MaxTTL time.Duration `json:"max_ttl"` // 0: the policies decide
}

// Package timed uses kind 0 of this space.
var (
	requests    = txn.Table[Request]{Space: txn.SpaceApproval, Kind: 1} // by id
	byRequester = fsm.Key{byte(txn.SpaceApproval), 2}                   // followed by keyed hashes of the login and of the request; the value is the id
	// Offers are keyed by policy name.
	Offers = txn.Table[Offer]{Space: txn.SpaceApproval, Kind: 3}
	// Config has one record, without a name.
	Config = txn.Table[Settings]{Space: txn.SpaceApproval, Kind: 4}
)

const (
	defaultWait = 24 * time.Hour // as in Vault
	maxWait     = 32 * 24 * time.Hour
	maxOpen     = 50 // open requests per login
	idLetters   = 12
)

// IsKey reports whether the record at key is a Request, in JSON.
func IsKey(key fsm.Key) bool { return bytes.HasPrefix(key, requests.Prefix()) }

// Wait returns how long a request may stay pending: the shortest time in its rules and the settings.
func Wait(t *txn.Tx, needs []policy.Control) (time.Duration, error) {
	var wait time.Duration
	for _, c := range needs {
		if c.TTL > 0 {
			wait = min(cmp.Or(wait, maxWait), c.TTL)
		}
	}
	s, err := Config.Get(t, "")
	if err != nil {
		return 0, err
	}
	return min(cmp.Or(wait, defaultWait), cmp.Or(cmp.Or(s, &Settings{}).MaxTTL, maxWait)), nil
}

// Find returns the request with an id, or nil if it does not exist or has expired.
func Find(t *txn.Tx, id string) (*Request, error) {
	if len(id) > tokens.MaxBytes {
		return nil, nil
	}
	return requests.Get(t, id)
}

// All lists the requests, the oldest first.
func All(t *txn.Tx) ([]*Request, error) {
	all, err := requests.All(t)
	slices.SortFunc(all, func(a, b *Request) int { return cmp.Or(a.Asker.At.Compare(b.Asker.At), strings.Compare(a.ID, b.ID)) })
	return all, err
}

// keyOf returns the key prefix of all requests of a login, and the key of the request what.
func keyOf(t *txn.Tx, requester *Party, what []byte) (all, one fsm.Key, err error) {
	login, err := t.Barrier.ID("asker", []byte(requester.Alias.MountAccessor+"\x00"+requester.Alias.Name))
	if err != nil {
		return nil, nil, err
	}
	thing, err := t.Barrier.ID("asked", slices.Concat(login, what))
	return slices.Concat(byRequester, login[:16]), slices.Concat(byRequester, login[:16], thing), err
}

// Same returns the login's earlier approval request with the same content what, or nil.
func Same(t *txn.Tx, requester *Party, what []byte) (*Request, error) {
	_, key, err := keyOf(t, requester, what)
	if err != nil {
		return nil, err
	}
	r, id, err := t.Read(key)
	if err != nil || r == nil {
		return nil, err
	}
	return Find(t, string(id))
}

// Open stages a new request. It generates an id and grants a lease unless the request has them. what is as for Same, or nil if
// Same need not find the request.
func Open(t *txn.Tx, r *Request, what []byte) error {
	if t.View.FeatureLevel() < levels.People {
		return txn.ErrEarlierRelease
	}
	if r.Lease == nil {
		id, err := tokens.RandomText(t.Rand, idLetters)
		if err != nil {
			return err
		}
		if r.Lease, err = t.RandomKey(txn.SpaceExpiry); err != nil {
			return err
		}
		r.ID = string(id)
		t.Stage(fsm.Operation{Kind: fsm.OpGrantLease, Key: r.Lease, TTL: r.Expires.Sub(t.Now()), State: fsm.LeaseActive})
	}
	if what == nil {
		what = []byte(r.ID)
	}
	all, one, err := keyOf(t, &r.Asker, what)
	if err != nil {
		return err
	}
	t.Dated = true
	if err := checkOpenLimit(t, all, one); err != nil {
		return err
	}
	if err := t.Put(one, []byte(r.ID), r.Lease); err != nil {
		return err
	}
	return save(t, r)
}

// checkOpenLimit rejects a login that has too many other open requests. Concurrent requests may exceed the limit slightly.
func checkOpenLimit(t *txn.Tx, all, one fsm.Key) error {
	open := 0
	return txn.Each(t.View, fsm.Records, all, func(key fsm.Key) error {
		r, err := t.View.Record(key)
		if r != nil && !slices.Equal(key, one) {
			open++
		}
		if open == maxOpen {
			return fault.Refuse(conclavev1.Reason_REASON_INVALID, fmt.Sprintf("you already have %d open approval requests", maxOpen),
				"withdraw those that you do not need: conclave approval list")
		}
		return err
	})
}

func save(t *txn.Tx, r *Request) error {
	key, err := requests.Key(t, r.ID)
	if err != nil {
		return err
	}
	value, err := t.Encode(r)
	if err != nil {
		return err
	}
	return t.Put(key, value, r.Lease)
}

// End stages the removal of a request, along with its wrapping token or the access that it granted.
func End(t *txn.Tx, r *Request) error { return EndAll(t, []*Request{r}) }

// EndAll is End for several requests.
func EndAll(t *txn.Tx, all []*Request) error {
	var given []string
	for _, r := range all {
		t.Stage(fsm.Operation{Kind: fsm.OpRevokeLease, Key: r.Lease})
		if !r.Given.IsZero() {
			given = append(given, r.ID)
		}
	}
	if given == nil {
		return nil
	}
	return timed.EndAll(t, given)
}

// Demands describes the required approvals in words, such as "2 of ops or security, and 1 of leads".
func Demands(needs []policy.Control) string {
	var parts []string
	for _, c := range needs {
		parts = append(parts, fmt.Sprintf("%d of %s", c.Approvals, strings.Join(slices.Concat(c.GroupNames, c.GroupIDs), " or ")))
	}
	return strings.Join(parts, ", and ")
}
