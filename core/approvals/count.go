package approvals

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/decisions"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A Party is a requester or approver, with the identity that they had at that time.
type Party struct {
	Who     string         `json:"who"` // such as userpass/ann
	Entity  string         `json:"entity"`
	Name    string         `json:"name"` // of the entity
	Alias   *storev1.Alias `json:"alias"`
	At      time.Time      `json:"at"`
	Comment string         `json:"comment,omitempty"`
	Issuers string         `json:"issuers,omitempty"` // of an approval: see package decisions
}

// Caller returns the caller of a transaction. It rejects a token without an entity, because an approver could create one and then
// approve their own request.
func Caller(t *tokens.Tx) (*Party, error) {
	token := t.Who.Token
	if token.Person == nil {
		e := fault.Denied("permission denied: approvals require a token from a login, and this token has no identity")
		e.Hint = "log in under your own name: conclave login"
		return nil, e
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, err
	}
	p := &Party{Who: token.Bearer(table), Entity: token.EntityID, Name: token.Person.Name, Alias: token.InheritedAlias(), At: t.Now().UTC()}
	if !token.Person.Stored { // its name is only a generated id
		p.Name = p.Who
	}
	return p, nil
}

// ids returns the ids of the party's current and former entities.
func (p *Party) ids(t *tokens.Tx) ([]string, error) {
	now, err := t.Rights.People.Of(p.Alias)
	if err != nil {
		return nil, err
	}
	return append([]string{p.Entity, now.ID}, now.Merged...), nil
}

func overlap(a, b []string) bool {
	return sliceops.Overlap(a, b)
}

// Is reports whether two parties are the same user, across logins and entity merges.
func (p *Party) Is(t *tokens.Tx, other *Party) (bool, error) {
	own, err := p.ids(t)
	if err != nil {
		return false, err
	}
	others, err := other.ids(t)
	return overlap(own, others), err
}

// An Approver is a user whose approval counts.
type Approver struct {
	Party
	person *people.Person
}

// Approvers are distinct users, none of whom is the requester.
type Approvers []Approver

// Count returns the approvals of a request that are currently valid. Those of suspended users do not count, and merged entities
// count once.
func Count(t *tokens.Tx, r *Request) (all Approvers, err error) {
	seen, err := r.Asker.ids(t)
	if err != nil {
		return nil, err
	}
	for _, vote := range r.Votes {
		person, err := tokens.Still(t, vote.Alias, vote.At)
		if err != nil {
			return nil, err
		}
		ids, err := vote.ids(t)
		if err != nil {
			return nil, err
		}
		void, err := decisions.Void(t, vote.Issuers)
		if err != nil {
			return nil, err
		}
		if person != nil && !void && r.Concerns(person) && !overlap(seen, ids) {
			all, seen = append(all, Approver{vote, person}), append(seen, ids...)
		}
	}
	return all, nil
}

// In counts the approvers who are in the groups of a control.
func (all Approvers) In(c policy.Control) (n int) {
	for _, a := range all {
		if member(a.person, c) {
			n++
		}
	}
	return n
}

// Meet reports whether enough approvers are in the groups of a control. At least one is always required.
func (all Approvers) Meet(c policy.Control) bool { return all.In(c) >= max(c.Approvals, 1) }

// MeetAll is Meet for each of the controls.
func (all Approvers) MeetAll(needs []policy.Control) bool {
	return len(all) > 0 && !slices.ContainsFunc(needs, func(c policy.Control) bool { return !all.Meet(c) })
}

// Names lists their logins.
func (all Approvers) Names() (names []string) {
	for _, a := range all {
		names = append(names, a.Who)
	}
	return names
}

// member reports whether p is in a group of c, including through nested groups.
func member(p *people.Person, c policy.Control) bool {
	return p != nil && slices.ContainsFunc(p.Groups, func(g *people.Group) bool {
		own := strings.ToLower(g.Name) // group names are unique in lower case; strings.EqualFold would match "opſ" with "ops"
		return slices.Contains(c.GroupIDs, g.ID) || slices.ContainsFunc(c.GroupNames, func(name string) bool { return strings.ToLower(name) == own })
	})
}

// Concerns reports whether p is in one of the request's approver groups. p may be nil.
func (r *Request) Concerns(p *people.Person) bool {
	return slices.ContainsFunc(r.Needs, func(c policy.Control) bool { return member(p, c) })
}

// maxVotes limits the size of the record.
const maxVotes = 128

// voter returns the caller if they may approve or reject a request.
func voter(t *tokens.Tx, r *Request) (*Party, error) {
	p, err := Caller(t)
	if err != nil {
		return nil, err
	}
	own, err := p.Is(t, &r.Asker)
	switch {
	case err != nil:
		return nil, err
	case own:
		return nil, &engine.DeniedError{Why: "permission denied: you cannot approve or reject your own request; you can withdraw it"}
	case !r.Concerns(t.Who.Token.ActsAs()):
		return nil, &engine.DeniedError{Why: "permission denied: you are not in an approver group of this request"}
	case r.Refusal != nil:
		return nil, &engine.InvalidError{Why: r.Refusal.Who + " has already rejected this request"}
	}
	t.Dated = true
	p.Comment = t.Caller.Reason
	return p, nil
}

// Approve stages the caller's approval, replacing their earlier one. The last required approval of a request for temporary access
// grants it.
func Approve(t *tokens.Tx, r *Request) error {
	p, err := voter(t, r)
	if err != nil || !r.Given.IsZero() {
		return err
	}
	if p.Issuers, err = decisions.Caller(t); err != nil {
		return err
	}
	var others []Party
	for _, vote := range r.Votes {
		same, err := p.Is(t, &vote)
		if err != nil {
			return err
		}
		if !same {
			others = append(others, vote)
		}
	}
	if len(others) >= maxVotes {
		return engine.Invalid("this request has reached the maximum number of approvals")
	}
	r.Votes = append(others, *p)
	if r.Policy != "" {
		if err := give(t, r); err != nil {
			return err
		}
	}
	return save(t.Tx, r)
}

// Refuse stages the rejection of a request. One rejection overrides all approvals.
func Refuse(t *tokens.Tx, r *Request) (err error) {
	if !r.Given.IsZero() {
		return &engine.InvalidError{Why: "the access was already granted: revoke it with conclave approval revoke " + r.ID}
	}
	if r.Refusal, err = voter(t, r); err != nil {
		return err
	}
	return save(t.Tx, r)
}
