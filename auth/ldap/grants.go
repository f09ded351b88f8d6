package ldap

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
)

type group struct {
	Policies engine.Strings `json:"policies" doc:"policies of the members"`
}

var groups = engine.Records[group]{What: "group", Path: "groups", Dir: "groups", Variable: "{name...}", FoldAt: foldRecordName, Check: checkGroup}

func checkGroup(c *engine.Call, name string, g *group) (err error) {
	if strings.Contains(name, storedSlash) { // a node of an earlier release would omit the group's policies
		if err := checkLevel(c); err != nil {
			return err
		}
	}
	g.Policies, err = auth.FoldPolicies(g.Policies)
	return err
}

func listGroups(c *engine.Call, q *engine.PageRequest) (*engine.ListAnswer, error) {
	q.After = engine.Text(encodeSlashes(string(q.After)))
	list, err := q.List(c, engine.Path{"groups"}, "group")
	if err != nil {
		return nil, err
	}
	for i, name := range list.Keys {
		list.Keys[i] = decodeSlashes(name)
	}
	return list, nil
}

type user struct {
	Policies engine.Strings `json:"policies" doc:"policies of the user, beside those of groups"`
	Groups   engine.Strings `json:"groups" doc:"groups of the user, beside those in the directory"`
}

var users = engine.Records[user]{What: "user", Path: "users", Dir: "users", FoldAt: foldRecordName, Check: checkUser}

func checkUser(c *engine.Call, _ string, u *user) (err error) {
	if len(u.Groups) > maxGroups {
		return engine.Invalid("a user has at most 1000 groups")
	}
	f, err := stored(c)
	if err != nil {
		return err
	}
	f.warnOfUserNames(c)
	for i, name := range u.Groups {
		if err := checkRecordName("group", name); err != nil {
			return err
		}
		if f != nil && f.VaultNames {
			u.Groups[i] = f.recordName(name)
		}
	}
	u.Policies, err = auth.FoldPolicies(u.Policies)
	return err
}

// userResponse has the groups in one text, as Vault's clients expect.
type userResponse struct {
	Policies engine.Strings `json:"policies" doc:"policies of the user, beside those of groups"`
	Groups   string         `json:"groups" doc:"groups of the user, beside those in the directory, separated by commas"`
}

func showUser(_ *engine.Call, _ string, u *user) (*userResponse, error) {
	return &userResponse{u.Policies, strings.Join(u.Groups, ",")}, nil
}

type userName struct {
	Name string `path:"name" doc:"name of the user"`
}

type deleteUserRequest struct {
	userName
	auth.RemoveRequest
}

func deleteUser(c *engine.Call, q *deleteUserRequest, name string, _ *user) error {
	q.EndTokens(c, name)
	return nil
}

// grant adds the policies from the user and group records to a login.
func grant(c *engine.Call, f *config, l *engine.Login) error {
	policies := slices.Clone(l.Token.Policies)
	if checkRecordName("user", l.By) == nil { // other names can have no record
		u, err := users.Get(c, l.By)
		if err != nil {
			return err
		}
		if u != nil {
			policies, l.Groups = append(policies, u.Policies...), slices.Concat(l.Groups, u.Groups)
		}
	}
	records := foldAll(l.Groups, f.recordName)
	l.Groups = foldAll(l.Groups, lowerName)
	// Read only the groups that have a record, because each read becomes a guard of the token's batch.
	known, err := engine.RecordNames(c, engine.Path{groups.Dir})
	if err != nil {
		return err
	}
	for _, name := range known {
		name = decodeSlashes(name)
		if _, member := slices.BinarySearch(records, name); !member {
			continue
		}
		g, err := groups.Get(c, name)
		if err != nil {
			return err
		}
		if g != nil {
			policies = append(policies, g.Policies...)
		}
	}
	slices.Sort(policies)
	l.Token.Policies, err = auth.FoldPolicies(slices.Compact(policies))
	return err
}

// foldAll returns the folded names, sorted and each once. The result is not nil.
func foldAll(names []string, fold func(string) string) []string {
	folded := make([]string, len(names))
	for i, name := range names {
		folded[i] = fold(name)
	}
	slices.Sort(folded)
	return slices.Compact(folded)
}
