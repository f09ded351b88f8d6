package projects

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/controls"
	"github.com/conclave-secrets/conclave/core/internal/feature/environments/workspace"
	"github.com/conclave-secrets/conclave/core/internal/feature/syncs/secretsync"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/policy"
)

// These routes write the policies of a project's roles in one batch. The caller must also be allowed to write each of them directly.

type projectName struct {
	Name string `path:"name" doc:"the project"`
}

type projectRequest struct {
	projectName
	Mount        engine.Text    `json:"mount" doc:"of a new project: a kv version 2 mount; default secret/"`
	Environments engine.Strings `json:"environments" doc:"environments to add; a new project has development, staging and production by default"`
}

type projectList struct {
	Projects []projects.Project `json:"projects"`
}

func projectRoutes() []engine.Route {
	const one = "projects/{name}"
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "projects", Filtered: true,
			Summary: "List the projects in which the caller has a role, or which the caller may read."}, listProjects),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: one, Filtered: true, Summary: "Read a project and its members."}, readProject),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one, Writes: true, Together: "projects",
			Summary: "Create a project with the policies of its roles, or add environments."}, writeProject),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: one, Writes: true, Together: "projects",
			Summary: "Delete the roles of a project that has no members. Its secrets stay."}, deleteProject),
	}
}

func listProjects(c *core.Call, _ *struct{}) (*projectList, error) {
	all, err := c.Rights.Projects()
	return &projectList{slices.DeleteFunc(append([]projects.Project{}, all...), func(p projects.Project) bool { return !roster.SeesProject(c, p.Name) })}, err
}

func (r projectName) members(c *core.Call) ([]projects.Assignment, error) {
	everyone, err := roster.Load(c)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(everyone.Assignments(), func(a projects.Assignment) bool { return a.Role.Project != r.Name }), nil
}

func readProject(c *core.Call, r *projectName) (*projects.Details, error) {
	if !roster.SeesProject(c, r.Name) {
		return nil, &engine.DeniedError{Why: "permission denied: you have no role in a project of this name"}
	}
	p, exists, err := c.Rights.Project(r.Name)
	if err != nil || !exists {
		return nil, cmp.Or[error](err, &engine.NotFoundError{What: "project"})
	}
	protected, errProtected := protectedIn(c, p)
	members, err := r.members(c)
	return &projects.Details{Project: p, Members: members, Protected: protected}, cmp.Or(err, errProtected)
}

func protectedIn(c *core.Call, p projects.Project) (names []string, _ error) {
	for _, name := range p.Environments {
		if is, err := workspace.Protected(c, kvapi.DataPath(p.Mount, p.Name+"/"+name+"/"), policy.CapabilityUpdate); err != nil {
			return nil, err
		} else if is {
			names = append(names, name)
		}
	}
	return names, nil
}

func writeProject(c *core.Call, r *projectRequest) (*projects.Project, error) {
	p, exists, err := c.Rights.Project(r.Name)
	if err != nil {
		return nil, err
	}
	mount := strings.Trim(cmp.Or(string(r.Mount), projects.DefaultMount), "/") + "/"
	if !exists {
		if p = (projects.Project{Name: r.Name, Mount: mount}); len(r.Environments) == 0 {
			p.Environments = projects.DefaultEnvironments()
		}
	} else if r.Mount != "" && mount != p.Mount {
		if m, err := versionedMount(c, p.Mount); err != nil || m {
			return nil, cmp.Or[error](err, &engine.InvalidError{Why: "the project exists in the mount " + p.Mount + ": choose another name"})
		}
		p.Mount = mount // the old mount was moved
	}
	p.Environments = projects.SortEnvironments(slices.Concat(p.Environments, r.Environments))
	if err := p.Check(); err != nil {
		return nil, &engine.InvalidError{Why: err.Error()}
	}
	if ok, err := versionedMount(c, p.Mount); err != nil || !ok {
		return nil, cmp.Or[error](err, &engine.InvalidError{Why: "the project needs a kv version 2 mount, and there is none at this path: " +
			"'conclave secrets list' shows the mounts"})
	}
	texts := p.Policies()
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		if err := roster.PutPolicy(c, name, texts[name]); err != nil {
			return nil, err
		}
	}
	return &p, roster.UpdateAdmin(c, p.Name, p)
}

func versionedMount(c *core.Call, path string) (bool, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return false, err
	}
	m, _ := table.Find(path + kvapi.Data)
	return m != nil && m.Path == path && m.Manifest.Versioned, nil
}

func syncsOf(c *core.Call, project string) ([]string, error) {
	defer unguarded.Read(c.Mounts.Tx, unguarded.TooMany)()
	return secretsync.OwnedBy(c.Tx, project)
}

// deleteProject insists that the members are removed first, because they would have their roles in the next project of this name.
func deleteProject(c *core.Call, r *projectName) (*none, error) {
	p, exists, err := c.Rights.Project(r.Name)
	if err != nil || !exists {
		return nil, err
	}
	if members, err := r.members(c); err != nil || len(members) > 0 && !c.Call.Watched { // a dry run precedes their removal
		return nil, cmp.Or[error](err, &engine.InvalidError{Why: "the project still has members: remove them first, as 'conclave project delete' does"})
	}
	if syncs, err := syncsOf(c, p.Name); err != nil || len(syncs) > 0 { // a later project with this name would resume them
		return nil, cmp.Or[error](err, &engine.InvalidError{Why: fmt.Sprintf("the project owns syncs (%.300s): delete them, or give them another owner",
			strings.Join(syncs, ", "))})
	}
	if protected, err := protectedIn(c, p); err != nil || protected != nil { // nothing could end the protection afterwards
		return nil, cmp.Or[error](err, &engine.InvalidError{Why: strings.Join(protected, " and ") + " is protected: end that first with 'conclave project unprotect'"})
	}
	if err := workspace.WarnOfHeirs(c, p); err != nil {
		return nil, err
	}
	for _, role := range p.Roles() {
		name := role.Policy()
		err := roster.MayDeletePolicy(c, name)
		if err == nil {
			err = c.Rights.DeletePolicy(name)
		}
		if err == nil {
			err = controls.Apply(c, controls.DeletePolicy(name))
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, roster.UpdateAdmin(c, p.Name)
}
