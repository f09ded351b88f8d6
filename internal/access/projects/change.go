package projects

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/deletions"
	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

const (
	projectsPath = "sys/projects"
	rolesPath    = "identity/role/"
)

// A Kind is a kind of member.
type Kind string

// The kinds of members.
const (
	User    Kind = "user"
	Group   Kind = "group"
	Machine Kind = "machine"
	// Account is a user whose record at the auth method has the role in its token_policies. It is changed like a Machine.
	Account Kind = "account"
)

// A Member is someone who can have a role.
type Member struct {
	Kind Kind `json:"kind" doc:"user, group, machine, or account for a user's own token_policies"`
	// Name is any name of a user, such as userpass/ann or an e-mail address; the name of a group; or the API path of an auth method's
	// role, such as auth/approle/role/web.
	Name string `json:"name"`
}

// An Assignment is a member with a role.
type Assignment struct {
	Member
	Label string `json:"label" doc:"the name to show"`
	Role  Role   `json:"role"`
}

// Details are a project and its members.
type Details struct {
	Project
	Members   []Assignment `json:"members"`
	Protected []string     `json:"protected,omitempty" doc:"the environments whose changes need approval"`
}

// List returns the projects that the user can see, by name.
func List(api steps.API) ([]Project, error) {
	var all struct{ Projects []Project }
	err := api.Read(projectsPath, &all)
	return all.Projects, err
}

// Read returns a project and its members.
func Read(api steps.API, name string) (d Details, err error) {
	if err := (Project{Name: name}).Check(); err != nil {
		return d, err
	}
	err = api.Read(projectsPath+"/"+name, &d)
	return d, err
}

// Create creates a project with its roles, in one atomic write. An empty Mount or Environments means the default. Within a steps.Tx,
// undoing deletes the project.
func Create(api steps.API, p Project) error {
	if err := p.Check(); err != nil {
		return err
	}
	return steps.Run(api, func(t *steps.Tx) error {
		if _, err := Read(t, p.Name); err == nil {
			return &InvalidError{"the project " + p.Name + " already exists: choose another name"}
		} else if !t.Missing(err) {
			return err
		}
		return t.Change(projectsPath+"/"+p.Name, map[string]any{"mount": p.Mount, "environments": append([]string{}, p.Environments...)}, nil,
			func(api steps.API) error { return api.Delete(projectsPath + "/" + p.Name) })
	})
}

// AddEnvironment adds an environment and its roles. The project's roles cover it at once.
func AddEnvironment(api steps.API, project, environment string) error {
	if err := (Project{Name: project, Environments: []string{environment}}).Check(); err != nil {
		return err
	}
	if _, err := Read(api, project); err != nil { // the write would create the project
		return err
	}
	return api.Write(projectsPath+"/"+project, map[string]any{"environments": []string{environment}}, nil)
}

// Delete removes a project's members, and then its roles. It keeps the secrets.
func Delete(api steps.Client, name string) error {
	d, err := Read(api, name)
	if err != nil {
		return err
	}
	if err := CheckDeletion(api, name, ""); err != nil {
		return err
	}
	return steps.Run(api, func(t *steps.Tx) error {
		for _, role := range d.Roles() {
			var members []Member
			for _, a := range d.Members {
				if a.Role == role {
					members = append(members, a.Member)
				}
			}
			if len(members) == 0 {
				continue
			}
			if err := Remove(t, role, members...); err != nil {
				return err
			}
		}
		return t.Delete(projectsPath + "/" + name)
	})
}

// PreviewDeletion returns the dry run of deleting an environment, or with "" the project. It is empty if the server is too old, or
// the caller may not delete it. The deletion itself then reports its warnings or its error.
func PreviewDeletion(api steps.Client, project, environment string) (p deletions.Preview) {
	asking := api.Using(steps.Options{Query: url.Values{"environment": {environment}}, Quiet: true})
	if asking.Read(projectsPath+"/"+project+"/deletion", &p) != nil {
		return deletions.Preview{}
	}
	return p
}

// CheckDeletion returns the rejection of that dry run. It must precede the removal of the members, because afterwards the strict
// profile cannot tell that machines have read the variables.
func CheckDeletion(api steps.Client, project, environment string) error {
	if rejected := PreviewDeletion(api, project, environment).Rejected; rejected != "" {
		return &InvalidError{Why: rejected}
	}
	return nil
}

