// Package restorediff compares a snapshot with the current state, and lists what is lost and who may regain access if it is
// restored. It also lists changes whose effect it cannot determine, such as a different policy text. It never quotes a credential. Start at
// Compare.
package restorediff

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/backup/amend"
	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/internal/incidentlist"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/quotas"
	"github.com/conclave-secrets/conclave/core/ruling"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// maxPerKind keeps the list within one response.
const maxPerKind = 1000

// A state is the cluster's data, either now or in the snapshot.
type state struct {
	*tokens.Tx
	table *mounts.Table
}

func (s state) factors() *factors.Tx { return &factors.Tx{Tx: s.Tx.Tx, Tokens: s.Tx} }

type comparison struct {
	now, then  state
	plan       *amend.Plan
	keepAccess bool

	restricting  map[string]bool   // names of the current policies that deny something or set conditions
	names        map[string]string // display names by entity id
	access, data list
	writes       []func() error
}

// Changes are the effects of a restore, sorted.
type Changes struct {
	Access []*conclavev1.AccessChange // who may regain access
	Data   []*conclavev1.AccessChange // what is lost, or stays deleted
	// Writes stage what the features record in the restored state.
	Writes []func() error
}

// A list has a limited number of changes of each kind.
type list struct {
	counts  map[string]int // by kind
	changes []*conclavev1.AccessChange
}

func (l *list) add(kind, name, format string, args ...any) {
	if l.counts == nil {
		l.counts = map[string]int{}
	}
	if l.counts[kind]++; l.counts[kind] <= maxPerKind {
		l.changes = append(l.changes, &conclavev1.AccessChange{Kind: kind, Name: name, Detail: fmt.Sprintf(format, args...)})
	}
}

func (l *list) sorted() []*conclavev1.AccessChange {
	for kind, n := range l.counts {
		if n > maxPerKind {
			l.changes = append(l.changes, &conclavev1.AccessChange{Kind: kind, Name: "…", Detail: fmt.Sprintf("and %d more", n-maxPerKind)})
		}
	}
	slices.SortFunc(l.changes, func(a, b *conclavev1.AccessChange) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Detail, b.Detail))
	})
	return l.changes
}

// Compare lists the changes, and adds to the plan what its records need. It stages nothing.
// With keepAccess, the plan keeps users and permissions.
//
// An unreadable record may be the very reason for the restore, so it yields an entry of the kind "unknown" instead of an error.
func Compare(now, then *tokens.Tx, plan *amend.Plan, keepAccess bool) (Changes, error) {
	c := &comparison{now: state{Tx: now}, then: state{Tx: then}, plan: plan, keepAccess: keepAccess,
		restricting: map[string]bool{}, names: map[string]string{}}
	for _, s := range []*state{&c.now, &c.then} {
		var err error
		if s.table, err = s.Mounts.Table(); err != nil {
			return Changes{}, err
		}
	}
	c.displacedMounts()
	if err := c.dependencies(); err != nil {
		c.add("unknown", "references", "could not be checked: %v", err)
	}
	c.declaredData()
	if err := c.features(); err != nil {
		c.data.add("unknown", "environments", "could not be compared: %v", err)
	}
	if err := c.incidents(); err != nil {
		c.add("unknown", "incidents", "could not be read: %v", err)
	}
	if !keepAccess {
		for _, part := range []struct {
			name    string
			compare func() error
		}{ // the first three fill c.restricting and c.names
			{"policies", c.policies}, {"auth methods", c.authMethods}, {"entities", c.entities},
			{"groups", c.groups}, {"MFA", c.mfa}, {"compliance rules", c.rules}, {"quotas", c.quotas}, {"audited headers", c.auditedHeaders},
		} {
			if err := part.compare(); err != nil {
				c.add("unknown", part.name, "could not be compared: %v", err)
			}
		}
	}
	return Changes{c.access.sorted(), c.data.sorted(), c.writes}, nil
}

func (c *comparison) add(kind, name, format string, args ...any) {
	c.access.add(kind, name, format, args...)
}

// without returns the elements of all that are not in some.
func without(all, some []string) []string {
	has := map[string]bool{}
	for _, s := range some {
		has[s] = true
	}
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return has[s] })
}

