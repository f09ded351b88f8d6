package controls

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/ruling"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/format/wildcard"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/policy"
)

// Rules are copied and not rewritten, so a later mount at the old path has its restrictions along with its grants. Plain grants are
// not copied: a move has never extended them, and may be meant to end access. The exception is a grant that withholds something from a
// broader one, such as list on kv/prod/* beside read on kv/*.

// A blockOutcome is what happens to a block.
type blockOutcome int

const (
	unaffected   blockOutcome = iota
	leftBehind                // it no longer applies to the same secrets
	copied                    // to the new paths
	copiedAsDeny              // its parameter constraints would have no effect there
)

// A placedBlock is a block that matches something at the old or the new paths.
type placedBlock struct {
	policy.Block
	policy   string
	patterns []string
	outcome  blockOutcome
}

func constrainsParameters(b policy.Block) bool {
	return slices.ContainsFunc(b.Restrictions, func(key string) bool { return strings.HasSuffix(key, "_parameters") })
}

// place decides the outcome of each block. nested means that after the change, the fields of a write are no longer top-level
// parameters.
func (r relocation) place(policies []storedPolicy, nested bool) (all []*placedBlock) {
	var broad []*placedBlock // those that apply at the new paths
	for _, p := range policies {
		for _, block := range p.blocks {
			_, before := below(block.Pattern, r.from)
			after := r.reaches(block.Pattern)
			if !before && !after {
				continue
			}
			b := &placedBlock{Block: block, policy: p.name, patterns: r.patterns(block.Pattern)}
			b.outcome = r.outcomeOf(b, nested)
			all = append(all, b)
			if after || b.outcome == copied {
				broad = append(broad, b)
			}
		}
	}
	for i := 0; i < len(broad); i++ {
		// Nearly every cluster has an administrator's policy for *, which every other rule narrows.
		everywhere := broad[i].Pattern == "*"
		for _, b := range all {
			if b.outcome == leftBehind && !restricts(b.Block) && r.keepsPrecedence(b.Pattern) &&
				(!everywhere || b.policy == broad[i].policy) && b.Narrows(broad[i].Block) {
				b.outcome, broad = copied, append(broad, b)
			}
		}
	}
	return all
}

func (r relocation) outcomeOf(b *placedBlock, nested bool) blockOutcome {
	void := nested && constrainsParameters(b.Block)
	switch {
	case len(b.patterns) == 0 && !void:
		return unaffected
	case !restricts(b.Block) && slices.ContainsFunc(r.to, func(to string) bool { return len(to) > len(r.from) && names(b.Pattern, to) }):
		return unaffected // it was written for the new paths
	case len(b.patterns) == 0, !restricts(b.Block), r.templated(b.Pattern):
		return leftBehind
	case denies(b.Block):
		return copied
	case !r.keepsPrecedence(b.Pattern): // a copy might override a deny
		return leftBehind
	case void:
		return copiedAsDeny
	}
	return copied
}

// relocatePolicies copies the restrictions of policies to the new paths, which target describes.
func (k *Check) relocatePolicies(relocations []relocation, nested bool, target string) error {
	names, errNames := k.written() // the roles of a project follow with it
	policies, err := k.named(names)
	if err := cmp.Or(errNames, err); err != nil {
		return err
	}
	byPolicy := map[string][]*placedBlock{}
	for _, r := range relocations {
		for _, b := range r.place(policies, nested) {
			byPolicy[b.policy] = append(byPolicy[b.policy], b)
		}
	}
	for _, p := range policies {
		if err := k.relocatePolicy(p, byPolicy[p.name], target); err != nil {
			return err
		}
	}
	return nil
}

func (k *Check) relocatePolicy(p storedPolicy, blocks []*placedBlock, target string) error {
	var copies []policy.Block
	byFate := map[blockOutcome][]policy.Block{}
	for _, b := range blocks {
		byFate[b.outcome] = append(byFate[b.outcome], b.Block)
		if b.outcome == copied || b.outcome == copiedAsDeny {
			for _, pattern := range b.patterns {
				copies = append(copies, b.CopyTo(pattern, b.outcome == copiedAsDeny))
			}
		}
	}
	if lost := where(byFate[leftBehind], restricts); len(lost) > 0 {
		k.Name("policy", p.name, "not carried along, so add rules for %s yourself: %s", target, describe(lost))
	}
	if grants := slices.DeleteFunc(byFate[leftBehind], restricts); len(grants) > 0 {
		k.Name("policy", p.name, "these grants do not extend to %s: %s", target, describe(grants))
	}
	if len(copies) == 0 {
		return nil
	}
	text, err := policy.Append(p.text, copies)
	if err != nil {
		return NotCarried("policy", p.name, err)
	} else if text == p.text {
		return nil
	}
	extended := describe(slices.Concat(byFate[copied], byFate[copiedAsDeny]))
	k.found = append(k.found, manifest.Reference{
		Kind:     "policy",
		Path:     p.name,
		Detail:   fmt.Sprintf("extended to %s for %s; update your own copy of the policy, too", target, extended),
		Carried:  true,
		Write:    func() error { return k.Call.Rights.ExtendPolicy(p.name, text) },
		Policies: map[string]string{p.name: text},
	})
	if len(byFate[copiedAsDeny]) > 0 {
		k.Name("policy", p.name, "denies the new paths of %s, because parameter constraints do not apply to kv 2 fields", describe(byFate[copiedAsDeny]))
	}
	return nil
}

// MoveSecrets finds the restrictions that secrets would lose with their new names. moved has those by the old ones.
func MoveSecrets(m *mounts.Mount, moved map[string]string) Change {
	return func(k *Check) error {
		check := func(kind, name, prefix string, patterns []string) {
			for from, to := range moved {
				matches := func(secret string) int {
					return len(where(patterns, func(pattern string) bool { return wildcard.MatchPath(pattern, prefix+secret) }))
				}
				if matches(from) > matches(to) {
					k.Name(kind, name, "does not apply to the new names")
				}
			}
		}
		names, errNames := k.written()
		policies, errPolicies := k.named(names)
		rules, err := ruling.Load(k.Call.Tokens.Tx)
		if err := cmp.Or(errNames, errPolicies, err); err != nil {
			return err
		}
		for _, p := range policies {
			var patterns []string
			for _, b := range where(p.blocks, restricts) {
				patterns = append(patterns, b.Pattern)
			}
			check("policy", p.name, m.Path+kvapi.Data, patterns)
		}
		for _, r := range rules.Rules {
			var patterns []string
			for _, p := range r.Paths {
				patterns = append(patterns, string(p))
			}
			check("rule", r.Name, m.Path, patterns)
		}
		return nil
	}
}
