package policy

import (
	"slices"
	"strings"
)

// Within returns an ACL that allows a request only if both a and limit allow it. The limit grants nothing, but its denies and
// conditions apply. Neither ACL may be a result of Within.
func (a *ACL) Within(limit *ACL) *ACL {
	switch {
	case limit.root:
		return a
	case a.root:
		return limit
	}
	both := *a
	both.limit = limit
	both.factors = slices.Compact(slices.Sorted(slices.Values(slices.Concat(a.factors, limit.factors))))
	both.denials = slices.Concat(a.denials, limit.denials)
	return &both
}

// stricter returns the decision of an ACL with a limit, and reports whether it is the limit's. A deny comes first, because callers
// also apply it to equivalent requests. Otherwise the verdict that Decide checks first wins.
func stricter(own, limit Decision) (d Decision, limited bool) {
	switch {
	case own.Why == Denied:
		return own, false
	case limit.Why == Denied, limit.Why < own.Why:
		limit.Sudo = limit.Sudo && own.Sudo
		return limit, true
	}
	own.Sudo = own.Sudo && limit.Sudo
	return own, false
}

// capabilitiesAt returns what the ACL grants on a path, within its limit.
func (a *ACL) capabilitiesAt(path string, directory bool) Capability {
	own := a.match(path, directory).capabilities()
	if a.limit == nil {
		return own
	}
	limit := a.limit.capabilitiesAt(path, directory)
	if (own|limit)&CapabilityDeny != 0 {
		return CapabilityDeny
	}
	return own & limit
}

// limitingRules returns the rules of the limit that deny, or that may decide a request which one of rules matches. Roles are left
// out, because they take nothing away.
func (a *ACL) limitingRules(rules []*mergedRule) (found []*mergedRule) {
	if a.limit == nil {
		return nil
	}
	for _, m := range a.limit.rules {
		overlaps := func(own *mergedRule) bool { return mayOverlap(own.pattern.text, m.pattern.text) }
		if m.capabilities&CapabilityDeny != 0 || slices.ContainsFunc(rules, overlaps) {
			found = append(found, m)
		}
	}
	return found
}

// decideUnlimited is Decide without the limit.
func (a *ACL) decideUnlimited(req *Request) Decision {
	return a.match(strings.TrimLeft(req.Path, "/"), req.Capability.lists()).evaluate(req)
}
