package identity

import (
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/controls"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/pathname"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

type entityFields struct {
	commonFields
	Disabled *engine.Bool `json:"disabled" doc:"deny its logins and tokens until it is enabled again"`
}

type entityRequest struct {
	ID   engine.Text `json:"id" doc:"the entity to update; if omitted, the one with the given name, or a new one"`
	Name engine.Text `json:"name" doc:"name of the entity; together with id, its new name"`
	entityFields
}

type entityByID struct {
	byID
	Name engine.Text `json:"name" doc:"a new name"`
	entityFields
}

type entityName struct {
	byName
	Resolve engine.Bool `json:"resolve" doc:"also accept an id, a login such as userpass/ann or an e-mail address, and fail if nobody matches"`
}

// scope returns usual, unless the request asks to resolve the name.
func (q entityName) scope(usual, resolving nameScope) nameScope {
	if q.Resolve {
		return resolving
	}
	return usual
}

type entityByName struct {
	entityName
	entityFields
}

type batchRequest struct {
	IDs engine.Strings `json:"entity_ids" doc:"ids of the entities to delete"`
}

func entityRoutes() []engine.Route {
	const name = "entity/name/{name...}"
	common := named("entity", func(c *core.Call, k key) (*entityResponse, error) { return readEntity(c, k, namesOnly) },
		func(c *core.Call, k key) error { return removeEntity(c, k, namesOnly) }, listEntities)
	return append(slices.DeleteFunc(common, func(r engine.Route) bool { return r.Path == name }),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: name, AnyCase: true, Summary: "Read an entity by name"},
			func(c *core.Call, q *entityName) (*entityResponse, error) {
				return readEntity(c, key{name: q.Name}, q.scope(namesOnly, mustMatch))
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: name, Writes: true, AnyCase: true, Summary: "Delete an entity by name"},
			func(c *core.Call, q *entityName) (*struct{}, error) {
				return nil, removeEntity(c, key{name: q.Name}, q.scope(idsAndLogins, mustMatch))
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "entity", Writes: true, Summary: "Create or update an entity"},
			func(c *core.Call, q *entityRequest) (*createdResponse, error) {
				return q.write(c, key{string(q.ID), string(q.Name)}, namesOnly, string(q.Name))
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "entity/id/{id}", Writes: true, Summary: "Update an entity by id"},
			func(c *core.Call, q *entityByID) (*createdResponse, error) {
				return q.write(c, key{id: q.ID}, namesOnly, string(q.Name))
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: name, Writes: true, AnyCase: true,
			Summary: "Create or update an entity by name"},
			func(c *core.Call, q *entityByName) (*createdResponse, error) {
				how := q.scope(namesOnly, idsAndLogins)
				if q.Disabled != nil && *q.Disabled {
					how = q.scope(anyName, mustMatch)
				} else if q.Disabled != nil {
					how = q.scope(idsAndLogins, anyName)
				}
				return q.write(c, key{name: q.Name}, how, "")
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "entity/batch-delete", Writes: true, Summary: "Delete several entities"}, removeEntities),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "entity/merge", Writes: true,
			Summary: "Merge entities into one, which gets their aliases, policies and groups"}, merge))
}

// write returns data only if it created the entity, because that is how clients detect a creation.
func (q entityFields) write(c *core.Call, k key, how nameScope, name string) (*createdResponse, error) {
	e, err := (&finder{c: c}).named(k, how, engine.VerbWrite)
	if k.id != "" {
		e, err = need(e, err, "entity", false)
	}
	if err != nil {
		return nil, err
	}
	isNew := e == nil
	if isNew {
		e, name = &people.Entity{}, pathname.Unescape(k.name)
	}
	if q.Disabled != nil {
		e.Disabled = bool(*q.Disabled)
	}
	if e.Disabled && e.ID != "" && e.ID == c.Call.Caller.EntityID {
		return nil, engine.Invalid("this is your own entity, and you would lock yourself out: have somebody else disable it")
	}
	if err := q.apply(c, "entity", &e.About, name); err != nil {
		return nil, err
	}
	if isNew && e.Disabled && how == anyName {
		c.Warn("nobody matched this name, so a new entity without logins was created")
	}
	if q.Disabled != nil && e.Disabled && how == mustMatch {
		c.Warn("its database users and the service credentials that it issued stay valid: 'conclave user suspend' revokes or lists them")
	}
	if err := save(c, []*people.Entity{e}); err != nil || !isNew {
		return nil, err
	}
	return &createdResponse{ID: e.ID, Name: e.Name}, nil
}

