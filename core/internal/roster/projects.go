package roster

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/authz"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
	"github.com/conclave-secrets/conclave/policy"
)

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
	if _, err := services.Must[authz.Checker](c.Tx).CheckWrite(policiesPath+name, map[string]any{"policy": text}, changesPolicy(name)); err != nil {
		return err
	}
	if exists && !strings.HasPrefix(old, projects.Heading) {
		return &engine.InvalidError{Why: "the policy " + name + " exists, and is not a built-in role: copy it to another name, and delete it"}
	}
	if len(text) > policy.MaxText {
		return &engine.InvalidError{Why: "the policy " + name + " would be too large: choose a mount with a shorter path"}
	}
	return c.Rights.PutPolicy(name, text)
}

// Provide returns the text of a role's policy. It creates that of a cluster-wide role if it does not exist yet, and adds what this
// release grants to one that an earlier release has generated.
func Provide(c *core.Call, role projects.Role) (string, error) {
	stored, exists, err := c.Rights.PolicyText(role.Policy())
	var text string
	switch {
	case err != nil:
		return "", err
	case role.Level == projects.Auditor:
		text = projects.AuditorText()
	case role.Level == projects.Security:
		text = projects.SecurityText()
	case exists:
		return stored, nil
	case role.Level == projects.Admin:
		if text, err = adminText(c, ""); err != nil {
			return "", err
		}
	default:
		return "", &engine.InvalidError{Why: "the project or the environment of the role " + role.String() + " does not exist: 'conclave project list' shows them"}
	}
	for line := range strings.Lines(stored) {
		if !strings.Contains(text, line) { // somebody has edited it
			return stored, nil
		}
	}
	if exists && !c.MayAt(policiesPath+role.Policy(), engine.VerbWrite) {
		return stored, nil
	}
	return text, PutPolicy(c, role.Policy(), text)
}

// UpdateAdmin replaces the rules for a project in the policy of the role admin, if that exists, needs such rules and has room for them.
func UpdateAdmin(c *core.Call, name string, with ...projects.Project) error {
	overrides, errSetting := c.Rights.RolesOverride()
	text, exists, err := c.Rights.PolicyText(projects.AdminPolicy)
	if err := cmp.Or(errSetting, err); err != nil || !overrides || !exists || len(text) >= projects.AdminRoom {
		return err
	}
	if text, err = adminText(c, name, with...); err != nil {
		return err
	}
	return PutPolicy(c, projects.AdminPolicy, text)
}

// adminText returns the policy of the role admin after the project of a name is replaced.
func adminText(c *core.Call, name string, with ...projects.Project) (string, error) {
	if overrides, err := c.Rights.RolesOverride(); err != nil || !overrides {
		return projects.AdminText(nil), err
	}
	all, err := c.Rights.Projects()
	all = slices.DeleteFunc(append([]projects.Project{}, all...), func(p projects.Project) bool { return p.Name == name })
	return projects.AdminText(append(all, with...)), err
}

// IsAdmin reports whether a token has the role admin.
func IsAdmin(t *tokens.Token) bool { return slices.Contains(t.AllPolicies(), projects.AdminPolicy) }

// SeesProject reports whether the caller has one of a project's roles, or an explicit permission to read it.
func SeesProject(c *core.Call, name string) bool {
	return c.MayAt("sys/projects/"+name, engine.VerbRead) || slices.ContainsFunc(c.Tokens.Who.Token.AllPolicies(), func(policy string) bool {
		role, ok := projects.RoleOf(policy)
		return ok && role.Project == name
	})
}
