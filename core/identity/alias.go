package identity

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// aliasFields are the request fields of an entity or group alias. Omitted fields are unchanged.
type aliasFields struct {
	Name      engine.Text `json:"name" doc:"the name as the auth method or its identity provider reports it"`
	Accessor  engine.Text `json:"mount_accessor" doc:"the accessor of the auth mount, or its path, such as oidc"`
	Canonical engine.Text `json:"canonical_id" doc:"the id of the entity or group that it belongs to, or its name"`
	importedID
}

type entityAliasFields struct {
	aliasFields
	Custom *auth.Metadata `json:"custom_metadata" doc:"key-value pairs that policy templates can use"`
}

type aliasRequest struct {
	ID engine.Text `json:"id" doc:"the alias to change; without it, a new one"`
	entityAliasFields
}

type aliasByID struct {
	byID
	entityAliasFields
}

// normalizeAlias returns a name in the canonical form of an auth mount. m may be nil.
func normalizeAlias(m *mounts.Mount, name string) string {
	if m != nil {
		if folder := m.Manifest.Folder; folder != nil {
			return folder.Fold(name)
		}
	}
	return name
}

// loginAt finds an auth mount by its accessor or its path.
func loginAt(c *core.Call, text string) (*mounts.Mount, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	m := table.ByAccessor(text)
	path := mounts.AuthPrefix + strings.Trim(strings.TrimPrefix(text, mounts.AuthPrefix), "/") + "/"
	if m == nil {
		if at, _ := table.Find(path); at != nil && at.Path == path {
			m = at
		}
	}
	if m == nil || !strings.HasPrefix(m.Path, mounts.AuthPrefix) {
		return nil, engine.Invalid("invalid mount accessor: no auth method has this accessor or path; 'conclave auth list' shows them")
	}
	return m, nil
}

// place sets the mount and the name of an alias.
func (q aliasFields) place(c *core.Call, a *people.Alias) error {
	m, err := loginAt(c, cmp.Or(string(q.Accessor), a.Accessor))
	if err != nil {
		return err
	}
	written := cmp.Or(string(q.Name), a.Spelling, a.Shown, a.Name)
	if a.Accessor, a.Name, a.Spelling, a.Shown = m.Accessor, normalizeAlias(m, written), "", ""; !fit(a.Name) {
		return engine.Invalid("%s", "the name of the alias "+unfit)
	}
	if a.FromVault() && written != a.Name {
		a.Spelling = written
	} else if speller := m.Manifest.Speller; speller != nil {
		if keeps, err := speller.KeepsSpelling(c.Engines.Enter(m.ID)); err != nil {
			return err
		} else if keeps {
			a.Spelling = written
		}
	}
	if a.Spelling == "" && written != a.Name && fit(written) && c.People.View.FeatureLevel() >= levels.ShownAliases {
		a.Shown = written // or Terraform would change it at each run
	}
	a.Updated = c.Now().UTC()
	a.Created = cmp.Or(a.Created, a.Updated)
	return nil
}

type aliasResponse struct {
	ID        string            `json:"id"`
	Canonical string            `json:"canonical_id"`
	Name      string            `json:"name"`
	Accessor  string            `json:"mount_accessor"`
	Path      string            `json:"mount_path" doc:"empty: the mount no longer exists"`
	Type      string            `json:"mount_type"`
	Custom    map[string]string `json:"custom_metadata"`
	Metadata  map[string]string `json:"metadata" doc:"metadata from the auth method, if a stored token has it"`
	Local     bool              `json:"local"`
	Namespace string            `json:"namespace_id"`
	shownTimes
}

func showAlias(c *core.Call, of string, a people.Alias) (*aliasResponse, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	return aliasIn(table, of, a), nil
}

func aliasIn(table *mounts.Table, of string, a people.Alias) *aliasResponse {
	out := &aliasResponse{ID: a.ID, Canonical: of, Name: cmp.Or(a.Spelling, a.Shown, a.Name), Accessor: a.Accessor, Custom: a.Custom, Namespace: "root",
		shownTimes: shownTimes{a.Created, a.Updated}}
	if m := table.ByAccessor(a.Accessor); m != nil {
		out.Path, out.Type = m.Path, m.Type
	}
	return out
}

// listAliases builds a list response. of holds the aliases by the id of their entity or group.
func listAliases(c *core.Call, of map[string][]people.Alias) (*listing, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	var all []*aliasResponse
	for id, aliases := range of {
		for _, a := range aliases {
			all = append(all, aliasIn(table, id, a))
		}
	}
	return list("aliases", all, func(a *aliasResponse) (string, any) { return a.ID, a })
}