// Assign gives a role to members, or to none of them if it fails. Users and groups have it at once, and machines from their next
// login. Without members, it only checks that the role exists, and creates the policy of a cluster-wide role if necessary.
func Assign(api steps.API, role Role, members ...Member) error {
	return change(api, role, members, true)
}

// Remove takes a role from members. A machine's existing tokens keep it until they expire.
func Remove(api steps.API, role Role, members ...Member) error {
	return change(api, role, members, false)
}

// MaxPerRequest is how many users and groups one write to a role can change.
const MaxPerRequest = 20

// Changed is the response of a write to a role.
type Changed struct {
	Users  []string `json:"users" doc:"the entity ids of the users who were changed; the others were already as requested"`
	Groups []string `json:"groups" doc:"the names of the groups that were changed"`
}

func change(api steps.API, role Role, members []Member, add bool) error {
	if _, err := ParseRole(role.String()); err != nil {
		return err
	}
	var identities []Member
	var accounts []string
	for _, m := range members {
		if m.Kind == Machine || m.Kind == Account {
			accounts = append(accounts, m.Name)
		} else {
			identities = append(identities, m)
		}
	}
	return steps.Run(api, func(t *steps.Tx) error {
		if add && (len(identities) == 0 || len(accounts) > 0) {
			body := map[string]any{}
			if len(accounts) > 0 {
				body["accounts"] = accounts
			}
			if err := t.Write(rolesPath+role.String(), body, nil); err != nil {
				return err
			}
		}
		for chunk := range slices.Chunk(identities, MaxPerRequest) {
			if err := changeIdentities(t, role, chunk, add); err != nil {
				return err
			}
		}
		for _, path := range accounts {
			if changed, err := changeAccount(t, path, role.Policy(), add); err != nil {
				return err
			} else if changed {
				t.Undo(path, func(api steps.API) error {
					_, err := changeAccount(api, path, role.Policy(), !add)
					return err
				})
			}
		}
		return nil
	})
}

func changeIdentities(t *steps.Tx, role Role, members []Member, add bool) error {
	names := map[Kind][]string{User: {}, Group: {}}
	for _, m := range members {
		if names[m.Kind] == nil {
			return &InvalidError{"a member is a user, a group or a machine"}
		}
		names[m.Kind] = append(names[m.Kind], m.Name)
	}
	var changed Changed
	path := rolesPath + role.String()
	err := t.Write(path, map[string]any{"users": names[User], "groups": names[Group], "remove": !add}, &changed)
	if len(changed.Users)+len(changed.Groups) > 0 {
		t.Undo(path, func(api steps.API) error {
			return api.Write(path, map[string]any{"users": changed.Users, "groups": changed.Groups, "remove": add}, nil)
		})
	}
	return err
}

// changeAccount attaches a policy to an auth method's role, or detaches it. Check-and-set keeps concurrent changes.
func changeAccount(api steps.API, path, policy string, add bool) (changed bool, err error) {
	var has struct {
		Policies []string `json:"token_policies"`
		Type     string   `json:"role_type"`
	}
	if strings.HasPrefix(path, "auth/") {
		err = api.Read(path, &has)
	}
	if !strings.HasPrefix(path, "auth/") || api.Missing(err) {
		return false, &InvalidError{fmt.Sprintf("there is no machine at %q: name an auth method's role, such as auth/approle/role/web", path)}
	} else if add && has.Type == "oidc" {
		return false, &InvalidError{path + " is not a machine, and every SSO user would get the role: assign it to a group or a user"}
	} else if err != nil || slices.Contains(has.Policies, policy) == add {
		return false, err
	}
	next := sliceops.Remove(append([]string{}, has.Policies...), policy)
	if add {
		next = append(next, policy)
	}
	err = api.Write(path, map[string]any{"token_policies": next, "token_policies_before": append([]string{}, has.Policies...)}, nil)
	return err == nil, err
}

// SortAssignments orders by project, then by member.
func SortAssignments(all []Assignment) {
	slices.SortFunc(all, func(a, b Assignment) int {
		return cmp.Or(cmp.Compare(a.Role.Project, b.Role.Project), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Label, b.Label),
			cmp.Compare(a.Role.String(), b.Role.String()))
	})
}
