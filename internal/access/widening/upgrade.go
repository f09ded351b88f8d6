package widening

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/compat/releases"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/internal/runtime/version"
	"github.com/conclave-secrets/conclave/policy"
)

// A Mount is one of a cluster, with the backend that this release has for it.
type Mount struct {
	engine.Mount
	Backend engine.Backend
}

// An Upgrade says how policies decide differently in this release than in a cluster's.
type Upgrade struct {
	level     uint64
	routes    []Route
	shortcuts []shortcut
}

type shortcut struct {
	*manifest.Shortcut
	mount string
	route engine.Route
}

// versionOf returns the oldest version that a cluster with a feature level can have, or "" if it cannot be examined. That needs
// a cluster with entities and groups.
func versionOf(level uint64) string {
	if level < levels.People || level > levels.Current {
		return ""
	}
	if r, found := releases.FirstWithLevel(level); found {
		return r.Version
	}
	return version.Source
}

// The first levels at which roles only add and shortcuts are checked, and at which parameter rules compare values.
const shortcutsLevel, parametersLevel = 9, 10

// NewUpgrade prepares for a cluster with a feature level.
func NewUpgrade(level uint64, mounts []Mount) (*Upgrade, error) {
	if versionOf(level) == "" {
		return nil, fmt.Errorf("this release cannot examine a cluster with the feature level %d", level)
	}
	u := &Upgrade{level: level}
	var plain []engine.Mount
	for _, m := range mounts {
		plain = append(plain, m.Mount)
		if m.Backend == nil {
			continue
		}
		routes, err := m.Backend.Routes(m.Options)
		if err != nil {
			return nil, err
		}
		declared := manifest.Of(m.Backend, m.Options, routes)
		for _, r := range routes {
			for _, s := range declared.ShortcutsOf(&r) {
				if s.Scope != manifest.Filtered && s.Scope != manifest.GrantedToRoles {
					u.shortcuts = append(u.shortcuts, shortcut{s, m.Path, r})
				}
			}
		}
	}
	u.routes = In(plain)
	return u, nil
}

// Changes describes what changes for whoever has some policies, given as texts by name.
func (u *Upgrade) Changes(texts map[string]string) (changes []string, _ error) {
	var all []*policy.Policy
	var restricting []policy.Block
	for name, text := range texts {
		p, errText := policy.Parse(name, text)
		blocks, err := policy.Blocks(text)
		if err := cmp.Or(errText, err); err != nil {
			return nil, fmt.Errorf("reading the policy %s: %w", name, err)
		}
		all = append(all, p.Overriding())
		for _, r := range Gains(p, versionOf(u.level), u.routes) {
			changes = append(changes, fmt.Sprintf("gains %s (%s) through the policy %s", r.Path, r.Needs, name))
		}
		for _, b := range blocks {
			if len(b.Restrictions) > 0 {
				restricting = append(restricting, b)
			}
			if u.level < parametersLevel && slices.ContainsFunc(b.Restrictions, isParameterRule) {
				changes = append(changes, fmt.Sprintf("may gain or lose %s: the parameter rules of the policy %s will compare values, also over gRPC", b.Pattern, name))
			}
		}
	}
	if u.level < shortcutsLevel {
		acl := policy.Compile(all...)
		changes = append(changes, roleChanges(acl)...)
		for _, s := range u.shortcuts {
			for _, b := range restricting {
				if slices.ContainsFunc(s.Operations, func(o manifest.Operation) bool { return s.isLost(acl, o, b.Pattern) }) {
					changes = append(changes, fmt.Sprintf("may lose %s, to which the rule for %s will apply", s.mount+s.route.Path, b.Pattern))
				}
			}
		}
	}
	return sliceops.SortedSet(changes), nil
}

func isParameterRule(keyword string) bool { return strings.HasSuffix(keyword, "_parameters") }

func roleChanges(acl *policy.ACL) (changes []string) {
	for _, o := range acl.RoleOverlaps() {
		switch {
		case o.Effect == policy.RuleHolds:
			changes = append(changes, fmt.Sprintf("may lose what %s grants on %s, which the policy %s restricts", o.Role, o.Pattern, o.Policy))
		case o.Effect == policy.RuleExtended && o.Policy != "default":
			changes = append(changes, fmt.Sprintf("gains what %s grants on %s, which the policy %s omits", o.Role, o.Pattern, o.Policy))
		}
	}
	return changes
}

var variable = regexp.MustCompile(`\{[^}]*\}`)

// isLost reports whether the ACL grants the shortcut for some name, while a rule restricts its operation for that name.
func (s shortcut) isLost(acl *policy.ACL, o manifest.Operation, rule string) bool {
	other, absolute := strings.CutPrefix(o.Path, "/")
	if !absolute {
		other = s.mount + other
	}
	front, _, hasName := strings.Cut(other, "{")
	if hasName {
		other = front + "*"
	}
	decide := func(verb engine.Verb, path string) policy.Decision {
		capability, _ := policy.ParseCapability(strings.Replace(verb.String(), "write", "update", 1))
		return acl.Decide(policy.Request{Path: path, Capability: capability})
	}
	return slices.ContainsFunc(policy.Examples(other, rule), func(example string) bool {
		name := cmp.Or(strings.TrimPrefix(example, front), "name")
		own := decide(s.route.Verb, s.mount+variable.ReplaceAllLiteralString(s.route.Path, name))
		exempt := (s.Scope == manifest.Alias || s.Scope == manifest.UnlessNamed) && strings.Contains(own.Pattern, "/"+s.Name(&s.route))
		return own.Allowed && !exempt && !decide(o.Verb, example).Allowed
	})
}
