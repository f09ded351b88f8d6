package policy

import (
	"iter"
	"math/bits"
	"slices"
	"strings"
	"time"
)

// evaluate decides a request whose path matched this rule.
func (m *mergedRule) evaluate(req *Request) Decision {
	d := Decision{Policy: m.sources[0].policy, Pattern: m.pattern.text, Sudo: m.capabilities&CapabilitySudo != 0}
	switch {
	case m.capabilities&CapabilityDeny != 0:
		d.Why, d.Policy = Denied, m.grantor(CapabilityDeny)
	case !m.capabilities.has(req.Capability):
		d.Why = CapabilityMissing
	case req.Sudo && !d.Sudo:
		d.Why, d.NeedsSudo, d.Policy = CapabilityMissing, true, m.grantor(req.Capability)
	default:
		d.Why, d.Policy = Granted, m.grantor(req.Capability)
		if f := m.unmet(req); f.why != Granted {
			d.Why, d.Policy, d.Parameter = f.why, f.policy, f.parameter
		}
	}
	d.Allowed = d.Why == Granted
	return d
}

// unmet returns the first condition that a request does not meet. Approvals come last.
func (m *mergedRule) unmet(req *Request) violation {
	if !m.constrained {
		return noViolation
	}
	if f := m.violation(req); f.why != Granted {
		return f
	}
	return m.checkControls(req)
}

// grantor is the policy that a capability comes from.
func (m *mergedRule) grantor(c Capability) string {
	return m.grantors[bits.TrailingZeros16(uint16(c))]
}

// A violation is the constraint that a request does not meet: its kind, the policy
// it comes from, and the parameter if the policy names it.
type violation struct {
	why       Verdict
	policy    string
	parameter string
}

var noViolation = violation{why: Granted}

// violation returns the first constraint that a request does not meet.
func (m *mergedRule) violation(req *Request) violation {
	for _, f := range m.factors {
		if !slices.Contains(req.Proved, f.name) {
			return violation{why: FactorRequired, policy: f.policy}
		}
	}
	if f := m.checkReason(req.Reason); f.why != Granted {
		return f
	}
	if f := m.checkWrapping(req.Wrapped, req.WrapTTL); f.why != Granted {
		return f
	}
	if !req.Capability.takesParameters() {
		return noViolation
	}
	for _, p := range m.required {
		if !present(req.Parameters, p.name) {
			return violation{ParameterMissing, p.policy, p.name}
		}
	}
	if req.Parameters == nil || len(m.denied)+len(m.allowed) == 0 {
		return noViolation
	}
	return m.checkParameters(req.Parameters, req.Normalizer)
}

// checkParameters checks denials first. Of several violations it reports the alphabetically first parameter, so that the result
// does not depend on their order.
func (m *mergedRule) checkParameters(parameters iter.Seq2[string, any], n Normalizer) violation {
	for _, judge := range []func(n Normalizer, name string, value any) violation{m.denial, m.allowance} {
		first, least := noViolation, ""
		for name, value := range parameters {
			name = lowered(name)
			if first.why != Granted && name >= least {
				continue
			}
			if f := judge(n, name, value); f.why != Granted {
				first, least = f, name
			}
		}
		if first.why != Granted {
			return first
		}
	}
	return noViolation
}

// checkReason requires a reason that satisfies every policy with this pattern.
func (m *mergedRule) checkReason(reason string) violation {
	if !m.needsReason {
		return noViolation
	}
	reason = strings.TrimSpace(reason)
	if reason == "" {
		return violation{why: ReasonRequired, policy: m.reasonOwner}
	}
	for _, p := range m.reasons {
		if !p.expression.MatchString(reason) {
			return violation{why: ReasonPattern, policy: p.policy}
		}
	}
	return noViolation
}

// checkWrapping checks the wrap TTL. Either limit, also the maximum, makes wrapping mandatory. If the limits of two policies
// leave no valid TTL, every request is denied.
func (m *mergedRule) checkWrapping(wrapped bool, ttl time.Duration) violation {
	if m.maxWrap.ttl > 0 && (!wrapped || ttl > m.maxWrap.ttl) {
		return violation{why: WrapTTL, policy: m.maxWrap.policy}
	}
	if m.minWrap.ttl > 0 && (!wrapped || ttl < m.minWrap.ttl) {
		return violation{why: WrapTTL, policy: m.minWrap.policy}
	}
	return noViolation
}

func present(parameters iter.Seq2[string, any], name string) bool {
	if parameters == nil {
		return false
	}
	for given, value := range parameters {
		if given == name && value != nil { // handlers ignore names in another case, and null values
			return true
		}
	}
	return false
}

// denial checks one parameter against denied_parameters.
func (m *mergedRule) denial(n Normalizer, name string, value any) violation {
	if c := m.denied[anyParameter]; c != nil {
		return violation{ParameterDenied, c.policy, anyParameter}
	}
	c := m.denied[name]
	if c == nil {
		return noViolation
	}
	if v, ok := canonical(value); ok && len(c.values) > 0 && !matchesByValue(denies, n, name, c.values, v) && !deniesPolicyNames(name, c.values, v) {
		return noViolation
	}
	return violation{ParameterDenied, c.policy, name}
}

// allowance checks one parameter against allowed_parameters.
func (m *mergedRule) allowance(n Normalizer, name string, value any) violation {
	c := m.allowed[name]
	switch {
	case len(m.allowed) == 0, c == nil && m.allowsOthers, c != nil && len(c.values) == 0:
		return noViolation
	case c == nil:
		return violation{ParameterNotAllowed, m.allowedOwner(), ""}
	}
	if v, ok := canonical(value); ok && matchesByValue(allows, n, name, c.values, v) {
		return noViolation
	}
	return violation{ParameterNotAllowed, c.policy, name}
}

// allowedOwner is the first policy that has allowed_parameters.
func (m *mergedRule) allowedOwner() string {
	for _, s := range m.sources {
		if len(s.rule.allowed) > 0 {
			return s.policy
		}
	}
	return ""
}