// save wraps people's Save for changes that can affect who has access.
func save(c *core.Call, keep []*people.Entity, remove ...*people.Entity) error {
	if err := keepAdmin(c, edit{entities: keep, gone: remove}); err != nil {
		return err
	}
	if err := keepLockedOut(c, keep, remove); err != nil {
		return err
	}
	if err := c.People.Save(keep, remove...); err != nil {
		return err
	}
	return controls.Apply(c, controls.SaveEntities(keep, remove))
}

type entityResponse struct {
	commonResponse
	Disabled  bool             `json:"disabled"`
	Aliases   []*aliasResponse `json:"aliases"`
	Merged    []string         `json:"merged_entity_ids"`
	Groups    engine.Strings   `json:"group_ids" doc:"all its groups; external groups only as far as its stored tokens show them"`
	Direct    engine.Strings   `json:"direct_group_ids" doc:"the groups that have the entity as a member"`
	Inherited engine.Strings   `json:"inherited_group_ids" doc:"the groups that it belongs to through a subgroup"`
	All       engine.Strings   `json:"all_policies" doc:"its own policies and those of its groups"`
}

func readEntity(c *core.Call, k key, how nameScope) (*entityResponse, error) {
	f := &finder{c: c}
	e, err := f.named(k, how, engine.VerbRead)
	if e, err = need(e, err, "entity", true); err != nil {
		return nil, err
	}
	return f.show(e)
}

func (f *finder) show(e *people.Entity) (*entityResponse, error) {
	groups, err := f.c.People.Groups()
	if err != nil {
		return nil, err
	}
	direct := slices.Clone(groups.Around(e.ID))
	if len(e.Aliases) > 0 && slices.ContainsFunc(groups.All, func(g *people.Group) bool { return g.Alias != nil && e.AliasAt(g.Alias.Accessor) != nil }) {
		if _, err := f.bearers(); err != nil {
			return nil, err
		}
	}
	out := &entityResponse{commonResponse: commonResponseOf(e.About), Disabled: e.Disabled, Merged: e.Merged, Aliases: []*aliasResponse{}}
	for _, a := range e.Aliases {
		shown, err := showAlias(f.c, e.ID, a)
		if err != nil {
			return nil, err
		}
		for _, b := range f.seen {
			if b.ID == e.ID && b.login.MountAccessor == a.Accessor {
				shown.Metadata, direct = b.login.Metadata, append(direct, groups.Named(a.Accessor, b.login.Groups)...)
			}
		}
		out.Aliases = append(out.Aliases, shown)
	}
	out.All = distinct(e.Policies)
	for _, g := range groups.WithParents(direct) {
		out.All = distinct(slices.Concat(out.All, g.Policies))
		out.Groups = append(out.Groups, g.ID)
		if slices.Contains(direct, g) {
			out.Direct = append(out.Direct, g.ID)
		} else {
			out.Inherited = append(out.Inherited, g.ID)
		}
	}
	return out, nil
}

func listEntities(c *core.Call, q *listRequest, byID bool) (*listing, error) {
	all, err := (&finder{c: c, looked: bool(q.Stored)}).all()
	if err != nil {
		return nil, err
	}
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	return list("entities", all, func(e *people.Entity) (string, any) {
		if !byID {
			return e.Name, nil
		}
		aliases := []*aliasResponse{}
		for _, a := range e.Aliases {
			aliases = append(aliases, aliasIn(table, e.ID, a))
		}
		return e.ID, map[string]any{"name": e.Name, "aliases": aliases}
	})
}

func removeEntity(c *core.Call, k key, how nameScope) error {
	e, err := (&finder{c: c}).named(k, how, engine.VerbDelete)
	if err != nil || e == nil {
		return err
	}
	if off, err := c.Tokens.Off.Any(keysOf(people.Alias{}, e)); err != nil {
		return err
	} else if how == mustMatch && len(e.Aliases) > 0 && !e.Disabled && !off {
		c.Warn("its logins and tokens still work, without the entity's groups and policies: 'conclave user suspend' revokes them")
	}
	return save(c, nil, e)
}

