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
	"github.com/conclave-secrets/conclave/core/internal/parts"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/deletions"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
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
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one + "/environments/{environment}/delete", Writes: true, Together: "projects",
			Summary: "Delete an environment that has no members and no dependents, with its roles."}, deleteEnvironment),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: one + "/deletion", Filtered: true,
			Summary: "Show what deleting a project or an environment would do once its members are removed, and delete nothing."}, previewDeletion),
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
		p = (projects.Project{Name: r.Name, Mount: mount})
		if len(r.Environments) == 0 {
			r.Environments = projects.DefaultEnvironments()
		}
	} else if r.Mount != "" && mount != p.Mount {
		old, errOld := versionedMount(c, p.Mount)
		next, err := versionedMount(c, mount)
		if err := cmp.Or(errOld, err); err != nil || old != nil && (next == nil || !slices.Contains(next.Row.FormerPaths, p.Mount)) {
			return nil, cmp.Or[error](err, &engine.InvalidError{Why: "the project exists in the mount " + p.Mount + ": choose another name"})
		}
		p.Mount = mount // the old mount was moved
	}
	if err := workspace.Add(c, p, r.Environments); err != nil {
		return nil, err
	}
	p.Environments = projects.SortEnvironments(slices.Concat(p.Environments, r.Environments))
	if err := p.Check(); err != nil {
		return nil, &engine.InvalidError{Why: err.Error()}
	}
	if m, err := versionedMount(c, p.Mount); err != nil || m == nil {
		return nil, cmp.Or[error](err, &engine.InvalidError{Why: "the project needs a kv version 2 mount, and there is none at this path: " +
			"'conclave secrets list' shows the mounts"})
	}
	return &p, putRoles(c, p)
}

func putRoles(c *core.Call, p projects.Project) error {
	texts := p.Policies()
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		if err := roster.PutPolicy(c, name, texts[name]); err != nil {
			return err
		}
	}
	return roster.UpdateAdmin(c, p.Name, p)
}

func versionedMount(c *core.Call, path string) (*mounts.Mount, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	if m, _ := table.Find(path + kvapi.Data); m != nil && m.Path == path && m.Manifest.Versioned {
		return m, nil
	}
	return nil, nil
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
	if err := workspace.WarnOfMachines(c, p, "", "sys/projects/"+p.Name); err != nil {
		return nil, err
	}
	if members, err := r.members(c); err != nil || len(members) > 0 && !c.Call.Watched { // a dry run precedes their removal
		return nil, cmp.Or[error](err, &engine.InvalidError{Why: "the project still has members: remove them first, as 'conclave project delete' does"})
	}
	if syncs, err := syncsOf(c, p.Name); err != nil {
		return nil, err
	} else if len(syncs) > 0 { // a later project with this name would resume them
		return nil, &engine.InvalidError{Why: fmt.Sprintf("the project owns syncs (%.300s): delete them, or give them another owner",
			strings.Join(syncs, ", "))}
	}
	if protected, err := protectedIn(c, p); err != nil {
		return nil, err
	} else if protected != nil { // nothing could end the protection afterwards
		return nil, &engine.InvalidError{Why: strings.Join(protected, " and ") + " is protected: end that first with 'conclave project unprotect'"}
	}
	if err := workspace.WarnOfHeirs(c, p); err != nil {
		return nil, err
	}
	if err := deleteRoles(c, p.Roles()); err != nil {
		return nil, err
	}
	return nil, roster.UpdateAdmin(c, p.Name)
}

func deleteRoles(c *core.Call, roles []projects.Role) error {
	for _, role := range roles {
		name := role.Policy()
		err := roster.MayDeletePolicy(c, name)
		if err == nil {
			err = c.Rights.DeletePolicy(name)
		}
		if err == nil {
			err = controls.Apply(c, controls.DeletePolicy(name))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

type environmentRequest struct {
	projectName
	Environment string      `path:"environment" doc:"the environment"`
	Keep        engine.Bool `json:"keep_secrets" doc:"do not delete the current versions of its secrets"`
}

func deleteEnvironment(c *core.Call, r *environmentRequest) (*none, error) {
	name := environments.Name{Project: r.Name, Environment: r.Environment}
	p, _, err := c.Rights.Project(r.Name)
	if err != nil {
		return nil, err
	}
	if err := workspace.WarnOfMachines(c, p, r.Environment, "sys/projects/"+p.Name+"/environments/"+r.Environment+"/delete"); err != nil {
		return nil, err
	}
	members, err := r.members(c)
	switch {
	case err != nil:
		return nil, err
	case !c.Call.Watched && slices.ContainsFunc(members, func(a projects.Assignment) bool { return a.Role.Environment == r.Environment }):
		return nil, engine.Invalid("the environment still has members: remove them first, as 'conclave project delete-environment' does")
	case len(p.Environments) == 1:
		return nil, engine.Invalid("a project needs an environment: delete the project instead")
	}
	if err := workspace.Delete(c, name, bool(r.Keep)); err != nil {
		return nil, err
	}
	if err := secretsync.WarnOfDeletion(c.Call, name); err != nil {
		return nil, err
	}
	if err := deleteRoles(c, slices.DeleteFunc(p.Roles(), func(role projects.Role) bool { return role.Environment != r.Environment })); err != nil {
		return nil, err
	}
	p.Environments = sliceops.Remove(p.Environments, r.Environment)
	return nil, putRoles(c, p)
}

type deletionRequest struct {
	parts.Composite
	projectName
	Environment engine.Text `json:"environment" doc:"only this environment"`
}

// previewDeletion needs the permissions of the deletion, which it runs as a trial.
func previewDeletion(c *core.Call, r *deletionRequest) (*deletions.Preview, error) {
	deletion := parts.Request{Verb: engine.VerbDelete, Path: "sys/projects/" + r.Name}
	if r.Environment != "" {
		if err := (projects.Project{Name: r.Name, Environments: []string{string(r.Environment)}}).Check(); err != nil {
			return nil, &engine.InvalidError{Why: err.Error()}
		}
		deletion.Verb = engine.VerbWrite
		deletion.Path += "/environments/" + string(r.Environment) + "/delete"
	}
	preview, err := parts.DryRun(c.Call, deletion)
	return &preview, err
}
