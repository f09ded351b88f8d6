package policy

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file has the rules of built-in roles, which only add capabilities. They are compiled apart from the caller's own rules, so
// that they never compete with those for precedence. DESIGN.md has the semantics.

// The policy of the role NAME is named rolePrefix+NAME, and its text starts with roleHeading+NAME.
const (
	rolePrefix  = "roles/"
	roleHeading = "# The built-in role "
)

// markRole recognizes the generated policy of a role. One that was edited to contain anything but plain grants is an ordinary policy.
func (p *Policy) markRole(text string) {
	name, ok := strings.CutPrefix(p.name, rolePrefix)
	p.role = ok && strings.HasPrefix(text, roleHeading+name+".") && !slices.ContainsFunc(p.rules, func(r *rule) bool {
		return r.templated || r.pattern.plus() > 0 || r.alone.restricts()
	})
	if !p.role {
		return
	}
	scope := name[:strings.LastIndexByte(name, '/')+1]
	for i, r := range p.rules {
		r.mount = mountOf(r.pattern.text, scope)
		if wider := slices.IndexFunc(p.rules[:i], func(w *rule) bool { return scope != "" && w.pattern.covers(r.pattern) }); wider >= 0 {
			r.mount = p.rules[wider].mount // an environment's rule in the role of its project
		}
	}
}

// mountOf returns the part of a role's pattern that all projects share, such as secret/data/. scope is PROJECT/ or
// PROJECT/ENVIRONMENT/, or empty for a role of the whole cluster.
func mountOf(pattern, scope string) string {
	if scope != "" {
		return strings.TrimSuffix(pattern, scope+"*")
	}
	for _, route := range []string{"/data/", "/metadata/"} {
		if i := strings.Index(pattern, route); i >= 0 {
			return pattern[:i+len(route)]
		}
	}
	return pattern[:strings.IndexByte(pattern, '/')+1]
}

// Role reports whether the policy is that of a built-in role.
func (p *Policy) Role() bool { return p.role }

// Overriding returns the policy of a role as it works in a cluster that was upgraded from 0.4.0: within its project, it replaces
// the caller's own rules for the whole mount. Any other policy is returned as it is.
func (p *Policy) Overriding() *Policy {
	if !p.role {
		return p
	}
	older := *p
	older.overriding = true
	return &older
}

// covers reports whether p matches every path that q does. Neither has a +.
func (p pattern) covers(q pattern) bool { return p.glob && strings.HasPrefix(q.pieces[0], p.pieces[0]) }

// restricts reports whether a rule grants nothing, or sets a condition.
func (m *constraints) restricts() bool { return m.constrained || !m.capabilities.grants() }

// compileRoles returns the rules of roles, or nil if there are none. Roles add up, so each rule also gets, of each other role, the
// most specific rule that covers it.
func compileRoles(roles []*Policy) *ACL {
	if len(roles) == 0 {
		return nil
	}
	a := compile(roles)
	sorted := slices.SortedFunc(slices.Values(a.rules), func(m, n *mergedRule) int { // each follows those that cover it
		return cmp.Or(strings.Compare(m.pattern.pieces[0], n.pattern.pieces[0]), compareBool(n.pattern.glob, m.pattern.glob))
	})
	var around []*mergedRule
	for _, m := range sorted {
		for len(around) > 0 && !around[len(around)-1].pattern.covers(m.pattern) {
			around = around[:len(around)-1]
		}
		if len(around) > 0 {
			for _, s := range around[len(around)-1].sources {
				if !slices.ContainsFunc(m.sources, func(have source) bool { return have.policy == s.policy && have.rule.pattern.text == m.pattern.text }) {
					m.add(s)
				}
			}
		}
		around = append(around, m)
	}
	return a
}

// A match is the rules that decide for a path. Either may be nil.
type match struct {
	own, role *mergedRule
	replaced  *mergedRule // the own rule that role overrides
}

func (a *ACL) match(path string, directory bool) match {
	m := match{own: a.find(path, directory)}
	if a.roles != nil {
		m.role = a.roles.find(path, directory)
	}
	if !a.overriding || m.own == nil || m.role == nil || !m.role.overrides(m.own) {
		return m
	}
	if m.replaced, m.own = m.own, nil; m.replaced.restricts() { // it may hide a restriction that names a part of the mount
		for _, lower := range a.rules[m.replaced.rank+1:] {
			if lower.restricts() && lower.pattern.matches(composed(path)) && !m.role.overrides(lower) {
				m.own = lower
				break
			}
		}
	}
	return m
}

// overrides reports whether an own rule is one for the whole mount of this rule of a role.
func (m *mergedRule) overrides(own *mergedRule) bool {
	mount := m.sources[0].rule.mount
	return own.pattern.glob && own.pattern.matches(mount) && m.pattern.precedence(own.pattern) > 0
}

