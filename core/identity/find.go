package identity

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/principal"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// An entity that was never written is not stored: its id is a hash, and only its tokens refer to it. These routes show such an
// implicit entity while it has a stored token, and scan all tokens to find it.

// A bearer is an entity with the alias of its tokens.
type bearer struct {
	*people.Entity
	login *storev1.Alias
}

func bearers(c *core.Call) (found []bearer, err error) {
	aliases, err := c.Tokens.Aliases()
	if err != nil {
		return nil, err
	}
	for _, a := range aliases {
		e, err := c.People.ByAlias(a.MountAccessor, a.Name)
		if err != nil {
			return nil, err
		}
		if !e.Stored {
			e.Aliases[0].Spelling = a.Spelling
		}
		found = append(found, bearer{e, a})
	}
	return found, nil
}

// A finder looks up entities. It scans the tokens at most once, and only if necessary.
type finder struct {
	c       *core.Call
	seen    []bearer
	looked  bool
	known   *principal.Directory
	unknown int // logins that do not exist
}

func (f *finder) bearers() (_ []bearer, err error) {
	if !f.looked {
		f.seen, err = bearers(f.c)
		f.looked = true
	}
	return f.seen, err
}

// or returns the stored entity if one was found, and otherwise an implicit entity that fits, or nil.
func (f *finder) or(stored *people.Entity, err error, fits func(*people.Entity) bool) (*people.Entity, error) {
	if err != nil || stored != nil {
		return stored, err
	}
	seen, err := f.bearers()
	if i := slices.IndexFunc(seen, func(b bearer) bool { return !b.Stored && fits(b.Entity) }); i >= 0 {
		return seen[i].Entity, nil
	}
	return nil, err
}

func (f *finder) entity(k key) (*people.Entity, error) {
	if k.id != "" {
		e, err := f.c.People.Entity(k.id)
		return f.or(e, err, func(e *people.Entity) bool { return e.ID == k.id })
	}
	e, err := f.c.People.ByName(k.name)
	if !strings.HasPrefix(strings.ToLower(k.name), "entity_") {
		return e, err
	}
	return f.or(e, err, func(e *people.Entity) bool { return strings.EqualFold(e.Name, k.name) })
}

// alias returns an alias and its entity, or nil and nil.
func (f *finder) alias(id string) (*people.Entity, *people.Alias, error) {
	has := func(a people.Alias) bool { return a.ID == id }
	e, err := f.c.People.ByAliasID(id)
	if e, err = f.or(e, err, func(e *people.Entity) bool { return has(e.Aliases[0]) }); err != nil || e == nil {
		return nil, nil, err
	}
	return e, &e.Aliases[slices.IndexFunc(e.Aliases, has)], nil
}

func (f *finder) all() ([]*people.Entity, error) {
	all, err := f.c.People.Entities()
	if err != nil {
		return nil, err
	}
	seen, err := f.bearers()
	for _, b := range seen {
		if !b.Stored {
			all = append(all, b.Entity)
		}
	}
	return all, err
}

type lookupRequest struct {
	ID       engine.Text `json:"id" doc:"id of the entity or group; send exactly one of id, name, alias_id and alias_name"`
	Name     engine.Text `json:"name" doc:"name of the entity or group"`
	AliasID  engine.Text `json:"alias_id" doc:"id of one of its aliases"`
	Alias    engine.Text `json:"alias_name" doc:"name of one of its aliases, together with alias_mount_accessor"`
	Accessor engine.Text `json:"alias_mount_accessor" doc:"accessor of the auth method that alias_name belongs to"`
}

// place checks that the request has exactly one criterion, and returns the alias name in its stored form.
func (q *lookupRequest) place(c *core.Call) (string, error) {
	ways := len(sliceops.Remove([]engine.Text{q.ID, q.Name, q.AliasID, q.Alias}, ""))
	if ways != 1 || (q.Alias == "") != (q.Accessor == "") {
		return "", engine.Invalid("send exactly one of id, name, alias_id, and alias_name with alias_mount_accessor")
	}
	table, err := c.Mounts.Table()
	if err != nil {
		return "", err
	}
	return normalizeAlias(table.ByAccessor(string(q.Accessor)), string(q.Alias)), nil
}

func lookupRoutes() []engine.Route {
	const none = "The response is empty if there is none."
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "lookup/entity", Parallel: true,
			Summary: "Find an entity by its id, its name or an alias", Description: none}, lookUpEntity),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "lookup/group", Parallel: true,
			Summary: "Find a group by its id, its name or its alias", Description: none}, lookUpGroup),
	}
}

func lookUpEntity(c *core.Call, q *lookupRequest) (*entityResponse, error) {
	name, err := q.place(c)
	if err != nil {
		return nil, err
	}
	var e *people.Entity
	f := &finder{c: c}
	switch {
	case q.AliasID != "":
		e, _, err = f.alias(string(q.AliasID))
	case q.Alias != "":
		if e, err = c.People.ByAlias(string(q.Accessor), name); err == nil && !e.Stored {
			e, err = f.entity(key{id: e.ID})
		}
	default:
		e, err = f.entity(key{string(q.ID), string(q.Name)})
	}
	if err != nil || e == nil {
		return nil, err
	}
	return f.show(e)
}

func lookUpGroup(c *core.Call, q *lookupRequest) (*groupResponse, error) {
	name, err := q.place(c)
	if err != nil {
		return nil, err
	}
	groups, err := c.People.Groups()
	if err != nil {
		return nil, err
	}
	g := groupAt(groups, key{string(q.ID), string(q.Name)})
	if q.AliasID != "" {
		g = groups.ByAliasID(string(q.AliasID))
	} else if q.Alias != "" {
		g = groups.ByAlias(string(q.Accessor), name)
	}
	if g == nil {
		return nil, nil
	}
	return showGroup(c, groups, g)
}
