package policy

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"
)

// A Request is the input of an ACL decision.
type Request struct {
	// Path is the request's path without "/v1/", for example "secret/data/app". Leading slashes are ignored. It is matched
	// literally: the caller has already rejected or resolved empty segments, dots and escapes.
	Path string

	// Capability is the one that the request needs. CapabilityList and
	// CapabilityScan of "foo/" match the rules for "foo" too.
	Capability Capability

	// Sudo asks for CapabilitySudo in addition: the route is root-protected.
	Sudo bool

	// Parameters are the top-level fields of the request's body or query; nil means none. Values are as encoding/json decodes them
	// into an any, with numbers as float64 or json.Number. They are read only if the matching rule constrains parameters, so
	// decoding can be lazy; maps.All adapts a map. A repeated name is checked each time.
	Parameters iter.Seq2[string, any]

	// Normalizer makes constraints compare the values of Parameters, and not only their spellings. It may be nil.
	Normalizer Normalizer

	// Wrapped is set if the client asked for response wrapping, with WrapTTL.
	Wrapped bool
	WrapTTL time.Duration

	// Reason is what the client gives as the reason for its request.
	Reason string

	// Proved names the MFA methods that the client has passed recently.
	Proved []string

	// Approved reports whether this request has the approvals that a control requires; nil means that it has none. It is called for
	// each applicable control until it returns false, and only if all other conditions are met.
	Approved func(Control) bool
}

// A Verdict is the reason that a request was allowed or denied.
type Verdict uint8

// The verdicts, in the order in which Decide checks them. If several apply, it returns the first.
const (
	NoRule              Verdict = iota // no rule matches the path
	Denied                             // the rule is a deny
	CapabilityMissing                  // the rule lacks the capability, or sudo
	FactorRequired                     // MFA is required and was not passed
	ReasonRequired                     // a reason is required and there is none
	ReasonPattern                      // the reason is not of the required form
	WrapTTL                            // the wrap TTL is missing or outside the limits
	ParameterMissing                   // a required parameter is absent
	ParameterDenied                    // a parameter, or its value, is denied
	ParameterNotAllowed                // a parameter, or its value, is not among those allowed
	ApprovalRequired                   // only approvals are missing
	Granted
)

var verdictNames = [...]string{"no-rule", "denied", "capability-missing", "factor-required", "reason-required", "reason-pattern",
	"wrap-ttl", "parameter-missing", "parameter-denied", "parameter-not-allowed", "approval-required", "granted"}

// String returns the verdict as it appears in the audit log, such as "no-rule".
func (v Verdict) String() string {
	if int(v) < len(verdictNames) {
		return verdictNames[v]
	}
	return fmt.Sprintf("verdict(%d)", uint8(v))
}

// MarshalText is String, for JSON.
func (v Verdict) MarshalText() ([]byte, error) { return []byte(v.String()), nil }

// UnmarshalText reads what MarshalText wrote.
func (v *Verdict) UnmarshalText(text []byte) error {
	i := slices.Index(verdictNames[:], string(text))
	if i < 0 {
		return fmt.Errorf("reading verdict: unknown verdict %q", text)
	}
	*v = Verdict(i)
	return nil
}

// A Decision is the result for a Request. It contains none of the request's values, so it may be logged. It is for the audit log
// and administrators; a denied caller is not shown it.
type Decision struct {
	Allowed bool    `json:"allowed"`
	Why     Verdict `json:"why"`

	// Policy and Pattern name the rule that decided. If several policies share the pattern, Policy is the first that granted the
	// capability, or that denied it. Both are empty for NoRule; for root, Pattern is.
	Policy  string `json:"policy,omitempty"`
	Pattern string `json:"pattern,omitempty"`

	// NeedsSudo is set with CapabilityMissing if the missing capability is sudo.
	NeedsSudo bool `json:"needs_sudo,omitempty"`

	// Sudo reports that the rule grants sudo, whether or not the request needed it.
	Sudo bool `json:"sudo,omitempty"`

	// Parameter is the name, from the policy, of the deciding parameter. It is empty if the rejected parameter is not named in the
	// policy.
	Parameter string `json:"parameter,omitempty"`
}

// An ACL is a compiled set of policies. It is immutable and safe for concurrent use; deciding allocates nothing unless the rule
// that matches constrains parameters.
type ACL struct {
	root    bool
	exact   map[string]*mergedRule
	wild    *trieNode
	rules   []*mergedRule // by precedence, the first decides
	factors []string      // the methods that any rule names
	denials []string      // the patterns of the rules with deny
	depth   int           // the most slashes in a pattern

	roles      *ACL // the rules of built-in roles, which the fields above omit; nil: none
	overriding bool // see Policy.Overriding
	limit      *ACL // must allow a request too; nil: none. See Within.
}

// Compile builds an ACL from policies, skipping nil ones. If Root is among them, the rest are ignored. Their order only
// determines which of several policies with the same pattern a Decision names.
//
// Templates must already be filled by Expand. A rule that still has one is dropped, like a rule whose value is missing.
func Compile(policies ...*Policy) *ACL {
	var own, roles []*Policy
	for _, p := range policies {
		if p != nil && p.role {
			roles = append(roles, p)
		} else if p != nil {
			own = append(own, p)
		}
	}
	a := compile(own)
	a.roles, a.overriding = compileRoles(roles), slices.ContainsFunc(roles, func(p *Policy) bool { return p.overriding })
	return a
}

