// Package projects defines projects and the built-in roles, and changes them through the API. The web UI and the CLI share it.
//
// Invariant: there is no second permission system. A project is a folder in a kv mount, and an environment is a subfolder. A role is
// a generated policy, and to assign it is to attach that policy. Nothing else is stored: a project exists because its policies do.
//
// Invariant: a role only adds capabilities. Package policy recognizes its policy by its name and Heading, and sees to that.
//
// Start reading at Role, then at Policies and Assign.
package projects

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A Level is what a role allows.
type Level string

// The levels. Admin, Auditor and Security apply to the whole cluster, and the others to a project or to one of its environments.
const (
	Admin      Level = "admin"
	Auditor    Level = "auditor"
	Security   Level = "security"
	Viewer     Level = "viewer"
	Developer  Level = "developer"
	Maintainer Level = "maintainer"
)

// Levels returns the levels of a project, the lowest first.
func Levels() []Level { return []Level{Viewer, Developer, Maintainer} }

// ClusterLevels returns the levels of the whole cluster, the lowest first.
func ClusterLevels() []Level { return []Level{Auditor, Security, Admin} }

// A Role is a level in a scope. Its text form is admin, auditor, security, PROJECT/LEVEL or PROJECT/ENVIRONMENT/LEVEL.
type Role struct {
	Project     string // empty for a role of the whole cluster
	Environment string // empty: all environments
	Level       Level
}

// PolicyPrefix starts the name of each role's policy.
const PolicyPrefix = "roles/"

// AdminPolicy is the policy of the role admin.
const AdminPolicy = PolicyPrefix + string(Admin)

// ProtectionPolicy has the control groups of all protected environments.
const ProtectionPolicy = PolicyPrefix + "protected-environments"

func (r Role) String() string {
	return strings.Join(sliceops.Remove([]string{r.Project, r.Environment, string(r.Level)}, ""), "/")
}

// Policy returns the name of the role's policy.
func (r Role) Policy() string { return PolicyPrefix + r.String() }

// Label returns the role in words, such as "developer in shop, staging".
func (r Role) Label() string {
	switch {
	case r.Project == "":
		return string(r.Level)
	case r.Environment == "":
		return string(r.Level) + " in " + r.Project
	}
	return string(r.Level) + " in " + r.Project + ", " + r.Environment
}

// ParseRole is the inverse of Role.String.
func ParseRole(text string) (Role, error) {
	parts := strings.Split(text, "/")
	r, scope := Role{Level: Level(parts[len(parts)-1])}, parts[:len(parts)-1]
	if len(scope) == 0 && slices.Contains(ClusterLevels(), r.Level) {
		return r, nil
	}
	if len(scope) == 0 || len(scope) > 2 || !slices.Contains(Levels(), r.Level) || slices.ContainsFunc(scope, func(s string) bool { return !isName(s) }) {
		return Role{}, &InvalidError{"a role is admin, auditor, security, PROJECT/LEVEL or PROJECT/ENVIRONMENT/LEVEL, and LEVEL is viewer, developer or maintainer"}
	}
	r.Project, r.Environment = scope[0], strings.Join(scope[1:], "")
	return r, nil
}

// RoleOf returns the role that a policy stands for, if any.
func RoleOf(policy string) (Role, bool) {
	text, ok := strings.CutPrefix(policy, PolicyPrefix)
	if !ok {
		return Role{}, false
	}
	r, err := ParseRole(text)
	return r, err == nil
}

// MarshalText implements encoding.TextMarshaler.
func (r Role) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (r *Role) UnmarshalText(text []byte) (err error) {
	*r, err = ParseRole(string(text))
	return err
}

// An InvalidError rejects input. It is a message for the user.
type InvalidError struct{ Why string }

func (e *InvalidError) Error() string { return e.Why }

// A Project is a folder with environments.
type Project struct {
	Name         string   `json:"name"`
	Mount        string   `json:"mount" doc:"the kv version 2 mount, with a trailing slash"`
	Environments []string `json:"environments"`
}

// DefaultMount is where a project is, unless it names a mount.
const DefaultMount = "secret/"

// DefaultEnvironments returns the environments of a project that names none.
func DefaultEnvironments() []string { return []string{"development", "staging", "production"} }

// MaxEnvironments keeps a project's policies within one batch.
const MaxEnvironments = 16

var namePattern = lazyregexp.New(`^[a-z0-9]([a-z0-9_-]{0,38}[a-z0-9])?$`)

// isName excludes the levels, so that no prefix of one role's path is another role. Security is allowed, because projects
// may be older than that role.
func isName(name string) bool {
	return namePattern.MatchString(name) && !slices.Contains(append(Levels(), Admin, Auditor), Level(name))
}

// Check rejects invalid names.
func (p Project) Check() error {
	const rule = " has 1 to 40 lower-case letters, digits, - and _, and is not the name of a role"
	switch {
	case !isName(p.Name):
		return &InvalidError{"the name of a project" + rule}
	case slices.ContainsFunc(p.Environments, func(name string) bool { return !isName(name) }):
		return &InvalidError{"the name of an environment" + rule}
	case len(p.Environments) > MaxEnvironments:
		return &InvalidError{fmt.Sprintf("a project can have %d environments at most", MaxEnvironments)}
	case strings.ContainsAny(p.Mount, "*+{"):
		return &InvalidError{"the path of the mount would be a pattern in a policy: choose another mount"}
	}
	return nil
}

// Folder returns the path of an environment, or of the whole project for "". It includes the mount, and ends in a slash.
func (p Project) Folder(environment string) string { return p.Mount + p.below(environment) }

func (p Project) below(environment string) string {
	return strings.TrimSuffix(p.Name+"/"+environment, "/") + "/"
}

// Roles returns the roles of the project, and then those of each environment.
func (p Project) Roles() (all []Role) {
	for _, environment := range append([]string{""}, p.Environments...) {
		for _, level := range Levels() {
			all = append(all, Role{p.Name, environment, level})
		}
	}
	return all
}

// SortEnvironments removes duplicates, and orders well-known names from development to production.
func SortEnvironments(names []string) []string {
	stages := []string{"local", "dev", "test", "qa", "stag", "", "prod"}
	stage := func(name string) int {
		if i := slices.IndexFunc(stages, func(s string) bool { return s != "" && strings.HasPrefix(name, s) }); i >= 0 {
			return i
		}
		return slices.Index(stages, "")
	}
	return slices.Compact(slices.SortedFunc(slices.Values(names), func(a, b string) int { return cmp.Or(stage(a)-stage(b), strings.Compare(a, b)) }))
}
