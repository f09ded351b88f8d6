// Package ruling is rule enforcement: it stores the compliance rules and their exceptions, and checks requests against them.
//
// Invariant: a version commits only under the rules that it was checked against. One guard covers all rules and exceptions, and
// another the expiry of an exception that allowed it.
//
// Invariant: a write is rejected only for violations that its sender can fix by sending other values. See Heeded.Write.
//
// Package rule evaluates rules, and core/internal/feature/rules has the routes. Start at Cache.Heeded.
package ruling

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/runtime/memo"
	"github.com/conclave-secrets/conclave/rule"
)

// Both tables are keyed by rule name.
var (
	rules      = txn.Table[Stored]{Space: txn.SpaceRule, Kind: 1}
	exceptions = txn.Table[[]rule.Exception]{Space: txn.SpaceRule, Kind: 2}
)

// Stored is the record of a rule.
type Stored struct {
	Text    string    `json:"text"`
	Written time.Time `json:"written"`
	By      string    `json:"by"`
}

// A Shelf is the set of all rules and exceptions at one revision.
type Shelf struct {
	rule.Book
	Revision fsm.Revision
	Stored   map[string]*Stored
}

// Load reads all rules and exceptions, and guards them.
func Load(t *txn.Tx) (*Shelf, error) {
	revision, err := t.GuardSpace(txn.SpaceRule)
	s := &Shelf{Exceptions: map[string][]rule.Exception{}, Revision: revision, Stored: map[string]*Stored{}}
	if err != nil || revision == 0 {
		return s, err
	}
	err = rules.Each(t, func(stored *Stored) error {
		parsed, err := rule.Parse([]byte(stored.Text))
		if err != nil {
			return fmt.Errorf("reading a stored rule: %w", err)
		}
		s.Rules, s.Stored[parsed[0].Name] = append(s.Rules, parsed[0]), stored
		return nil
	})
	slices.SortFunc(s.Rules, func(a, b *rule.Rule) int { return cmp.Compare(a.Name, b.Name) })
	if err != nil {
		return s, err
	}
	return s, exceptions.Each(t, func(all *[]rule.Exception) error {
		s.Exceptions[(*all)[0].Rule] = *all
		return nil
	})
}

// Put stages a rule.
func Put(t *txn.Tx, r *rule.Rule, by string) error {
	return rules.Put(t, r.Name, &Stored{Text: r.Text, Written: t.Now().UTC(), By: by})
}

// Delete stages the removal of a rule.
func Delete(t *txn.Tx, name string) error { return rules.Delete(t, name) }

// Evidence is how long an exception is kept after it expires, for reports about the past year.
const Evidence = 400 * 24 * time.Hour

// PutExceptions stages the exceptions to one rule, dropping those that expired more than Evidence ago.
func PutExceptions(t *txn.Tx, name string, all []rule.Exception) error {
	all = slices.DeleteFunc(slices.Clone(all), func(e rule.Exception) bool { return t.Now().Sub(e.Until) >= Evidence })
	if len(all) == 0 {
		return exceptions.Delete(t, name)
	}
	last := slices.MaxFunc(all, func(a, b rule.Exception) int { return a.Until.Compare(b.Until) })
	return exceptions.PutFor(t, name, &all, last.Until.Sub(t.Now())+Evidence)
}

// A Cache is a node's cache of the rules. The zero value is ready to use.
type Cache struct{ last atomic.Pointer[Heeded] }

// Heeded are the enforced rules, which requests are checked against.
type Heeded struct {
	revision      fsm.Revision
	writes, reads *rule.Book
}

// Heeded returns the rules of a view, and guards them. Unless they have changed, that costs one lookup.
func (c *Cache) Heeded(t *txn.Tx) (*Heeded, error) {
	revision, err := t.GuardSpace(txn.SpaceRule)
	if err != nil {
		return nil, err
	}
	return memo.AtRevision(&c.last, revision, func(h *Heeded) fsm.Revision { return h.revision }, func() (*Heeded, error) {
		s, err := Load(t)
		if err != nil {
			return nil, err
		}
		return &Heeded{revision, s.Where(func(r *rule.Rule) bool { return r.OnWrite != "" }), s.Where(func(r *rule.Rule) bool { return r.OnRead != "" })}, nil
	})
}
