package policy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A Grant is a rule of a policy that allows something.
type Grant struct {
	Pattern string // as it is written
	// Front is the ASCII prefix of every path that the rule matches. ASCII is not affected by Unicode normalization.
	Front        string
	Capabilities Capability
	Templated    bool
	Controlled   bool // it has a control_group, so requests need approvals
}

// Grants returns the rules of a policy, in its order. Those that deny are among them.
func (p *Policy) Grants() []Grant {
	all := make([]Grant, len(p.rules))
	for i, r := range p.rules {
		all[i] = Grant{r.pattern.text, r.front(), r.capabilities, r.templated, len(r.controls) > 0}
	}
	return all
}

func (r *rule) front() string {
	text := r.pattern.text
	end := strings.IndexFunc(text, func(c rune) bool { return c == '*' || c == '+' || c == '{' || c > '~' })
	switch {
	case end < 0:
		return text
	case text[end] > '~':
		return text[:max(end-1, 0)] // a mark may be composed with the letter before it
	}
	return text[:end]
}

// Narrow returns one least-privilege policy that replaces several, given by name. It allows what was used, under the same
// conditions, and nothing that they deny. used has the capabilities by exact path. It keeps all denials and templates, and the
// rules whose patterns keep accepts.
func Narrow(texts map[string]string, used map[string]Capability, keep func(pattern string) bool) (string, error) {
	n := narrowing{blocks: map[*rule]*node{}, kept: map[string]bool{}}
	var policies []*Policy
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		root, isJSON, err := parseTree(texts[name])
		if err != nil {
			return "", err
		}
		p, err := readPolicy(name, root, isJSON)
		if err != nil {
			return "", err
		}
		p.markRole(texts[name])
		for _, r := range p.rules {
			n.rules, n.blocks[r] = append(n.rules, r), blockAt(&node{kind: nodeObject, body: root}, r.at)
			n.kept[r.pattern.text] = n.kept[r.pattern.text] || r.templated || r.capabilities&CapabilityDeny != 0 || keep(r.pattern.text)
		}
		policies = append(policies, p)
	}
	acl := Compile(policies...)
	for _, o := range acl.RoleOverlaps() {
		if o.Restricts { // in one policy, the role's rule might take precedence
			return "", fmt.Errorf("a rule in the policy %s restricts the built-in role %s", o.Policy, o.Role)
		}
	}
	n.write(acl, used)
	out := &printer{}
	out.body(&n.out, 0)
	_, err := Parse("", out.out.String())
	return out.out.String(), err
}

type narrowing struct {
	rules  []*rule
	blocks map[*rule]*node
	kept   map[string]bool // by pattern
	out    body
}

func (n *narrowing) write(acl *ACL, used map[string]Capability) {
	deciding := map[string]*mergedRule{}
	for path, c := range used {
		m := acl.match(path, c.lists()).merged()
		templated := slices.ContainsFunc(n.rules, func(r *rule) bool { return r.templated && strings.HasPrefix(path, r.front()) })
		switch {
		case m == nil:
		case templated || strings.ContainsAny(path, "*+{"): // an exact rule would get around the template, or be a wildcard
			n.kept[m.pattern.text] = true
		default:
			deciding[path] = m
		}
	}
	written := map[string]bool{}
	for _, path := range slices.Sorted(maps.Keys(deciding)) {
		if m := deciding[path]; !n.kept[m.pattern.text] {
			n.exact(path, m, used[path])
			written[composed(path)] = true
		}
	}
	for _, r := range n.rules {
		switch text := r.pattern.text; {
		case n.kept[text]:
			n.add(text, n.blocks[r])
		case !written[text] && n.wouldBeOverridden(r):
			written[text] = true
			n.add(text, granting(CapabilityDeny))
		}
	}
}

// merged returns the matching rules as one, with the more specific pattern, or nil.
func (m match) merged() *mergedRule {
	if m.own == nil || m.role == nil {
		return cmp.Or(m.own, m.role)
	}
	both := slices.SortedStableFunc(slices.Values([]*mergedRule{m.own, m.role}), byPrecedence)
	return &mergedRule{constraints: constraintsOf(slices.Concat(both[0].sources, both[1].sources)...)}
}

// exact adds the rules for one path. One with conditions is copied whole.
func (n *narrowing) exact(path string, m *mergedRule, used Capability) {
	const writes = CapabilityCreate | CapabilityUpdate
	if used&writes != 0 {
		used |= writes
	}
	var plain Capability
	for _, s := range m.sources {
		block := n.blocks[s.rule]
		if slices.ContainsFunc(block.body.items, func(it *item) bool { return it.key != "capabilities" && it.key != "policy" && it.key != "comment" }) {
			n.add(path, block)
		} else {
			plain |= s.rule.capabilities & (used | CapabilitySudo)
		}
	}
	if plain != 0 {
		n.add(path, granting(plain))
	}
}

// wouldBeOverridden reports whether a kept rule could decide instead of r, and allow more.
func (n *narrowing) wouldBeOverridden(r *rule) bool {
	return slices.ContainsFunc(n.rules, func(k *rule) bool {
		return n.kept[k.pattern.text] && k.capabilities&CapabilityDeny == 0 && outranks(r, k) &&
			(strings.HasPrefix(r.front(), k.front()) || strings.HasPrefix(k.front(), r.front()))
	})
}

// outranks reports whether r takes precedence where k also matches. For a template, that is unknown until it is filled.
func outranks(r, k *rule) bool {
	if k.templated {
		return true
	}
	both := Compile(&Policy{rules: []*rule{r, k}})
	return both.rules[0].pattern.text == r.pattern.text
}

func (n *narrowing) add(pattern string, block *node) {
	n.out.items = append(n.out.items, &item{key: "path", labels: []label{{text: pattern}}, value: block})
}

func granting(c Capability) *node {
	list := &node{kind: nodeList}
	for _, name := range c.names() {
		list.list = append(list.list, &element{value: &node{kind: nodeString, text: name}})
	}
	return &node{kind: nodeObject, body: &body{items: []*item{{key: "capabilities", value: list}}}}
}

// blockAt finds the block whose pattern is at a position. In JSON a pattern may have a list of blocks, which are merged.
func blockAt(n *node, at position) (found *node) {
	for _, object := range flatten(n) {
		if object.kind != nodeObject {
			continue
		}
		for _, it := range object.body.items {
			switch {
			case len(it.labels) == 1 && it.labels[0].at == at:
				return it.value
			case len(it.labels) == 0 && it.at == at:
				joined := &node{kind: nodeObject, body: &body{}}
				for _, block := range flatten(it.value) {
					joined.body.items = append(joined.body.items, block.body.items...)
				}
				return joined
			case it.key == "path" && len(it.labels) == 0:
				found = cmp.Or(found, blockAt(it.value, at))
			}
		}
	}
	return found
}
