package identity

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/timed"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/authz"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// This route attaches one built-in role's policy to entities and groups. The caller must be allowed to write the resulting policies
// to each of them directly, because a wildcard such as identity/* may be older than this route, and restricted only on their paths.
// The exception is a maintainer, who assigns the roles of one project and may not change identities in any other way.

type roleRequest struct {
	Role     string         `path:"role" doc:"admin, auditor, security, PROJECT/LEVEL or PROJECT/ENVIRONMENT/LEVEL"`
	Users    engine.Strings `json:"users" doc:"by login such as userpass/ann, name, e-mail address or entity id"`
	Groups   engine.Strings `json:"groups" doc:"by name or id"`
	Remove   engine.Bool    `json:"remove" doc:"take the role from them instead"`
	Accounts engine.Strings `json:"accounts" doc:"API paths of machines to whose token_policies the caller will add the role; this only adds warnings"`
}

func roleRoutes() []engine.Route {
	return []engine.Route{core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "role/{role...}", Writes: true,
		Summary: "Assign a built-in role to users and groups, or remove it"}, writeRole)}
}

func writeRole(c *core.Call, q *roleRequest) (*projects.Changed, error) {
	role, err := projects.ParseRole(q.Role)
	switch {
	case err != nil:
		return nil, engine.Invalid("%s", err.Error())
	case len(q.Users)+len(q.Groups) > projects.MaxPerRequest:
		return nil, engine.Invalid("one request can change %d users and groups", projects.MaxPerRequest)
	}
	var text string
	if !q.Remove {
		if text, err = roster.Provide(c, role); err != nil {
			return nil, err
		}
	}
	entities, errEntities := q.changeEntities(c, role)
	groups, err := q.changeGroups(c, role)
	if err := cmp.Or(errEntities, err); err != nil {
		return nil, err
	}
	if err := keepAdmin(c, edit{entities: entities, groups: groups}); err != nil {
		return nil, err
	}
	if err := c.People.Save(entities); err != nil {
		return nil, err
	}
	if err := c.People.SaveGroup(groups...); err != nil {
		return nil, err
	}
	out := &projects.Changed{Users: []string{}, Groups: []string{}}
	for _, e := range entities {
		out.Users = append(out.Users, e.ID)
	}
	for _, g := range groups {
		out.Groups = append(out.Groups, g.Name)
	}
	if q.Remove {
		return out, nil
	}
	return out, roster.WarnOfOverlaps(c, role, text, entities, out.Groups, q.Accounts)
}

// mayChange rejects a caller who may not change a role of an entity or group, so that it has these policies. kind says which it is.
func mayChange(c *core.Call, role projects.Role, kind string, a *people.About, policies []string) error {
	k, base := services.Must[authz.Checker](c.Tx), c.Mount.Path+kind
	paths := []string{base + "/id/" + a.ID, base + "/name/" + a.Name, base + "/name/" + strings.ToLower(a.Name)}
	if slices.ContainsFunc(paths, func(path string) bool { return k.Denied(path, engine.VerbWrite) }) {
		return &engine.DeniedError{Why: "permission denied: your policies deny changing this " + kind}
	}
	why := "changing a role needs the permission to write the policies of this " + kind
	switch {
	case borrowed(c, role):
		why = "a temporary role cannot assign roles, because they would outlast it"
	case role.Project != "" && strings.HasPrefix(k.Rule(), c.Mount.Path+"role/"+role.Project+"/"): // a maintainer's rule names the project
		for _, path := range paths {
			if err := k.CheckConditions(path, map[string]any{"policies": policies}, "your policies set conditions for changing this "+kind); err != nil {
				return err
			}
		}
		return nil
	}
	// A rule for one of the record's paths holds for the others too.
	allowed := false
	for _, path := range paths {
		matched, err := k.CheckWrite(path, map[string]any{"policies": policies}, why)
		if matched && err != nil {
			return err
		}
		allowed = allowed || matched
	}
	if allowed {
		return nil
	}
	_, err := k.CheckWrite(base, map[string]any{"id": a.ID, "policies": policies}, why)
	return err
}

// borrowed reports whether the caller maintains a role's scope through just-in-time access.
func borrowed(c *core.Call, role projects.Role) bool {
	person := c.Tokens.Who.Token.Person
	return person != nil && slices.ContainsFunc(person.Grants, func(g timed.Grant) bool {
		own, ok := projects.RoleOf(g.Policy)
		return ok && own.Level == projects.Maintainer && own.Project == role.Project && (own.Environment == "" || own.Environment == role.Environment)
	})
}

// change attaches or detaches the role's policy, and reports whether that was necessary.
func (q *roleRequest) change(c *core.Call, kind string, a *people.About, role projects.Role) (changed bool, err error) {
	next := slices.DeleteFunc(slices.Clone(a.Policies), func(name string) bool { return name == role.Policy() })
	if !q.Remove {
		next = append(next, role.Policy())
	}
	if next, err = auth.FoldPolicies(next); err != nil {
		return false, err
	}
	if err := mayChange(c, role, kind, a, next); err != nil || slices.Contains(a.Policies, role.Policy()) != bool(q.Remove) {
		return false, err
	}
	a.Policies = next
	return true, nil
}

func (q *roleRequest) changeEntities(c *core.Call, role projects.Role) (all []*people.Entity, _ error) {
	f := &finder{c: c}
	for _, name := range q.Users {
		e, err := f.either(name)
		if err != nil {
			return nil, err
		} else if f.unknown > 0 { // a mistyped name would give the role to whoever gets that name later
			return nil, engine.Invalid("one of the users does not exist: an SSO user must sign in once first, or get the role through a group")
		}
		if changed, err := q.change(c, "entity", &e.About, role); err != nil {
			return nil, err
		} else if changed && !slices.ContainsFunc(all, func(other *people.Entity) bool { return other.ID == e.ID }) {
			all = append(all, e)
		}
	}
	return all, nil
}

func (q *roleRequest) changeGroups(c *core.Call, role projects.Role) (all []*people.Group, _ error) {
	groups, err := c.People.Groups()
	if err != nil {
		return nil, err
	}
	for _, name := range q.Groups {
		g, err := eitherGroup(groups, name)
		if err != nil {
			return nil, err
		}
		g = g.Copy()
		if changed, err := q.change(c, "group", &g.About, role); err != nil {
			return nil, err
		} else if changed && !slices.ContainsFunc(all, func(other *people.Group) bool { return other.ID == g.ID }) {
			all = append(all, g)
		}
	}
	return all, nil
}
