package rights

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/runtime/memo"
)

// rolesSetting is the policy whose record says how built-in roles work. It cannot be deleted, and so the setting is guarded, cached
// and restored together with the policies that rely on it.
const rolesSetting = "default"

// RolesOverride reports whether built-in roles replace rules for a whole mount, as they did up to 0.4.0. That is so in an upgraded
// cluster until EndRoleOverrides.
func (t *Tx) RolesOverride() (bool, error) {
	p, _, err := t.storedPolicy(rolesSetting)
	return !p.GetRolesOnlyAdd(), err
}

// EndRoleOverrides makes built-in roles work as in a new cluster.
func (t *Tx) EndRoleOverrides() error {
	if t.View.FeatureLevel() < levels.RolesOnlyAdd {
		return engine.Invalid("nodes of an earlier release would still let roles override your rules: upgrade all nodes first")
	}
	p, _, err := t.storedPolicy(rolesSetting)
	if err != nil {
		return err
	}
	p.RolesOnlyAdd = true
	return t.PutNamed(txn.SpacePolicy, p, rolesSetting)
}

// Project derives a project from the policy of its viewers. ok is false if there is no such project.
func (t *Tx) Project(name string) (_ projects.Project, ok bool, _ error) {
	p, err := t.Policy(projects.Role{Project: name, Level: projects.Viewer}.Policy())
	if err != nil || p == nil {
		return projects.Project{}, false, err
	}
	project := projects.FromPatterns(name, p.Paths())
	return project, project.Mount != "", nil
}

// Projects returns all projects by name. Requests share the result until a policy changes, so callers must not change it.
func (t *Tx) Projects() ([]projects.Project, error) {
	table, err := t.table()
	if err != nil {
		return nil, err
	}
	return memo.Compute(&table.projects, "", func() ([]projects.Project, error) {
		if known := table.projects.Load(); known != nil {
			return *known, nil
		}
		all, err := t.readProjects()
		if err == nil {
			table.projects.Store(&all)
		}
		return all, err
	})
}

func (t *Tx) readProjects() (all []projects.Project, _ error) {
	names, err := t.Policies()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if !strings.HasSuffix(name, string(projects.Viewer)) || strings.Count(name, "/") != 2 {
			continue
		}
		if role, ok := projects.RoleOf(name); ok {
			if p, ok, err := t.Project(role.Project); err != nil {
				return nil, err
			} else if ok {
				all = append(all, p)
			}
		}
	}
	slices.SortFunc(all, func(a, b projects.Project) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}