// deletesPerBatch limits the entities and aliases that one batch deletes. The request continues with further batches.
const deletesPerBatch = 100

func removeEntities(c *core.Call, q *batchRequest) (*struct{}, error) {
	f := &finder{c: c}
	var found []*people.Entity
	weight := 0
	for _, id := range distinct(q.IDs) {
		e, err := f.entity(key{id: id})
		if err != nil {
			return nil, err
		} else if e == nil {
			continue
		}
		if weight += 1 + len(e.Aliases); weight > deletesPerBatch {
			c.Again()
			break
		}
		found = append(found, e)
	}
	return nil, save(c, nil, found...)
}

type mergeRequest struct {
	From  engine.Strings `json:"from_entity_ids" doc:"the entities to merge and delete"`
	To    engine.Text    `json:"to_entity_id" doc:"the entity that remains, with its name and metadata"`
	Keep  engine.Strings `json:"conflicting_alias_ids_to_keep" doc:"if several entities have an alias at one mount: the ids of the aliases to keep"`
	Force engine.Bool    `json:"force" doc:"ignored: the remaining entity keeps its MFA factor, or gets another entity's if it has none"`
}

// maxMerged limits the ids of former entities that an entity keeps.
const maxMerged = 1000

func merge(c *core.Call, q *mergeRequest) (*struct{}, error) {
	from := distinct(q.From)
	if len(from) == 0 || len(from) > 16 || q.To == "" || slices.Contains(from, string(q.To)) {
		return nil, engine.Invalid("send to_entity_id, and 1 to 16 other ids in from_entity_ids")
	}
	f := &finder{c: c}
	to, err := f.either(string(q.To))
	if err != nil {
		return nil, err
	}
	var ended []*people.Entity
	for n, text := range from {
		e, err := f.either(text)
		if err != nil {
			return nil, err
		}
		id := e.ID
		from[n] = id
		if id == to.ID || slices.Contains(from[:n], id) {
			return nil, engine.Invalid("two of the names mean the same entity")
		}
		if e.Disabled && !to.Disabled {
			return nil, engine.Invalid("%s", "the entity "+id+" is disabled, and its logins would work again: enable it first")
		}
		to.Policies, to.Merged, ended = append(to.Policies, e.Policies...), slices.Concat(to.Merged, e.Merged, []string{id}), append(ended, e)
		to.Aliases = append(to.Aliases, e.Aliases...)
	}
	if len(to.Merged) > maxMerged {
		return nil, engine.Invalid("at most %d entities can be merged into one: move the aliases instead", maxMerged)
	}
	// Of several aliases at one mount, drop those that were not chosen. If none was chosen, Save fails.
	all := slices.Clone(to.Aliases)
	to.Aliases = slices.DeleteFunc(to.Aliases, func(a people.Alias) bool {
		return !slices.Contains(q.Keep, a.ID) && slices.ContainsFunc(all,
			func(b people.Alias) bool { return b.Accessor == a.Accessor && slices.Contains(q.Keep, b.ID) })
	})
	if err := (commonFields{Policies: new(engine.Strings(to.Policies))}).apply(c, "entity", &to.About, ""); err != nil {
		return nil, err
	}
	if err := save(c, []*people.Entity{to}, ended...); err != nil {
		return nil, err
	}
	return nil, takeOverMemberships(c, to.ID, from)
}

// takeOverMemberships adds an entity to every group that contains one of others.
func takeOverMemberships(c *core.Call, id string, others []string) error {
	groups, err := c.People.Groups()
	if err != nil {
		return err
	}
	var parents []string
	for _, other := range others {
		for _, g := range groups.Around(other) {
			parents = append(parents, g.ID)
		}
	}
	for _, parent := range distinct(parents) {
		g := groups.ByID(parent)
		rest := sliceops.RemoveAll(slices.Clone(g.Entities), others)
		changed := g.Copy()
		changed.Entities = distinct(append(rest, id))
		if err := c.People.SaveGroup(changed); err != nil {
			return err
		}
	}
	return nil
}

func distinct(ids []string) []string { return sliceops.SortedSet(ids) }
