package approvals

import (
	"cmp"
	"math/bits"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/approval"
	"github.com/conclave-secrets/conclave/policy"
)

// rulesOfPolicy returns the current rules of a policy. Approvers are shown them even if they may not read the policy, because they
// must know what they grant.
func rulesOfPolicy(c *core.Call, name string) (rules []approval.Rule, err error) {
	p, err := c.Rights.Policy(name)
	if err != nil || p == nil {
		return nil, err
	}
	for _, g := range p.Grants() {
		rules = append(rules, approval.Rule{Path: g.Pattern, Capabilities: strings.Split(g.Capabilities.String(), ",")})
	}
	return rules, nil
}

// offersThatAllowReading returns the policies that the caller may request temporarily and that allow reading a path. The least
// privileged come first.
func offersThatAllowReading(c *core.Call, path string) ([]*approvals.Offer, error) {
	if _, err := engine.ParseDirectory(path, 0); err != nil {
		return nil, engine.Invalid("path is not an API path, such as secret/data/shop/db")
	}
	all, err := approvals.Offers.All(c.Tokens.Tx)
	if err != nil {
		return nil, err
	}
	breadth := map[*approvals.Offer]int{}
	for _, o := range all {
		if !o.OpenTo(c.Tokens.Who.Token.ActsAs()) {
			continue
		}
		p, err := c.Rights.Policy(o.Policy)
		if err != nil {
			return nil, err
		}
		if p != nil && slices.Contains(policy.Compile(p).Capabilities(path), "read") {
			breadth[o] = privilegeScore(p)
		}
	}
	all = slices.DeleteFunc(all, func(o *approvals.Offer) bool { return breadth[o] == 0 })
	slices.SortFunc(all, func(a, b *approvals.Offer) int {
		return cmp.Or(breadth[a]-breadth[b], strings.Compare(a.Policy, b.Policy))
	})
	return all, nil
}

// privilegeScore estimates how much a policy allows, so that policies can be sorted. Each capability adds to the score, and adds more
// if its path has a wildcard near the root.
func privilegeScore(p *policy.Policy) (breadth int) {
	for _, g := range p.Grants() {
		weight := 1
		if g.Front != g.Pattern {
			weight = 1 << (2 * max(1, 8-strings.Count(g.Front, "/")))
		}
		breadth += weight * bits.OnesCount16(uint16(g.Capabilities))
	}
	return breadth
}
