package identity

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/users"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

type directoryRequest struct {
	Search engine.Text `json:"search" doc:"words that a user's name, e-mail address, logins or groups must all contain"`
	Group  engine.Text `json:"group" doc:"only the direct members of this group, including applications"`
	Status engine.Text `json:"status" doc:"only users who are active, invited, expired, suspended or offboarded"`
	MFA    engine.Text `json:"mfa" doc:"only users whose MFA is enrolled, required or none"`
	After  engine.Text `json:"after" doc:"continue after this login, from the previous response"`
	Limit  engine.Int  `json:"limit" doc:"maximum number of users; 0: all"`
}

type userRequest struct {
	Name string `path:"name" doc:"a login such as userpass/ann, a name or an e-mail address"`
}

func directoryRoutes() []engine.Route {
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "directory", Summary: "List the users, groups and machines of all auth methods"},
			readDirectory),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "directory/{name...}", AnyCase: true, Summary: "Show one user, and all groups"}, readUser),
	}
}

func (q *directoryRequest) matches(u users.User) bool {
	switch {
	case q.Group == "" && u.Machine, q.Status != "" && string(q.Status) != string(u.Status), q.MFA != "" && string(q.MFA) != u.MFA,
		q.Group != "" && !sliceops.ContainsFold(u.Groups, string(q.Group)):
		return false
	case q.Search == "":
		return true
	}
	texts := append([]string{u.Name, u.Email}, u.Groups...)
	for _, l := range u.Logins {
		texts = append(texts, l.String())
	}
	text := strings.ToLower(strings.Join(texts, " "))
	return !slices.ContainsFunc(strings.Fields(strings.ToLower(string(q.Search))), func(word string) bool { return !strings.Contains(text, word) })
}

func readDirectory(c *core.Call, q *directoryRequest) (*users.Directory, error) {
	switch {
	case q.Limit < 0 || len(q.Search) > 256:
		return nil, engine.Invalid("limit must not be negative, and search can have 256 bytes at most")
	case q.Status != "" && !slices.Contains(users.Statuses(), users.Status(q.Status)):
		return nil, engine.Invalid("status must be active, invited, expired, suspended or offboarded")
	case !slices.Contains([]engine.Text{"", users.MFAEnrolled, users.MFARequired, users.MFANone}, q.MFA):
		return nil, engine.Invalid("mfa must be enrolled, required or none")
	}
	r, err := roster.Load(c)
	if err != nil {
		return nil, err
	}
	out := &users.Directory{Users: []users.User{}, Groups: r.Groups, Machines: r.Machines}
	for _, u := range r.Users {
		if !q.matches(u) {
			continue
		}
		out.Total++
		if u.Login <= string(q.After) {
			continue
		}
		if q.Limit == 0 || len(out.Users) < int(q.Limit) {
			out.Users = append(out.Users, u)
		} else {
			out.After = out.Users[len(out.Users)-1].Login
		}
	}
	return out, nil
}

func readUser(c *core.Call, q *userRequest) (*users.Directory, error) {
	r, err := roster.Load(c)
	if err != nil {
		return nil, err
	}
	m, err := r.Names.One(q.Name)
	if err != nil {
		return nil, err
	}
	i := slices.Index(r.Principals, m.Principal)
	if i < 0 {
		return nil, &engine.NotFoundError{What: "user"}
	}
	return &users.Directory{Users: r.Users[i : i+1], Total: 1, Groups: r.Groups, Machines: []users.Machine{}}, nil
}
