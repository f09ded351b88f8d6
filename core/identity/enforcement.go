package identity

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/internal/controls"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

type enforcementRequest struct {
	byName
	Methods   *engine.Strings `json:"mfa_method_ids" doc:"MFA methods, by id or name; a login must satisfy one of them"`
	Accessors *engine.Strings `json:"auth_method_accessors" doc:"cover logins at these auth mounts, by accessor or path"`
	Types     *engine.Strings `json:"auth_method_types" doc:"also cover auth methods of these types, such as userpass"`
	Groups    *engine.Strings `json:"identity_group_ids" doc:"also cover the members of these groups, by id or name"`
	Entities  *engine.Strings `json:"identity_entity_ids" limit:"1MiB" doc:"also cover these entities, by id or name"`
	Add       engine.Bool     `json:"add" doc:"add to the lists instead of replacing them"`
	Remove    engine.Bool     `json:"remove" doc:"remove from the lists instead of replacing them"`
}

type enforcementResponse struct {
	*factors.Enforcement
	Namespace string `json:"namespace_id"`
}

func enforcementRoutes() []engine.Route {
	const all, one = "mfa/login-enforcement", "mfa/login-enforcement/{name}"
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one, Writes: true, AnyCase: true,
			Summary: "Create or update an MFA login enforcement"}, writeEnforcement),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: one, AnyCase: true, Summary: "Read an MFA login enforcement"},
			func(c *core.Call, q *byName) (*enforcementResponse, error) {
				rules, err := c.Factors.Rules()
				e, err := need(enforcement(rules, q.Name), err, "enforcement", true)
				return &enforcementResponse{e, "root"}, err
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: one, Writes: true, AnyCase: true, Summary: "Delete an MFA login enforcement"},
			func(c *core.Call, q *byName) (*struct{}, error) {
				rules, err := c.Factors.Rules()
				e := enforcement(rules, q.Name)
				if err != nil || e == nil {
					return nil, err
				}
				rules.Enforcements = sliceops.Remove(rules.Enforcements, e)
				return nil, c.Factors.PutRules(rules)
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbList, Path: all, Summary: "List the MFA login enforcements"},
			func(c *core.Call, _ *struct{}) (*listing, error) {
				rules, err := c.Factors.Rules()
				if err != nil {
					return nil, err
				}
				return list("enforcements", rules.Enforcements, func(e *factors.Enforcement) (string, any) { return e.Name, enforcementResponse{e, "root"} })
			}),
	}
}

func enforcement(rules *factors.Rules, name string) *factors.Enforcement {
	if i := slices.IndexFunc(rules.Enforcements, func(e *factors.Enforcement) bool { return strings.EqualFold(e.Name, name) }); i >= 0 {
		return rules.Enforcements[i]
	}
	return nil
}

// writeEnforcement rejects unknown names, because an enforcement with a mistyped name would silently cover nobody.
func writeEnforcement(c *core.Call, q *enforcementRequest) (*struct{}, error) {
	rules, err := c.Factors.Rules()
	if err != nil {
		return nil, err
	}
	groups, err := c.People.Groups()
	if err != nil {
		return nil, err
	}
	e := enforcement(rules, q.Name)
	if e == nil {
		if _, err := auth.FoldName("enforcement", q.Name); err != nil {
			return nil, err
		}
		e = &factors.Enforcement{Name: q.Name}
		if e.ID, err = auth.NewUUID(c.Rand); err != nil {
			return nil, err
		}
		rules.Enforcements = append(rules.Enforcements, e)
	}
	ids := idsOf{c, rules, groups, &finder{c: c}}
	for _, list := range []struct {
		to, sent *engine.Strings
		idOf     func(string) (string, error)
	}{
		{&e.Methods, q.Methods, ids.method}, {&e.Accessors, q.Accessors, ids.mount}, {&e.Types, q.Types, ids.loginType},
		{&e.Groups, q.Groups, ids.group}, {&e.Entities, q.Entities, ids.entity},
	} {
		if list.sent == nil {
			continue
		}
		if *list.to, err = q.edit(e, *list.to, *list.sent, list.idOf); err != nil {
			return nil, err
		}
	}
	maps.DeleteFunc(e.Deleted, func(_, id string) bool { return !slices.Contains(e.Accessors, id) && !slices.Contains(e.Groups, id) })
	if q.Remove && len(e.Accessors)+len(e.Types)+len(e.Groups)+len(e.Entities) == 0 {
		return nil, engine.Invalid("the enforcement would cover nobody: delete it instead, with 'conclave user mfa disable'")
	}
	if len(e.Methods) == 0 || len(e.Accessors)+len(e.Types)+len(e.Groups)+len(e.Entities) == 0 {
		return nil, engine.Invalid("send mfa_method_ids, and one of auth_method_accessors, auth_method_types, identity_group_ids and identity_entity_ids")
	}
	return nil, c.Factors.PutRules(rules)
}

// edit returns one list of an enforcement after applying the request. An element may refer to something deleted, if it is already
// in the list.
func (q *enforcementRequest) edit(e *factors.Enforcement, old, sent []string, idOf func(string) (string, error)) (ids []string, err error) {
	const most = 1000
	tooLong := engine.Invalid("each list of an enforcement can have at most 1000 elements: use a group")
	switch {
	case len(sent) > most:
		return nil, tooLong
	case bool(q.Add && q.Remove):
		return nil, engine.Invalid("send add or remove, not both")
	case bool(q.Add || q.Remove):
		ids = slices.Clone(old)
	}
	for _, text := range sent {
		id := cmp.Or(controls.DeletedTarget(e, old, text), text)
		if !slices.Contains(old, id) {
			if id, err = idOf(text); err != nil {
				return nil, err
			}
		}
		switch {
		case bool(q.Remove) && !slices.Contains(old, id):
			return nil, engine.Invalid("an element to remove is not in the enforcement: read it to see what it covers")
		case bool(q.Remove):
			ids = sliceops.Remove(ids, id)
		case !slices.Contains(ids, id):
			ids = append(ids, id)
		}
	}
	if len(ids) > most {
		return nil, tooLong
	}
	return ids, nil
}

// idsOf turns the names in a request into what an enforcement stores.
type idsOf struct {
	c        *core.Call
	rules    *factors.Rules
	groups   *people.Groups
	entities *finder
}

func (i idsOf) method(text string) (string, error) {
	if m := i.rules.Method(text); m != nil {
		return m.ID, nil
	}
	return "", engine.Invalid("one of the MFA methods does not exist")
}

func (i idsOf) mount(text string) (string, error) {
	m, err := loginAt(i.c, text)
	if err != nil {
		return "", err
	}
	return m.Accessor, nil
}

func (i idsOf) loginType(text string) (string, error) {
	if b := i.c.Mounts.Cache.Catalog.Backend(mounts.AuthPrefix, text); b == nil || manifest.Of(b, nil, nil).Login.Users == manifest.Tokens {
		return "", engine.Invalid("one of the types is not an auth method: 'conclave auth enable --help' shows them")
	}
	return text, nil
}

func (i idsOf) group(text string) (string, error) {
	g, err := eitherGroup(i.groups, text)
	if err != nil {
		return "", err
	}
	return g.ID, nil
}

// entity stores an entity that exists only through its tokens. Otherwise it would vanish when its alias moves to another entity,
// and the enforcement would cover nobody.
func (i idsOf) entity(text string) (string, error) {
	who, err := i.entities.either(text)
	if err != nil {
		return "", err
	} else if who.Stored {
		return who.ID, nil
	}
	return who.ID, i.c.People.Save([]*people.Entity{who})
}