// compile merges the rules of policies, of which the most specific decides.
func compile(policies []*Policy) *ACL {
	a := &ACL{exact: map[string]*mergedRule{}}
	byPattern := map[string]*mergedRule{}
	for _, p := range policies {
		a.root = a.root || p.root
		for _, r := range p.rules {
			if r.templated {
				continue
			}
			key := r.pattern.key()
			m := byPattern[key]
			if m == nil {
				m = &mergedRule{}
				byPattern[key] = m
				a.rules = append(a.rules, m)
			}
			m.add(source{p.name, r})
			a.factors = append(a.factors, r.factors...)
		}
	}
	slices.Sort(a.factors)
	a.factors = slices.Compact(a.factors)
	a.index()
	return a
}

// Factors returns the MFA methods that any rule requires.
func (a *ACL) Factors() []string { return a.factors }

func byPrecedence(m, n *mergedRule) int { return n.pattern.precedence(m.pattern) }

// index orders the rules and makes them quick to find.
func (a *ACL) index() {
	slices.SortFunc(a.rules, byPrecedence)
	var wild []*mergedRule
	for rank, m := range a.rules {
		m.rank = rank
		if m.capabilities&CapabilityDeny != 0 {
			a.denials = append(a.denials, m.pattern.text)
		}
		a.depth = max(a.depth, strings.Count(m.pattern.text, "/"))
		if m.pattern.exact() {
			a.exact[m.pattern.text] = m
		} else {
			wild = append(wild, m)
		}
	}
	a.wild = newTrie(wild)
}

// find returns the deciding rule for a path, or nil. A directory matches with and without its slash; an exact match of either
// form beats any wildcard.
func (a *ACL) find(path string, directory bool) *mergedRule {
	path = composed(path)
	if m := a.exact[path]; m != nil {
		return m
	}
	var found *mergedRule
	if name, ok := strings.CutSuffix(path, "/"); ok && directory {
		if m := a.exact[name]; m != nil {
			return m
		}
		found = a.wild.find(name, nil)
	}
	return a.wild.find(path, found)
}

// Decide allows or denies a request.
func (a *ACL) Decide(req Request) Decision {
	if a.root {
		return Decision{Allowed: true, Why: Granted, Policy: "root", Sudo: true}
	}
	d := a.decideUnlimited(&req)
	if a.limit != nil {
		d, _ = stricter(d, a.limit.decideUnlimited(&req))
	}
	return d
}

// Capabilities lists what the policies grant on a path, sorted, as Vault's
// sys/capabilities does: {"root"} for root and {"deny"} for nothing. A path that
// ends in a slash is looked up as for a listing. The caller owns the slice.
func (a *ACL) Capabilities(path string) []string {
	if a.root {
		return []string{"root"}
	}
	c := a.capabilitiesAt(strings.TrimLeft(path, "/"), true)
	if !c.grants() {
		return []string{"deny"}
	}
	names := c.names()
	slices.Sort(names)
	return names
}

// Each calls visit for each rule, with the capabilities that it grants. If exact is false, the path is a prefix in which +
// matches one segment. Each returns true for root, which has no rules.
func (a *ACL) Each(visit func(path string, exact bool, capabilities []string)) (root bool) {
	if a.root {
		return true
	}
	rules := a.rules
	if a.roles != nil {
		rules = slices.Concat(rules, a.roles.rules)
	}
	combined := a.roles != nil || a.limit != nil
	if combined {
		rules = slices.SortedFunc(slices.Values(slices.Concat(rules, a.limitingRules(rules))), byPrecedence)
		rules = slices.CompactFunc(rules, func(m, n *mergedRule) bool { return byPrecedence(m, n) == 0 })
	}
	for _, m := range rules {
		names := m.capabilities.names()
		if combined {
			names = a.capabilitiesAt(m.pattern.text, false).names() // as a path, a pattern matches itself
		}
		slices.Sort(names)
		visit(strings.TrimSuffix(m.pattern.text, "*"), m.pattern.exact(), names)
	}
	return false
}

// MayAny reports whether any rule grants something at or below a mount's path, with or without its trailing slash. Vault uses the
// same test to decide whether a caller may see a mount: a granting rule counts even if another rule always overrides it.
func (a *ACL) MayAny(mount string) bool {
	if a.limit != nil && !a.limit.MayAny(mount) {
		return false
	}
	if a.root || a.roles != nil && a.roles.MayAny(mount) {
		return true
	}
	mount = composed(strings.Trim(mount, "/"))
	if mount != "" {
		mount += "/"
	}
	// Try names that no rule mentions, at every depth that the rules distinguish. A parsed pattern never has a control character.
	unheard := mount
	for range a.depth + 2 {
		if m := a.find(unheard, true); m != nil && m.capabilities.grants() {
			return true
		}
		unheard += "\x01"
		if m := a.find(unheard, false); m != nil && m.capabilities.grants() {
			return true
		}
		unheard += "/"
	}
	return slices.ContainsFunc(a.rules, func(m *mergedRule) bool {
		return m.capabilities.grants() && m.pattern.reachesInto(mount)
	})
}
