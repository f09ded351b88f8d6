package controls

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/widening"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/internal/runtime/version"
	"github.com/conclave-secrets/conclave/policy"
)

// Widened lists the policies whose wildcards grant routes that were added after an administrator last wrote them.
func Widened(c *core.Call) ([]Finding, error) {
	return Preview(c, func(k *Check) error {
		var all []engine.Mount
		for _, m := range k.table.ByPath {
			all = append(all, m.Mount)
		}
		routes := widening.In(all)
		names, err := k.written()
		if err != nil {
			return err
		}
		for _, name := range names {
			if err := k.widened(name, routes); err != nil {
				return err
			}
		}
		return nil
	})
}

func (k *Check) widened(name string, routes []widening.Route) error {
	reviewedOn, err := k.Call.Rights.ReviewedOn(name)
	if err != nil || reviewedOn == version.Source {
		return err
	}
	p, err := k.Call.Rights.Policy(name)
	if err != nil || p == nil {
		return err
	}
	intended, err := k.intendedRoutes(name, routes)
	if err != nil {
		return err
	}
	var texts []string
	byRelease := map[string][]string{}
	for _, r := range sliceops.RemoveAll(widening.Gains(p, reviewedOn, routes), intended) {
		byRelease[r.Release] = append(byRelease[r.Release], k.area(r.Path))
	}
	for _, r := range slices.Backward(routes) {
		if areas := byRelease[r.Release]; areas != nil {
			slices.Sort(areas)
			texts = append(texts, strings.Join(slices.Compact(areas), ", ")+" (added in "+r.Release+")")
			delete(byRelease, r.Release)
		}
	}
	if texts != nil {
		k.Name("policy", name, "its wildcards grant routes in %s", strings.Join(texts, "; "))
	}
	return nil
}

// intendedRoutes returns those that this release gives to a built-in role. They need no review, unlike what a manual edit has gained.
func (k *Check) intendedRoutes(name string, routes []widening.Route) ([]widening.Route, error) {
	role, isRole := projects.RoleOf(name)
	if !isRole {
		return nil, nil
	}
	stored, _, err := k.Call.Rights.PolicyText(name)
	if err != nil || !strings.HasPrefix(stored, projects.Heading) {
		return nil, err
	}
	generated, err := policy.Parse(name, projects.ClusterRoleText(role.Level))
	if err != nil {
		return nil, err
	}
	return widening.Granted(generated, routes), nil
}

// area shortens the path of a route to its mount and the next segment, such as sys/insight.
func (k *Check) area(path string) string {
	m, rest := k.table.Find(path)
	if first, _, _ := strings.Cut(rest, "/"); m.Path != mounts.IdentityPath && !strings.HasPrefix(first, "{") {
		return m.Path + first
	}
	return m.Path
}
