package policy

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A Control is one factor of a control_group: the number of members of certain groups who must approve a request.
type Control struct {
	Name       string   `json:"name"`
	GroupNames []string `json:"group_names,omitempty"`
	GroupIDs   []string `json:"group_ids,omitempty"`
	Approvals  int      `json:"approvals"` // at least 1
	// TTL is how long a request may wait for approvals; 0 if the policy sets none.
	TTL time.Duration `json:"-"`
}

// Same reports whether two controls require the same approvers.
func (c Control) Same(d Control) bool {
	return c.Approvals == d.Approvals && slices.Equal(c.GroupNames, d.GroupNames) && slices.Equal(c.GroupIDs, d.GroupIDs)
}

// Limits of a control_group.
const (
	MaxApprovals = 16 // that one factor demands
	MaxGroups    = 32 // that one factor names
	maxControls  = 8
	maxGroupName = 512 // bytes, also of the name of a factor
)

// A control is a Control in a rule.
type control struct {
	Control
	capabilities Capability // the capabilities that it applies to; 0 means all
	policy       string
}

// checkControls requires every applicable control to be met.
func (m *mergedRule) checkControls(req *Request) violation {
	asked := req.Capability
	if req.Sudo {
		asked |= CapabilitySudo
	}
	for i := range m.controls {
		c := &m.controls[i]
		if (c.capabilities == 0 || c.capabilities&asked != 0) && (req.Approved == nil || !req.Approved(c.Control)) {
			return violation{why: ApprovalRequired, policy: c.policy}
		}
	}
	return noViolation
}

// Awaits reports whether a request lacks approvals, regardless of other failures. Decide returns only the first failure, so a
// caller that ignores a verdict such as ReasonRequired must call Awaits too.
func (a *ACL) Awaits(req Request) bool {
	if a.root {
		return false
	}
	if a.limit != nil && a.limit.Awaits(req) {
		return true
	}
	m := a.match(strings.TrimLeft(req.Path, "/"), req.Capability.lists()).own
	return m != nil && m.checkControls(&req).why != Granted
}

// Controls reports whether any rule requires approvals, MFA or a reason.
func (a *ACL) Controls() bool {
	if a.limit != nil && a.limit.Controls() {
		return true
	}
	return slices.ContainsFunc(a.rules, func(m *mergedRule) bool { return m.controlled() })
}

func (m *constraints) controlled() bool { return len(m.controls)+len(m.factors) > 0 || m.needsReason }

// ShedBy reports whether a subset of a's policies would allow a request without the approvals, MFA or reason that a requires. That is
// so if the subset lacks such a requirement, and has a rule that would allow the same in its place.
func (a *ACL) ShedBy(part *ACL) bool {
	if a.limit != nil && a.limit.ShedBy(part) {
		return true
	}
	kept := map[string]*mergedRule{}
	for _, m := range part.rules {
		kept[m.pattern.key()] = m
	}
	for rank, m := range a.rules {
		if !m.controlled() {
			continue
		}
		if part.roles != nil && slices.ContainsFunc(part.roles.rules, func(role *mergedRule) bool { return a.shedByRole(m, kept[m.pattern.key()], role) }) {
			return true
		}
		for _, lower := range a.rules[rank:] {
			heir := kept[lower.pattern.key()]
			if heir == nil || !mayOverlap(m.pattern.text, heir.pattern.text) {
				continue
			}
			if heir.capabilities&CapabilityDeny == 0 && heir.requiresLess(m.constraints) {
				return true
			}
			if lower == m { // the rule is in the subset too
				break
			}
		}
	}
	return false
}

// shedByRole reports whether a role would grant something without the requirements of m, if only heir, which may be nil, had m's
// pattern.
func (a *ACL) shedByRole(m, heir, role *mergedRule) bool {
	if !mayOverlap(m.pattern.text, role.pattern.text) || a.overriding && role.overrides(m) {
		return false
	}
	before, after := *m.constraints, constraints{}
	if heir != nil {
		after = *heir.constraints
	}
	before.capabilities |= role.capabilities
	after.capabilities |= role.capabilities
	return after.capabilities.grants() && after.requiresLess(&before)
}

// requiresLess reports whether m grants one of other's capabilities without a requirement that other has for it.
func (m *constraints) requiresLess(other *constraints) bool {
	for _, c := range other.controls {
		same := func(d control) bool { return c.Same(d.Control) && c.capabilities == d.capabilities }
		if m.capabilities&cmp.Or(c.capabilities, other.capabilities) != 0 && !slices.ContainsFunc(m.controls, same) {
			return true
		}
	}
	lacksFactor := func(f requiredParameter) bool {
		return !slices.ContainsFunc(m.factors, func(g requiredParameter) bool { return f.name == g.name })
	}
	lacksPattern := func(p reasonPattern) bool {
		return !slices.ContainsFunc(m.reasons, func(q reasonPattern) bool { return p.expression.String() == q.expression.String() })
	}
	return m.capabilities&other.capabilities != 0 &&
		(other.needsReason && !m.needsReason || slices.ContainsFunc(other.factors, lacksFactor) || slices.ContainsFunc(other.reasons, lacksPattern))
}