func aliasRoutes() []engine.Route {
	const one = "entity-alias/id/{id}"
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "entity-alias", Writes: true,
			Summary: "Create an entity alias: the name under which the entity logs in at an auth mount"},
			func(c *core.Call, q *aliasRequest) (*createdResponse, error) { return q.write(c, string(q.ID)) }),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one, Writes: true, Summary: "Update an alias"},
			func(c *core.Call, q *aliasByID) (*createdResponse, error) { return q.write(c, q.ID) }),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: one, Summary: "Read the alias of an entity"}, readAlias),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: one, Writes: true, Summary: "Delete an alias: the next login with it gets a new entity"},
			removeAlias),
		// hvac's tests delete all entities, and then read this list at the top level. Here it still has the logins that have tokens.
		core.NewRoute(engine.Route{Verb: engine.VerbList, Path: "entity-alias/id", Form: engine.AtTop, Summary: "List the aliases of all entities"},
			func(c *core.Call, _ *struct{}) (*listing, error) {
				all, err := (&finder{c: c}).all()
				if err != nil {
					return nil, err
				}
				of := map[string][]people.Alias{}
				for _, e := range all {
					of[e.ID] = e.Aliases
				}
				return listAliases(c, of)
			}),
	}
}

func readAlias(c *core.Call, q *byID) (*aliasResponse, error) {
	e, a, err := (&finder{c: c}).alias(q.ID)
	if a, err = need(a, err, "alias", true); err != nil {
		return nil, err
	}
	return showAlias(c, e.ID, *a)
}

func drop(e *people.Entity, aliasID string) {
	e.Aliases = slices.DeleteFunc(slices.Clone(e.Aliases), func(a people.Alias) bool { return a.ID == aliasID })
}

func removeAlias(c *core.Call, q *byID) (*struct{}, error) {
	e, _, err := (&finder{c: c}).alias(q.ID)
	if err != nil || e == nil {
		return nil, err
	}
	if !e.Stored {
		return nil, save(c, nil, e)
	}
	drop(e, q.ID)
	return nil, save(c, []*people.Entity{e})
}

// write removes an alias from its entity, updates it, and adds it to the requested entity, or back to the same one.
func (q entityAliasFields) write(c *core.Call, id string) (*createdResponse, error) {
	f := &finder{c: c}
	from, alias, err := q.present(f, id)
	if err != nil {
		return nil, err
	}
	if err := q.place(c, &alias); err != nil {
		return nil, err
	}
	if q.Custom != nil {
		if q.Custom.Check() != nil {
			return nil, q.Custom.Check()
		}
		alias.Custom = *q.Custom
	}
	to := from
	if q.Canonical != "" && string(q.Canonical) != from.ID {
		if to, err = f.either(string(q.Canonical)); err != nil {
			return nil, err
		}
	}
	drop(from, alias.ID)
	if q.ImportID != "" && !from.Stored && to.ID != from.ID {
		if alias.ID, err = q.newID(c); err != nil {
			return nil, err
		}
	}
	changed := []*people.Entity{to}
	if to.ID == from.ID {
		drop(to, alias.ID)
	} else if from.Stored && id == "" {
		return nil, engine.Invalid("%s", "the alias is already in use, by the entity "+from.ID+": merge the two, or delete that alias")
	} else if from.Stored {
		changed = append(changed, from)
	}
	to.Aliases = append(to.Aliases, alias)
	var ended []*people.Entity
	if !from.Stored && to.ID != from.ID {
		ended = append(ended, from)
	}
	return &createdResponse{ID: alias.ID, Canonical: to.ID}, save(c, changed, ended...)
}

// present returns the alias that a write refers to, and its current entity. Every name has an implicit entity, even if it was
// never used.
func (q entityAliasFields) present(f *finder, id string) (*people.Entity, people.Alias, error) {
	if id != "" {
		e, a, err := f.alias(id)
		if a, err = need(a, err, "alias", false); err != nil {
			return nil, people.Alias{}, err
		}
		return e, *a, nil
	}
	var wanted people.Alias
	if err := q.place(f.c, &wanted); err != nil {
		return nil, wanted, err
	}
	e, err := f.c.People.ByAlias(wanted.Accessor, wanted.Name)
	if err != nil {
		return nil, wanted, err
	}
	return e, *e.AliasAt(wanted.Accessor), nil
}
