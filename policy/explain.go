package policy

import (
	"fmt"
	"slices"
	"strings"
)

// An Explanation shows how a Decision was reached. It encodes to JSON. It contains no value of the request, but it reveals the
// policies, so it is only for callers who may read them.
type Explanation struct {
	Path       string          `json:"path"`
	Capability string          `json:"capability"`
	Sudo       bool            `json:"sudo_required"`
	Decision   Decision        `json:"decision"`
	Sentence   string          `json:"explanation"`
	Rules      []ExplainedRule `json:"rules"` // all matching rules, the deciding one first
}

// An ExplainedRule is a pattern that matched.
type ExplainedRule struct {
	Pattern      string       `json:"pattern"`
	Matched      string       `json:"matched"` // the path as it matched: of a directory perhaps without its slash
	Decided      bool         `json:"decided"`
	Capabilities []string     `json:"capabilities"` // of all its sources together; {"deny"} if one denies
	Sources      []RuleSource `json:"sources"`
}

// A RuleSource is the policy and position where a pattern is written.
type RuleSource struct {
	Policy       string   `json:"policy"`
	Line         int      `json:"line"`
	Capabilities []string `json:"capabilities"`
}

// Explain decides a request and returns the reasons. It takes time linear in the number of rules, so the request path does not
// use it.
func (a *ACL) Explain(req Request) Explanation {
	if a.limit != nil {
		if _, limited := stricter(a.decideUnlimited(&req), a.limit.decideUnlimited(&req)); limited {
			e := a.limit.Explain(req)
			e.Decision = a.Decide(req)
			return e
		}
	}
	e := Explanation{Path: req.Path, Capability: req.Capability.String(), Sudo: req.Sudo, Decision: a.Decide(req), Rules: []ExplainedRule{}}
	e.Sentence = e.sentence()
	if a.root {
		return e
	}
	path, directory := strings.TrimLeft(req.Path, "/"), req.Capability.lists()
	decided := false
	visit := func(m *mergedRule, path string) {
		r := explainRule(m, path)
		if !decided && r.Pattern == e.Decision.Pattern && slices.ContainsFunc(r.Sources, func(s RuleSource) bool { return s.Policy == e.Decision.Policy }) {
			r.Decided, decided = true, true
			e.Rules = slices.Insert(e.Rules, 0, r)
		} else {
			e.Rules = append(e.Rules, r)
		}
	}
	a.matching(path, directory, visit)
	if a.roles != nil {
		a.roles.matching(path, directory, visit)
		e.Sentence += a.match(path, directory).remark(&req, e.Decision)
	}
	return e
}

// remark says what a role has to do with a decision, as a continuation of its sentence.
func (m match) remark(req *Request, d Decision) string {
	if m.role == nil {
		return ""
	}
	switch role := m.role.grant(req); {
	case role.Allowed && !d.Allowed:
		return fmt.Sprintf("; the policy %q grants it, but a built-in role lifts no deny or condition", role.Policy)
	case m.replaced != nil:
		return fmt.Sprintf("; the role overrides the rule for %q in policy %q, because that is for the whole mount", m.replaced.pattern.text,
			m.replaced.sources[0].policy)
	}
	return ""
}

// matching visits the rules that match a path, in the order of find.
func (a *ACL) matching(path string, directory bool, visit func(m *mergedRule, path string)) {
	name, ok := strings.CutSuffix(path, "/")
	if !ok || !directory {
		name = path
	}
	var spellings []string // each rule is visited by the first one that it matches
	for _, spelling := range []string{composed(path), composed(name)} {
		if !slices.Contains(spellings, spelling) {
			spellings = append(spellings, spelling)
			for _, m := range a.rules {
				if m.pattern.exact() && m.pattern.text == spelling {
					visit(m, spelling)
				}
			}
		}
	}
	for _, m := range a.rules {
		if i := slices.IndexFunc(spellings, m.pattern.matches); i >= 0 && !m.pattern.exact() {
			visit(m, spellings[i])
		}
	}
}

func explainRule(m *mergedRule, path string) ExplainedRule {
	written := constraintsOf(slices.DeleteFunc(slices.Clone(m.sources), func(s source) bool { // a role's rule also has those that cover it
		return s.rule.pattern.text != m.pattern.text
	})...)
	r := ExplainedRule{Pattern: m.pattern.text, Matched: path, Capabilities: written.capabilities.names()}
	for _, s := range written.sources {
		r.Sources = append(r.Sources, RuleSource{s.policy, s.rule.at.line, s.rule.capabilities.names()})
	}
	return r
}

// sentence describes the decision in one sentence.
func (e *Explanation) sentence() string {
	d := e.Decision
	rule := fmt.Sprintf("the rule for %q in policy %q", d.Pattern, d.Policy)
	switch d.Why {
	case NoRule:
		return fmt.Sprintf("refused: no rule of any policy matches %q", e.Path)
	case Denied:
		return "refused: " + rule + " denies"
	case CapabilityMissing:
		missing := e.Capability
		if d.NeedsSudo {
			missing = "sudo"
		}
		return fmt.Sprintf("refused: %s decides, and it does not grant %s", rule, missing)
	case FactorRequired:
		return "refused: " + rule + " requires MFA"
	case ApprovalRequired:
		return "refused: " + rule + " requires approvals"
	case ReasonRequired:
		return "refused: " + rule + " requires a reason"
	case ReasonPattern:
		return "refused: " + rule + " requires a reason of another form"
	case WrapTTL:
		return "refused: " + rule + " requires a wrapped response with a TTL within its limits"
	case ParameterMissing:
		return fmt.Sprintf("refused: %s requires the parameter %q", rule, d.Parameter)
	case ParameterDenied:
		return fmt.Sprintf("refused: %s denies the parameter %q or its value", rule, d.Parameter)
	case ParameterNotAllowed:
		if d.Parameter == "" {
			return "refused: " + rule + " does not allow one of the parameters"
		}
		return fmt.Sprintf("refused: %s does not allow this value of the parameter %q", rule, d.Parameter)
	}
	if d.Pattern == "" {
		return "granted: the policy root grants everything"
	}
	return "granted: " + rule + " grants " + e.Capability
}