// mayOverlap is false only for two patterns that match no path in common. A directory is listed with and without its slash.
func mayOverlap(a, b string) bool {
	a, aOpen := strings.CutSuffix(a, "*")
	b, bOpen := strings.CutSuffix(b, "*")
	as, bs := strings.Split(a, "/"), strings.Split(b, "/")
	for i := range min(len(as), len(bs)) {
		x, y := as[i], bs[i]
		xOpen, yOpen := aOpen && i == len(as)-1, bOpen && i == len(bs)-1
		switch {
		case xOpen && strings.HasPrefix(y, x), yOpen && strings.HasPrefix(x, y), (xOpen || yOpen) && (x == "+" || y == "+"):
			return true
		case x != y && x != "+" && y != "+":
			return false
		}
	}
	rest := slices.Concat(as[min(len(as), len(bs)):], bs[min(len(as), len(bs)):])
	return len(rest) == 0 || len(rest) == 1 && rest[0] == ""
}

// eachKey reads a block that has only the known keys, each once; factor may repeat. JSON may write a block as a list of one.
func eachKey(what string, n *node, known []string, read func(*item) error) error {
	blocks := flatten(n)
	if len(blocks) != 1 || blocks[0].kind != nodeObject {
		return n.at.errorf("%s must be one block in braces", what)
	}
	seen := map[string]bool{}
	for _, it := range blocks[0].body.items {
		switch {
		case !slices.Contains(known, it.key):
			return it.at.errorf("unknown key %q in %s%s", it.key, what, suggest(it.key, known))
		case it.key == "factor":
		case len(it.labels) > 0:
			return it.labels[0].at.errorf("unexpected %q after %s", it.labels[0].text, it.key)
		case seen[it.key]:
			return it.at.errorf("%s appears twice", it.key)
		}
		seen[it.key], it.bare = true, true
		if err := read(it); err != nil {
			return err
		}
	}
	return nil
}

// controlGroup reads `control_group = { ttl = … factor "name" { … } }`.
func (f *fieldReader) controlGroup(group *item) error {
	var waits time.Duration
	err := eachKey("control_group", group.value, controlGroupKeys, func(it *item) (err error) {
		switch it.key {
		case "ttl":
			waits, err = ttl(it)
			return err
		case "factor":
			return f.controlFactors(it)
		}
		own, err := boolean(it) // OpenBao's
		if own {
			return it.value.at.errorf("self_auth_allowed must be false: requesters cannot approve their own requests")
		}
		return err
	})
	if err == nil && len(f.rule.controls) == 0 {
		return group.at.errorf("control_group needs a factor, as in factor \"name\" { identity { group_names = [\"ops\"] approvals = 1 } }")
	}
	for i := range f.rule.controls {
		f.rule.controls[i].TTL = waits
	}
	return err
}

// controlFactors reads `factor "name" {…}`, or an object of factors by their names.
func (f *fieldReader) controlFactors(it *item) error {
	if len(it.labels) == 1 {
		return f.controlFactor(it.labels[0], it.value)
	}
	for _, object := range flatten(it.value) {
		if object.kind != nodeObject || len(it.labels) > 1 {
			return it.at.errorf("a factor needs one name in quotes: factor \"name\" { … }")
		}
		for _, entry := range object.body.items {
			if len(entry.labels) > 0 || entry.key == "identity" || entry.key == "controlled_capabilities" {
				return it.at.errorf("a factor needs one name in quotes: factor \"name\" { … }")
			}
			if err := f.controlFactor(label{entry.key, entry.at}, entry.value); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f *fieldReader) controlFactor(name label, block *node) error {
	c := control{Name: name.text}
	err := eachKey("a factor", block, factorKeys, func(it *item) (err error) {
		if it.key == "identity" {
			return c.identity(it)
		}
		c.capabilities, err = capabilities(it)
		return err
	})
	switch {
	case err != nil:
		return err
	case len(c.Name) > maxGroupName:
		return name.at.errorf("the name of a factor has more than %d bytes", maxGroupName)
	case len(f.rule.controls) == maxControls:
		return name.at.errorf("control_group has more than %d factors", maxControls)
	case slices.ContainsFunc(f.rule.controls, func(other control) bool { return other.Name == c.Name }):
		return name.at.errorf("factor %q appears twice", c.Name)
	case c.Approvals == 0 || len(c.GroupNames)+len(c.GroupIDs) == 0:
		return name.at.errorf("factor %q needs an identity with approvals, and with group_names or group_ids", c.Name)
	case len(c.GroupNames)+len(c.GroupIDs) > MaxGroups:
		return name.at.errorf("factor %q names more than %d groups", c.Name, MaxGroups)
	}
	f.rule.controls = append(f.rule.controls, c)
	return nil
}

func (c *control) identity(block *item) error {
	return eachKey("identity", block.value, identityKeys, func(it *item) (err error) {
		switch it.key {
		case "group_names":
			c.GroupNames, err = groups(it)
		case "group_ids":
			c.GroupIDs, err = groups(it)
		default:
			if c.Approvals, err = strconv.Atoi(it.value.text); err != nil || c.Approvals < 1 || c.Approvals > MaxApprovals {
				return it.value.at.errorf("approvals must be a number from 1 to %d", MaxApprovals)
			}
		}
		return err
	})
}

func groups(it *item) (all []string, err error) {
	names, err := texts(it)
	for _, name := range names {
		if name.text == "" || len(name.text) > maxGroupName {
			return nil, name.at.errorf("a group in %s must have 1 to %d bytes", it.key, maxGroupName)
		}
		all = append(all, name.text)
	}
	return all, err
}
