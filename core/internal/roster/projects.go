package roster

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/authz"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/policy"
)

// Projects derives all projects from the policies of their viewers, and returns them by name.
func Projects(c *core.Call) (all []projects.Project, _ error) {
	names, err := c.Rights.Policies()
	if err != nil {
		return nil, err
	}
	environments := map[string][]string{}
	for _, name := range names {
		role, ok := projects.RoleOf(name)
		if !ok || role.Level != projects.Viewer {
			continue
		}
		if role.Environment != "" {
			environments[role.Project] = append(environments[role.Project], role.Environment)
			continue
		}
		p, err := c.Rights.Policy(name)
		if err != nil {
			return nil, err
		} else if p == nil {
			continue
		}
		if mount := projects.MountOf(role.Project, p.Paths()); mount != "" {
			all = append(all, projects.Project{Name: role.Project, Mount: mount})
		}
	}
	for i := range all {
		all[i].Environments = append([]string{}, projects.SortEnvironments(environments[all[i].Name])...)
	}
	slices.SortFunc(all, func(a, b projects.Project) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

const policiesPath = "sys/policies/acl/"

func changesPolicy(name string) string {
	return "this changes the policy " + name + ", and your policies do not allow that"
}

// MayDeletePolicy rejects a caller who could not delete a policy directly.
func MayDeletePolicy(c *core.Call, name string) error {
	if !c.MayAt(policiesPath+name, engine.VerbDelete) {
		return &engine.DeniedError{Why: "permission denied: " + changesPolicy(name)}
	}
	return nil
}

// PutPolicy stages the policy of a role, if it differs from the stored one. The caller must be allowed to write that text directly.
func PutPolicy(c *core.Call, name, text string) error {
	old, exists, err := c.Rights.PolicyText(name)
	if err != nil || old == text {
		return err
	}
	if _, err := c.Tx.(authz.Checker).CheckWrite(policiesPath+name, map[string]any{"policy": text}, changesPolicy(name)); err != nil {
		return err
	}
	if exists && !strings.HasPrefix(old, projects.Heading) {
		return &engine.InvalidError{Why: "the policy " + name + " exists, and is not a built-in role: copy it to another name, and delete it"}
	}
	if len(text) > policy.MaxText {
		return &engine.InvalidError{Why: "the policy " + name + " would be too large: delete a project first"}
	}
	return c.Rights.PutPolicy(name, text)
}

// IsAdmin reports whether a token has the role admin.
func IsAdmin(t *tokens.Token) bool { return slices.Contains(t.AllPolicies(), projects.AdminPolicy) }
