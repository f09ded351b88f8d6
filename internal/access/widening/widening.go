// Package widening finds the routes that a policy has gained through its wildcards, because later releases added them.
//
// Invariant: routes.txt has every route under the release that added it. TestRoutesAreReviewed in package sys checks that.
//
// Start at Gains.
package widening

import (
	_ "embed"
	"slices"
	"strings"
	"sync"

	"golang.org/x/mod/semver"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/policy"
)

//go:embed routes.txt
var listed string

// A Route is a line of routes.txt.
type Route struct {
	Release string // that added it
	Path    string // with its mount, and {variables}
	Needs   string // such as "create or update, sudo"
	Remark  string // "harmless", "grpc", "node" or ""
}

// Routes returns all routes, the oldest release first. Callers must not change the slice.
var Routes = sync.OnceValue(func() (all []Route) {
	release := ""
	for line := range strings.Lines(listed) {
		switch first, rest, _ := strings.Cut(strings.TrimSpace(line), " "); first {
		case "", "#":
		case "release":
			release = rest
		default:
			needs, remark, _ := strings.Cut(strings.TrimSpace(rest), "; ")
			all = append(all, Route{release, first, needs, remark})
		}
	}
	return all
})

// In returns the routes of the given mounts, under their paths, oldest release first.
func In(all []engine.Mount) (routes []Route) {
	byKind := map[string][]string{}
	for _, m := range all {
		byKind[listedAt(m)] = append(byKind[listedAt(m)], m.Path)
	}
	for _, r := range Routes() {
		method, isAuth := strings.CutPrefix(r.Path, "auth/")
		kind := strings.SplitAfter(method, "/")[0]
		if isAuth {
			kind = "auth/" + kind
		}
		for _, path := range byKind[kind] {
			moved := r
			moved.Path = path + strings.TrimPrefix(r.Path, kind)
			routes = append(routes, moved)
		}
	}
	return routes
}

// listedAt returns the path under which routes.txt has the routes of a mount.
func listedAt(m engine.Mount) string {
	switch {
	case strings.HasPrefix(m.Path, "auth/"):
		return "auth/" + m.Type + "/"
	case m.Path == "sys/":
		return m.Path
	case m.Type != "kv":
		return m.Type + "/"
	case m.Options["version"] == "2":
		return "secret/"
	}
	return "old/"
}

// Gains returns those of routes that a policy grants although its author may not have known them: their release is later than
// reviewedOn, and the rule that grants them also matches a route of an earlier release. So sys/* gains sys/insight, and
// sys/insight/* does not. An empty reviewedOn is the first release.
func Gains(p *policy.Policy, reviewedOn string, routes []Route) (gained []Route) {
	p = p.Expand(func(string) (string, bool) { return "name", true })
	acl := policy.Compile(p)
	for _, rule := range p.Grants() {
		if rule.Front == rule.Pattern || rule.Capabilities&policy.CapabilityDeny != 0 {
			continue
		}
		oldest := "" // the release of the first route that the rule matches
		for _, r := range routes {
			examples := r.examples(rule)
			if oldest == "" && examples != nil {
				oldest = r.Release
			}
			unseen := reviewedOn == "" || semver.Compare("v"+r.Release, "v"+reviewedOn) > 0 // a commit ranks below every version
			if r.Release != oldest && unseen && r.grantedBy(acl, rule.Pattern, examples) && !slices.Contains(gained, r) {
				gained = append(gained, r)
			}
		}
	}
	return gained
}

// Granted returns those of routes that a policy grants, apart from the harmless ones.
func Granted(p *policy.Policy, routes []Route) (granted []Route) {
	acl, rules := policy.Compile(p), p.Grants()
	for _, r := range routes {
		if slices.ContainsFunc(rules, func(rule policy.Grant) bool { return r.grantedBy(acl, rule.Pattern, r.examples(rule)) }) {
			granted = append(granted, r)
		}
	}
	return granted
}

// examples returns paths of the route that a rule matches.
func (r Route) examples(rule policy.Grant) []string {
	if fixed, _, _ := strings.Cut(r.Path, "{"); !strings.HasPrefix(fixed+"/", rule.Front) && !strings.HasPrefix(rule.Front, fixed) {
		return nil
	}
	segments := strings.Split(r.Path, "/")
	for i, s := range segments {
		if _, variable := engine.Variable(s); variable && i == len(segments)-1 && strings.ContainsAny(s, ".*") {
			segments[i] = "*"
		} else if variable {
			segments[i] = "+"
		}
	}
	pattern := strings.Join(segments, "/")
	if (strings.HasPrefix(r.Needs, "list") || strings.HasPrefix(r.Needs, "scan")) && !strings.HasSuffix(pattern, "*") {
		pattern += "/"
	}
	return policy.Examples(pattern, rule.Pattern)
}

// grantedBy reports whether a rule is what allows the route at one of some paths, perhaps on conditions.
func (r Route) grantedBy(acl *policy.ACL, pattern string, paths []string) bool {
	if r.Remark == "harmless" || strings.HasSuffix(r.Needs, "without a token") || strings.HasSuffix(r.Needs, "any right in the mount") {
		return false
	}
	needs, sudo := strings.CutSuffix(r.Needs, ", sudo")
	for name := range strings.SplitSeq(needs, " or ") {
		c, _ := policy.ParseCapability(name)
		for _, path := range paths {
			if d := acl.Decide(policy.Request{Path: path, Capability: c, Sudo: sudo}); d.Pattern == pattern &&
				d.Why != policy.CapabilityMissing && d.Why != policy.Denied {
				return true
			}
		}
	}
	return false
}
