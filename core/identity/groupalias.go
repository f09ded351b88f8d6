package identity

import (
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/controls"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/engine"
)

type groupAliasRequest struct {
	ID engine.Text `json:"id" doc:"the alias to change; without it, a new one"`
	aliasFields
}

type groupAliasByID struct {
	byID
	aliasFields
}

func groupAliasRoutes() []engine.Route {
	const one = "group-alias/id/{id}"
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "group-alias", Writes: true,
			Summary: "Map an external group to its name at an identity provider"},
			func(c *core.Call, q *groupAliasRequest) (*createdResponse, error) {
				return q.writeOfGroup(c, string(q.ID))
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one, Writes: true, Summary: "Update a group alias"},
			func(c *core.Call, q *groupAliasByID) (*createdResponse, error) { return q.writeOfGroup(c, q.ID) }),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: one, Summary: "Read the alias of a group"}, readGroupAlias),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: one, Writes: true, Summary: "Delete a group alias; the group then has no members"},
			removeGroupAlias),
		core.NewRoute(engine.Route{Verb: engine.VerbList, Path: "group-alias/id", Summary: "List the aliases of all groups"}, listGroupAliases),
	}
}

// writeOfGroup makes a new external group if none is named.
func (q aliasFields) writeOfGroup(c *core.Call, id string) (*createdResponse, error) {
	groups, err := c.People.Groups()
	if err != nil {
		return nil, err
	}
	var alias people.Alias
	from := groups.ByAliasID(id)
	if from != nil {
		alias = *from.Alias
	} else if id != "" {
		return nil, engine.Invalid("there is no alias with this id")
	} else if alias.ID, err = q.newID(c); err != nil {
		return nil, err
	}
	if err := q.place(c, &alias); err != nil {
		return nil, err
	}
	to := from
	if q.Canonical != "" {
		to, err = eitherGroup(groups, string(q.Canonical))
	} else if from == nil {
		to = &people.Group{External: true}
		err = commonFields{}.apply(c, "group", &to.About, "")
	}
	if err != nil {
		return nil, err
	}
	changed := []*people.Group{to.Copy()}
	changed[0].Alias = &alias
	if from != nil && from != to {
		changed = append(changed, from.Copy())
		changed[1].Alias = nil
		if err := controls.Apply(c, controls.ChangeGroup(from, changed[1])); err != nil {
			return nil, err
		}
	}
	if err := keepAdmin(c, edit{groups: changed}); err != nil {
		return nil, err
	}
	return &createdResponse{ID: alias.ID, Canonical: to.ID}, c.People.SaveGroup(changed...)
}

func readGroupAlias(c *core.Call, q *byID) (*aliasResponse, error) {
	groups, err := c.People.Groups()
	if err != nil {
		return nil, err
	}
	g, err := need(groups.ByAliasID(q.ID), nil, "alias", true)
	if err != nil {
		return nil, err
	}
	return showAlias(c, g.ID, *g.Alias)
}

func removeGroupAlias(c *core.Call, q *byID) (*struct{}, error) {
	groups, err := c.People.Groups()
	if err != nil || groups.ByAliasID(q.ID) == nil {
		return nil, err
	}
	g := groups.ByAliasID(q.ID).Copy()
	g.Alias = nil
	if err := keepAdmin(c, edit{groups: []*people.Group{g}}); err != nil {
		return nil, err
	}
	if err := c.People.SaveGroup(g); err != nil {
		return nil, err
	}
	return nil, controls.Apply(c, controls.ChangeGroup(groups.ByID(g.ID), g))
}

func listGroupAliases(c *core.Call, _ *struct{}) (*listing, error) {
	groups, err := c.People.Groups()
	if err != nil {
		return nil, err
	}
	of := map[string][]people.Alias{}
	for _, g := range groups.All {
		if g.Alias != nil {
			of[g.ID] = []people.Alias{*g.Alias}
		}
	}
	return listAliases(c, of)
}
