// Package rule parses compliance rules and evaluates a secret against them. It does no I/O and has no clock, so a node, the
// leader's periodic scan and an offline CI job all reach the same verdict.
//
// Invariant: a verdict never reveals a value, its length or its strength. It only states what the rule requires.
//
// Invariant: missing information never counts as a violation or as a pass. The verdict is Unknown.
//
// Start at Parse, then read Book.Judge.
package rule

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/text/unicode/norm"

	"github.com/conclave-secrets/conclave/internal/format/humanize"
)

// Mount is the API path of the rules.
const Mount = "sys/rules"

// A Rule states requirements for the secrets at some paths. A zero field requires nothing.
type Rule struct {
	Name        string
	Text        string // source text
	Description string
	Paths       []Pattern
	Fields      []string // checked for length and strength; if nil, those that look like credentials

	MaxAge, MaxUnread              time.Duration
	MinLength, MinStrength         int
	Rotate, Dynamic, Unique, Owner bool
	Networks                       []netip.Prefix
	OnWrite, OnRead                Action

	MinValidity time.Duration
	Expires     bool
	NoReuse     bool
}

// An Action is what happens to a request that violates a rule. Without one the request proceeds, and the periodic scan reports
// the violation.
type Action string

// The actions.
const (
	Warn   Action = "warn"
	Refuse Action = "refuse"
)

// A Check is one requirement of a rule, named by its key.
type Check string

// The checks.
const (
	MaxAge      Check = "max_age"
	MustRotate  Check = "must_rotate"
	Dynamic     Check = "must_be_dynamic"
	MinLength   Check = "min_length"
	MinStrength Check = "min_strength"
	Unique      Check = "unique"
	Owner       Check = "must_have_owner"
	MaxUnread   Check = "max_unread"
	Networks    Check = "networks"
	MinValidity Check = "min_validity"
	MustExpire  Check = "must_expire"
	NoReuse     Check = "no_reuse"
)

// Checks lists all checks in display order.
var Checks = []Check{MaxAge, MustRotate, Dynamic, MinLength, MinStrength, Unique, NoReuse, Owner, MaxUnread, Networks, MinValidity, MustExpire}

// AtWrite reports whether the check can be evaluated on a write. The others depend on time, other secrets, readers, or settings
// made by another request.
func (c Check) AtWrite() bool {
	return c == Dynamic || c == MinLength || c == MinStrength || c == NoReuse
}

// Demand describes the rule's requirement for a check, or returns "" if it has none.
func (r *Rule) Demand(c Check) string {
	switch {
	case !r.has(c):
		return ""
	case c == MaxAge:
		return "at most " + humanize.Age(r.MaxAge) + " old"
	case c == MinLength:
		return fmt.Sprintf("at least %d characters", r.MinLength)
	case c == MinStrength:
		return fmt.Sprintf("at least %d bits", r.MinStrength)
	case c == MaxUnread:
		return "read within " + humanize.Age(r.MaxUnread)
	case c == MinValidity:
		return "valid for " + humanize.Age(r.MinValidity) + " more"
	case c == Networks:
		return "read only from " + joined(r.Networks, " ")
	}
	return map[Check]string{MustRotate: "rotated", Dynamic: "dynamic", Unique: "unique", NoReuse: "no earlier value reused", Owner: "has an owner",
		MustExpire: "has an expiry"}[c]
}

func (r *Rule) has(c Check) bool {
	switch c {
	case MaxAge:
		return r.MaxAge > 0
	case MustRotate:
		return r.Rotate
	case Dynamic:
		return r.Dynamic
	case MinLength:
		return r.MinLength > 0
	case MinStrength:
		return r.MinStrength > 0
	case Unique:
		return r.Unique
	case NoReuse:
		return r.NoReuse
	case Owner:
		return r.Owner
	case MaxUnread:
		return r.MaxUnread > 0
	case MinValidity:
		return r.MinValidity > 0
	case MustExpire:
		return r.Expires
	}
	return c == Networks && len(r.Networks) > 0
}

// Checks returns the checks that the rule uses.
func (r *Rule) Checks() []Check {
	return slices.DeleteFunc(slices.Clone(Checks), func(c Check) bool { return !r.has(c) })
}

// Demands describes all of the rule's requirements.
func (r *Rule) Demands() string {
	var all []string
	for _, c := range r.Checks() {
		all = append(all, r.Demand(c))
	}
	return strings.Join(all, ", ")
}

