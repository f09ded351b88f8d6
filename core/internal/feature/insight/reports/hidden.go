package reports

import (
	"maps"
	"slices"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/rule"
)

// A caller's deny rules hide a secret in two places. reader.item treats it as missing, so no scan within a request includes it.
// The leader's survey is not specific to a caller, so visible removes the rows from it.

// without removes rows from a list that other requests may share.
func without[T any](l insight.List[T], hidden func(T) bool) insight.List[T] {
	rows := slices.DeleteFunc(slices.Clone(l.Rows), hidden)
	return insight.List[T]{Rows: rows, Total: max(l.Total-len(l.Rows), 0) + len(rows), More: l.More}
}

// visible returns a survey without the rows that the caller's policies deny. It leaves the counts as they are.
func (a *query) visible(all *Survey) *Survey {
	if !a.denied.Active() {
		return all
	}
	s, f := *all, a.denied
	secret := func(x insight.Secret) bool { return f.Secret(x.Path) }
	s.Oldest, s.Unread, s.Newest = without(s.Oldest, secret), without(s.Unread, secret), without(s.Newest, secret)
	s.Rotations = without(s.Rotations, secret)

	s.Copies.Rows = slices.Clone(s.Copies.Rows)
	copied := map[insight.Field]bool{}
	for i, locations := range s.Copies.Rows {
		s.Copies.Rows[i] = without(locations, func(x insight.Field) bool { return f.Secret(x.Path) })
		for _, x := range s.Copies.Rows[i].Rows {
			copied[x] = copied[x] || len(s.Copies.Rows[i].Rows) > 1
		}
	}
	s.Copies = without(s.Copies, func(locations insight.List[insight.Field]) bool { return len(locations.Rows) < 2 })
	// Revealing that a value is a duplicate would confirm a guess at a hidden one.
	verdict := func(v rule.Verdict) bool {
		return f.Secret(v.Path) || v.Check == rule.Unique && a.Withheld && !copied[insight.Field{Path: v.Path, Field: v.Field}]
	}
	s.Bounds.Broken, s.Bounds.Excepted = without(s.Bounds.Broken, verdict), without(s.Bounds.Excepted, verdict)
	if a.Withheld { // the counts would name the owners of hidden secrets
		s.Violators = map[string]int{}
		for i, v := range s.Bounds.Broken.Rows {
			s.Violators[v.Owner] += one(i == 0 || s.Bounds.Broken.Rows[i-1].Path != v.Path)
		}
	}

	s.Leaks = maps.Clone(s.Leaks)
	for path, leaks := range s.Leaks {
		s.Leaks[path] = slices.DeleteFunc(slices.Clone(leaks), func(l engine.Leak) bool { return f.Finding(l) })
	}
	visitor := func(v insight.Visitor) bool { return f.Account(v.Who) }
	s.Active, s.Outside = without(s.Active, visitor), without(s.Outside, visitor)
	s.Grants = without(s.Grants, func(g insight.Grant) bool { return f.Policy(g.Policy) })
	s.Accounts = without(s.Accounts, func(x insight.Account) bool { return f.Account(x.Who) })
	s.Broad = without(s.Broad, func(r insight.Reach) bool { return f.Account(r.Who) })
	s.TokenPiles = without(s.TokenPiles, func(p insight.Pile) bool { return f.Account(p.Of) })
	s.LeasePiles = without(s.LeasePiles, func(p insight.Pile) bool { return f.Leases(p.Of) })
	return &s
}

// pattern returns the pattern of a policy's rule, unless that policy is hidden.
func (a *query) pattern(policy, pattern string) string {
	if a.denied.Policy(policy) {
		return ""
	}
	return pattern
}