// capabilities returns what the rules grant together.
func (m match) capabilities() (c Capability) {
	if m.own != nil {
		c = m.own.capabilities
	}
	if m.role != nil && (m.own == nil || c.grants()) {
		c |= m.role.capabilities
	}
	return c
}

// evaluate decides a request. One rule must grant both its capability and sudo. The own rule's conditions apply in any case.
func (m match) evaluate(req *Request) Decision {
	switch {
	case m.own == nil && m.role == nil:
		return Decision{Why: NoRule}
	case m.role == nil, m.own != nil && !m.own.capabilities.grants():
		return m.own.evaluate(req)
	}
	d := m.role.grant(req)
	if m.own == nil {
		return d
	}
	if !d.Allowed {
		if own := m.own.evaluate(req); own.Why != CapabilityMissing || m.own.pattern.precedence(m.role.pattern) >= 0 {
			return own
		}
		return d
	}
	if m.own.capabilities.has(req.needs()) {
		d.Sudo = d.Sudo || m.own.capabilities&CapabilitySudo != 0
		if m.own.pattern.precedence(m.role.pattern) >= 0 {
			d.Policy, d.Pattern = m.own.grantor(req.Capability), m.own.pattern.text
		}
	}
	if f := m.own.unmet(req); f.why != Granted {
		d.Allowed, d.Why, d.Policy, d.Pattern, d.Parameter = false, f.why, f.policy, m.own.pattern.text, f.parameter
	}
	return d
}

// grant is evaluate for the rule of roles, whose sources have different patterns and no conditions.
func (m *mergedRule) grant(req *Request) Decision {
	d := Decision{Why: CapabilityMissing, Policy: m.sources[0].policy, Pattern: m.pattern.text}
	for _, s := range m.sources {
		if !s.rule.capabilities.has(req.needs()) {
			continue
		}
		if !d.Allowed {
			d = Decision{Allowed: true, Why: Granted, Policy: s.policy, Pattern: s.rule.pattern.text}
		}
		d.Sudo = d.Sudo || s.rule.capabilities&CapabilitySudo != 0
	}
	if !d.Allowed {
		d.NeedsSudo, d.Sudo = m.capabilities.has(req.Capability), m.capabilities&CapabilitySudo != 0
	}
	return d
}

// needs returns the capabilities that a request needs, or none if it names none.
func (req *Request) needs() Capability {
	if req.Sudo && req.Capability != 0 {
		return req.Capability | CapabilitySudo
	}
	return req.Capability
}

// A RoleEffect is what happens where a built-in role meets one of the caller's own rules.
type RoleEffect uint8

// The effects.
const (
	RuleHolds      RoleEffect = iota // the rule's deny or conditions apply to what the role grants
	RuleOverridden                   // the role replaces the rule; see Policy.Overriding
	RuleExtended                     // the role adds capabilities to a rule that is more specific than its own
)

// A RoleOverlap is an own rule that matches paths which a built-in role grants.
type RoleOverlap struct {
	Role            string // the name of its policy
	Policy, Pattern string // of the own rule
	Restricts       bool   // the own rule denies, or sets conditions
	Effect          RoleEffect
}

// RoleOverlaps returns the own rules that limit a role, or whose outcome a role changes, in the order of their precedence.
func (a *ACL) RoleOverlaps() (all []RoleOverlap) {
	if a.roles == nil || a.root {
		return nil
	}
	for _, own := range a.rules {
		for _, role := range a.roles.rules {
			if !mayOverlap(own.pattern.text, role.pattern.text) {
				continue
			}
			for _, path := range Examples(own.pattern.text, role.pattern.text) {
				for _, o := range a.match(path, false).overlaps(own) {
					all = sliceops.AppendNew(all, o)
				}
			}
		}
	}
	return all
}

// overlaps describes what each role does to own, if that is one of the matching rules.
func (m match) overlaps(own *mergedRule) (all []RoleOverlap) {
	if m.role == nil || own != m.own && own != m.replaced {
		return nil
	}
	o := RoleOverlap{Policy: own.sources[0].policy, Pattern: own.pattern.text, Restricts: own.restricts()}
	if i := slices.IndexFunc(own.sources, func(s source) bool { return constraintsOf(s).restricts() }); i >= 0 {
		o.Policy = own.sources[i].policy
	}
	for _, s := range m.role.sources {
		switch o.Role = s.policy; {
		case own == m.replaced && (o.Restricts || own.capabilities&^m.role.capabilities != 0):
			o.Effect = RuleOverridden
		case own == m.replaced:
			continue
		case o.Restricts:
			o.Effect = RuleHolds
		case own.pattern.precedence(s.rule.pattern) > 0 && s.rule.capabilities&^own.capabilities != 0:
			o.Effect = RuleExtended
		default:
			continue
		}
		all = append(all, o)
	}
	return all
}