// assigned compares the policies of a user, role, entity or group.
func (c *comparison) assigned(kind, name string, now, then []string) {
	if back := without(then, now); len(back) > 0 {
		c.add(kind, name, "regains the policies %s", strings.Join(back, ", "))
	}
	for _, lost := range without(now, then) {
		if c.restricting[lost] {
			c.add(kind, name, "is no longer restricted by the policy %s", lost)
		}
	}
}

// incidents finds those that were closed after the snapshot. An open one notices by itself that a leaked value is back.
func (c *comparison) incidents() error {
	index, err := incidentlist.Table.Peek(c.now.Tx.Tx, "")
	if err != nil || index == nil {
		return err
	}
	for _, l := range index.Lines {
		if !l.Drill && l.Closed.At.After(c.then.Now()) {
			c.add("incident", fmt.Sprint(l.ID), "was closed after the snapshot, so values that leaked with %s may return: open a new incident", l.Target)
		}
	}
	return nil
}

// displacedMounts finds mounts that move to a path for which no controls were written.
func (c *comparison) displacedMounts() {
	for _, row := range c.plan.Mounts.Mounts {
		now, then := c.now.table.ByID[row.Id], c.then.table.ByID[row.Id]
		if !row.Ending && (now == nil || now.Path != row.Path) && (then == nil || then.Path != row.Path) {
			c.add("mount", cmp.Or(then, now).Path, "moves to %s because its path is taken; controls for the old path do not apply there", row.Path)
		}
	}
}

func (c *comparison) policies() error {
	names, errNow := c.now.Rights.Policies()
	old, errThen := c.then.Rights.Policies()
	if err := cmp.Or(errNow, errThen); err != nil {
		return err
	}
	for _, name := range without(old, names) {
		c.add("policy", name, "was deleted and returns")
	}
	for _, name := range names {
		now, _, errNow := c.now.Rights.PolicyText(name)
		then, existed, errThen := c.then.Rights.PolicyText(name)
		blocks, err := policy.Blocks(now)
		if err := cmp.Or(errNow, errThen, err); err != nil {
			return err
		}
		c.restricting[name] = slices.ContainsFunc(blocks, func(b policy.Block) bool { return len(b.Restrictions) > 0 })
		if existed && now != then {
			c.add("policy", name, "gets its earlier rules back")
		} else if !existed && c.restricting[name] {
			c.add("policy", name, "is removed with its restrictions")
		}
	}
	now, errNow := c.now.Rights.RolesOverride()
	then, errThen := c.then.Rights.RolesOverride()
	if then && !now && slices.ContainsFunc(old, func(name string) bool { return strings.HasPrefix(name, projects.PolicyPrefix) }) {
		c.add("policy", projects.PolicyPrefix+"*", "overrides rules for a whole mount again: repeat 'conclave project role overrides --off'")
	}
	return cmp.Or(errNow, errThen)
}

func (c *comparison) rules() error {
	now, errNow := ruling.Load(c.now.Tx.Tx)
	then, errThen := ruling.Load(c.then.Tx.Tx)
	if err := cmp.Or(errNow, errThen); err != nil {
		return err
	}
	for _, r := range now.Rules {
		if old := then.Find(r.Name); old == nil {
			c.add("rule", r.Name, "is removed")
		} else if old.Text != r.Text {
			c.add("rule", r.Name, "gets its earlier text back")
		}
		holding := map[int]bool{}
		for _, e := range now.Exceptions[r.Name] {
			holding[e.ID] = e.Holds(c.now.Now())
		}
		for _, e := range then.Exceptions[r.Name] {
			if e.Holds(c.now.Now()) && !holding[e.ID] {
				c.add("rule", r.Name, "the exception for %s applies again", e.Path)
			}
		}
	}
	return nil
}

func (c *comparison) quotas() error {
	for _, kind := range []quotas.QuotaKind{quotas.LeaseCount, quotas.RateLimit} {
		names, err := c.now.Quotas.Quotas(kind)
		if err != nil {
			return err
		}
		for _, name := range names {
			now, errNow := c.now.Quotas.Quota(kind, name)
			then, errThen := c.then.Quotas.Quota(kind, name)
			if err := cmp.Or(errNow, errThen); err != nil {
				return err
			}
			if then == nil {
				c.add("quota", name, "is removed")
			} else if !proto.Equal(now, then) {
				c.add("quota", name, "gets its earlier settings back")
			}
		}
	}
	return nil
}
