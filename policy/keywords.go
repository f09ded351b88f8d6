package policy

import (
	"slices"

	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// The keys of the blocks in control_group.
var (
	controlGroupKeys = []string{"ttl", "factor", "self_auth_allowed"}
	factorKeys       = []string{"identity", "controlled_capabilities"}
	identityKeys     = []string{"group_names", "group_ids", "approvals"}
)

// Keywords returns the keys and capabilities that the policy uses. A node must know them all to parse it.
func (p *Policy) Keywords() []string { return slices.Clone(p.keywords) }

// use notes keywords.
func (r *reader) use(keywords ...string) {
	for _, word := range keywords {
		r.policy.keywords = sliceops.AppendNew(r.policy.keywords, word)
	}
}

// useNested notes the keys that eachKey has read below n. Other keys there are names that the author chose.
func (r *reader) useNested(n *node) {
	for _, block := range flatten(n) {
		if block.kind != nodeObject {
			continue
		}
		for _, it := range block.body.items {
			if it.bare {
				r.use(it.key)
			}
			r.useNested(it.value)
		}
	}
}
