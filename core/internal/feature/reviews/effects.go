package reviews

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/policy"
)

// An effect is what holding a policy, or being in a group, does.
type effect struct {
	grants    bool
	restricts []string
}

// onlyRestricts reports whether it is no grant: removing it could only widen access.
func (e effect) onlyRestricts() bool { return !e.grants && len(e.restricts) > 0 }

// effectOf counts a policy that does not exist as a grant, because it may be written at any time.
func (l *lister) effectOf(name string) effect {
	if e, known := l.effects[name]; known {
		return e
	}
	if _, is := projects.RoleOf(name); is { // a built-in role only adds capabilities
		return effect{grants: true}
	}
	defer unguarded.Read(l.c.Tokens.Tx, unguarded.TooMany)()
	text, _, err := l.c.Tokens.Rights.PolicyText(name)
	l.err = cmp.Or(l.err, err)
	blocks, err := policy.Blocks(text)
	e := effect{grants: err != nil || len(blocks) == 0} // one that does not parse stays in the review
	var kinds []string
	for _, b := range blocks {
		e.grants, kinds = e.grants || !slices.Contains(b.Restrictions, "deny"), append(kinds, b.Restrictions...)
	}
	if kinds = sliceops.SortedSet(kinds); len(kinds) > 0 {
		e.restricts = []string{strings.Join(kinds, " and ") + " in the policy " + name}
	}
	l.effects[name] = e
	return e
}

// membership returns the effect of being in a group, and the policies that give something there.
func (l *lister) membership(g *people.Group) (all effect, gives []string) {
	for _, above := range l.groups.WithParents([]*people.Group{g}) {
		for _, name := range above.Policies {
			e := l.effectOf(name)
			all.restricts = append(all.restricts, e.restricts...)
			if e.grants {
				all.grants, gives = true, append(gives, name)
			}
		}
		if slices.ContainsFunc(l.mfa.Enforcements, func(e *factors.Enforcement) bool { return slices.Contains(e.Groups, above.ID) }) {
			all.restricts = append(all.restricts, "MFA at login")
		}
	}
	all.restricts = sliceops.SortedSet(all.restricts)
	return all, sliceops.SortedSet(gives)
}