// Unenforced describes the checks that on_write does not cover. It is empty if all are covered or on_write is not set.
func (r *Rule) Unenforced() string {
	later := slices.DeleteFunc(r.Checks(), Check.AtWrite)
	if r.OnWrite == "" || len(later) == 0 {
		return ""
	}
	return fmt.Sprintf("the rule %s cannot check %s on write: 'conclave report violations' lists those violations", r.Name, joined(later, ", "))
}

func joined[T any](all []T, between string) string {
	texts := make([]string, len(all))
	for i, one := range all {
		texts[i] = fmt.Sprint(one)
	}
	return strings.Join(texts, between)
}

// Admits reports whether an address is in the rule's networks. An unknown address is not.
func (r *Rule) Admits(a netip.Addr) bool {
	a = a.Unmap().WithZone("")
	return slices.ContainsFunc(r.Networks, func(n netip.Prefix) bool { return n.Contains(a) })
}

// A Contradiction is a conflict between two rules: no secret at some path can satisfy both.
type Contradiction struct {
	Why string
	// LocksOut means that both rules deny reads, so that such a secret would be unreadable.
	LocksOut bool
}

// Contradicts returns the conflicts between two rules, if any.
func (r *Rule) Contradicts(other *Rule) (all []Contradiction) {
	for _, p := range r.Paths {
		i := slices.IndexFunc(other.Paths, p.Overlaps)
		if i < 0 {
			continue
		}
		where := fmt.Sprintf("the rule %s contradicts the rule %s where %s and %s overlap: ", r.Name, other.Name, p, other.Paths[i])
		if r.Dynamic && other.Rotate || r.Rotate && other.Dynamic {
			all = append(all, Contradiction{Why: where + "a secret cannot be both dynamic and rotated"})
		}
		shared := slices.ContainsFunc(r.Networks, func(n netip.Prefix) bool { return slices.ContainsFunc(other.Networks, n.Overlaps) })
		if r.has(Networks) && other.has(Networks) && !shared {
			all = append(all, Contradiction{where + "their networks have no address in common", r.OnRead == Refuse && other.OnRead == Refuse})
		}
		break
	}
	return all
}

// An Exception temporarily exempts some secrets from a rule.
type Exception struct {
	ID      int       `json:"id"`
	Rule    string    `json:"rule"`
	Path    Pattern   `json:"path"`
	Checks  []Check   `json:"checks,omitempty" doc:"absent: all checks of the rule"`
	Reason  string    `json:"reason"`
	Owner   string    `json:"owner" doc:"who is responsible for it"`
	Until   time.Time `json:"until"`
	Made    time.Time `json:"made"`
	By      string    `json:"by" doc:"the caller's display name in the audit log"`
	EndedBy string    `json:"ended_by,omitempty" doc:"who revoked it before it expired"`
}

// Holds reports whether the exception has not expired.
func (e *Exception) Holds(now time.Time) bool { return now.Before(e.Until) }

// A Book is a rule set: the rules sorted by name, and the exceptions by rule name. It is immutable once in use.
type Book struct {
	Rules      []*Rule
	Exceptions map[string][]Exception
}

// Find returns the rule with the given name, or nil.
func (b *Book) Find(name string) *Rule {
	if i := slices.IndexFunc(b.Rules, func(r *Rule) bool { return r.Name == name }); i >= 0 {
		return b.Rules[i]
	}
	return nil
}

// Where returns the subset of the rules for which wanted is true.
func (b *Book) Where(wanted func(*Rule) bool) *Book {
	return &Book{slices.DeleteFunc(slices.Clone(b.Rules), func(r *Rule) bool { return !wanted(r) }), b.Exceptions}
}

// For returns the rules that apply to a path.
func (b *Book) For(path string) (rules []*Rule) {
	path = norm.NFC.String(path)
	for _, r := range b.Rules {
		if slices.ContainsFunc(r.Paths, func(p Pattern) bool { return p.matches(path) }) {
			rules = append(rules, r)
		}
	}
	return rules
}

// Excuse returns the exception that exempts a path from a check, or nil. If there are several, it returns the one that expires
// last.
func (b *Book) Excuse(rule string, c Check, path string, now time.Time) (found *Exception) {
	all := b.Exceptions[rule]
	for i := range all {
		e := &all[i]
		if e.Holds(now) && (len(e.Checks) == 0 || slices.Contains(e.Checks, c)) && e.Path.Matches(path) && (found == nil || e.Until.After(found.Until)) {
			found = e
		}
	}
	return found
}
