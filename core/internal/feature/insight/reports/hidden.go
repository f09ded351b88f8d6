package reports

import (
	"maps"
	"slices"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/rule"
)

// This file applies the caller's deny rules to the leader's survey, which all callers share. A scan within a request needs no such
// filter, because storeReader.readItem treats a denied secret as missing.

// withoutHiddenRows returns a list without the hidden rows. It does not modify the original, which other requests may share.
func withoutHiddenRows[T any](l insight.List[T], hidden func(T) bool) insight.List[T] {
	rows := slices.DeleteFunc(slices.Clone(l.Rows), hidden)
	return insight.List[T]{Rows: rows, Total: max(l.Total-len(l.Rows), 0) + len(rows), More: l.More}
}

// withoutDeniedRows returns a survey without the rows that the caller's policies deny. It leaves the counts as they are.
func (a *reportQuery) withoutDeniedRows(all *Survey) *Survey {
	if !a.denied.Active() {
		return all
	}
	s, f := *all, a.denied
	secret := func(x insight.Secret) bool { return f.Secret(x.Path) }
	s.Oldest, s.Unread, s.Newest = withoutHiddenRows(s.Oldest, secret), withoutHiddenRows(s.Unread, secret), withoutHiddenRows(s.Newest, secret)
	s.Rotations = withoutHiddenRows(s.Rotations, secret)

	s.Copies.Rows = slices.Clone(s.Copies.Rows)
	copied := map[insight.Field]bool{}
	for i, locations := range s.Copies.Rows {
		s.Copies.Rows[i] = withoutHiddenRows(locations, func(x insight.Field) bool { return f.Secret(x.Path) })
		for _, x := range s.Copies.Rows[i].Rows {
			copied[x] = copied[x] || len(s.Copies.Rows[i].Rows) > 1
		}
	}
	s.Copies = withoutHiddenRows(s.Copies, func(locations insight.List[insight.Field]) bool { return len(locations.Rows) < 2 })
	// Hide verdicts about duplicates too. Otherwise a caller could store a guess, and learn that it equals a denied secret.
	verdict := func(v rule.Verdict) bool {
		return f.Secret(v.Path) || v.Check == rule.Unique && a.Withheld && !copied[insight.Field{Path: v.Path, Field: v.Field}]
	}
	s.Bounds.Broken, s.Bounds.Excepted = withoutHiddenRows(s.Bounds.Broken, verdict), withoutHiddenRows(s.Bounds.Excepted, verdict)
	if a.Withheld { // the counts would name the owners of hidden secrets
		s.Violators = map[string]int{}
		for i, v := range s.Bounds.Broken.Rows {
			s.Violators[v.Owner] += oneIf(i == 0 || s.Bounds.Broken.Rows[i-1].Path != v.Path)
		}
	}

	s.Leaks = maps.Clone(s.Leaks)
	for path, leaks := range s.Leaks {
		s.Leaks[path] = slices.DeleteFunc(slices.Clone(leaks), func(l engine.Leak) bool { return f.Finding(l) })
	}
	visitor := func(v insight.Visitor) bool { return f.Account(v.Who) }
	s.Active, s.Outside = withoutHiddenRows(s.Active, visitor), withoutHiddenRows(s.Outside, visitor)
	s.Grants = withoutHiddenRows(s.Grants, func(g insight.Grant) bool { return f.Policy(g.Policy) })
	s.Accounts = withoutHiddenRows(s.Accounts, func(x insight.Account) bool { return f.Account(x.Who) })
	s.Broad = withoutHiddenRows(s.Broad, func(r insight.Reach) bool { return f.Account(r.Who) })
	s.TokenPiles = withoutHiddenRows(s.TokenPiles, func(p insight.Pile) bool { return f.Account(p.Of) })
	s.LeasePiles = withoutHiddenRows(s.LeasePiles, func(p insight.Pile) bool { return f.Leases(p.Of) })
	return &s
}

// patternIfVisible returns the pattern of a policy's rule, unless that policy is hidden.
func (a *reportQuery) patternIfVisible(policy, pattern string) string {
	if a.denied.Policy(policy) {
		return ""
	}
	return pattern
}
