package manifest

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A Shortcut declares that some routes reveal or change the same thing as other operations. The pipeline checks those too, so that a
// policy whose author did not know the routes still forbids what it was meant to.
type Shortcut struct {
	// Routes are patterns, as in the type Routes.
	Routes []string
	Scope  Scope
	// Operations apply to each request. In their paths, {name} stands for that variable of the route.
	Operations []Operation
	// Of, if set, returns further operations that depend on the request's fields or on stored data. request is the handler's. Of
	// leaves it to the handler to reject an invalid one.
	Of func(c *engine.Call, request any) ([]Operation, error)
}

// A Scope says how far the caller's rules for a shortcut's operations apply to it. A restriction is a deny, a condition (MFA, a
// reason, approvals, response wrapping or parameter constraints), or a more specific rule that withholds the capability
// that a wildcard of the caller grants.
//
// If only a wildcard in a policy that was written for Vault grants the route, the operations must be granted too.
type Scope uint8

const (
	// Restricted means that the restrictions on the operations apply.
	Restricted Scope = iota
	// Granted means that the caller must be allowed the operations.
	Granted
	// UnlessNamed is Restricted, unless a rule of the caller's own policies names the route. It is for a route that does only a part
	// of what the operations do, and that is meant to be granted without them.
	UnlessNamed
	// GrantedToRoles is Granted if only a built-in role grants the route, and otherwise checks nothing. It is for Vault's own routes,
	// on which all other policies keep Vault's semantics.
	GrantedToRoles
	// Filtered means that the handler omits what is denied, so no restriction rejects the request.
	Filtered
	// Alias is for a route of Vault's that has the same result as another, so the operations need never be granted. Their restrictions
	// apply, except those of a rule that covers the route too. If a rule of the caller's own spells the last word of the route's path,
	// none applies: a policy may allow issue and deny sign.
	Alias
)

// An Operation is a request that a shortcut amounts to.
type Operation struct {
	Verb engine.Verb
	// Path is in the mount, unless it begins with a slash. With + or *, as in a policy, the operation is on every path that matches.
	Path string
	// Creates means that a write needs the capability create instead of update.
	Creates bool
	// Parameters are the operation's fields. With Forwards they are changes to those of the request, and nil removes one.
	Parameters map[string]any
	Forwards   bool
}

// AnyValue is the value of a parameter that the request does not determine. It violates every constraint that lists values.
type AnyValue struct{}

// ShortcutsOf returns the shortcuts that one of the mount's routes is.
func (m *Manifest) ShortcutsOf(r *engine.Route) []*Shortcut {
	return m.shortcuts[routeKey{r.Verb, r.Path}]
}

func shortcutsByRoute(all []Shortcut, routes []engine.Route) map[routeKey][]*Shortcut {
	byRoute := map[routeKey][]*Shortcut{}
	for _, r := range routes {
		for i := range all {
			key := (routeKey{r.Verb, r.Path})
			if all[i].pattern(&r) != "" {
				byRoute[key] = append(byRoute[key], &all[i])
			}
		}
	}
	return byRoute
}

// pattern returns the pattern that matches a route, or "".
func (s *Shortcut) pattern(r *engine.Route) string {
	_, pattern := Match(Routes{Other: s.Routes}, *r)
	return pattern
}

// Name returns the path in the mount with which a policy rule must begin to name a route, such as "early-renewals". For an Alias it
// returns the segment that the rule must contain, such as "issue".
func (s *Shortcut) Name(r *engine.Route) string {
	_, path := cutVerb(s.pattern(r))
	if s.Scope == Alias {
		path = strings.TrimSuffix(path, "/+")
		return path[strings.LastIndex(path, "/")+1:]
	}
	name, _, _ := strings.Cut(path, "/+")
	return name
}

// Resolve returns the operations of a request to a route.
func (s *Shortcut) Resolve(c *engine.Call, r *engine.Route, request any) ([]Operation, error) {
	var values []string
	sent := strings.Split(strings.TrimSuffix(strings.TrimPrefix(c.Path, c.Mount.Path), "/"), "/")
	for i, segment := range strings.Split(r.Path, "/") {
		if name, variable := engine.Variable(segment); variable {
			value := sent[min(i, len(sent)):]
			if !strings.ContainsAny(segment, ".*") {
				value = sliceops.First(value, 1)
			}
			values = append(values, "/{"+name+"}", strings.Join(append([]string{""}, value...), "/"))
		}
	}
	all, fill := slices.Clone(s.Operations), strings.NewReplacer(values...)
	for i := range all {
		all[i].Path = fill.Replace(all[i].Path)
	}
	if s.Of == nil {
		return all, nil
	}
	more, err := s.Of(c, request)
	return append(all, more...), err
}

// AliasOf declares that the routes with a pattern have the same result as a write of the same fields to a path.
func AliasOf(path string, routes ...string) Shortcut {
	return Shortcut{Routes: routes, Scope: Alias, Operations: []Operation{{Verb: engine.VerbWrite, Path: path, Forwards: true}}}
}

// IssueAsSign declares that routes that generate a key and certify it amount to sign/{role}, which takes the key in a field. The
// reverse does not hold, because sign returns no private key.
func IssueAsSign(field string, routes ...string) Shortcut {
	s := AliasOf("sign/{role}", routes...)
	s.Operations[0].Parameters = map[string]any{field: AnyValue{}, "key_type": nil, "key_bits": nil, "private_key_format": nil}
	return s
}

// RotationStatus declares that the routes below rotation/ show a part of the static roles in dir.
func RotationStatus(dir string) []Shortcut {
	return []Shortcut{
		{Routes: []string{"list rotation"}, Scope: UnlessNamed, Operations: []Operation{{Verb: engine.VerbList, Path: dir}}},
		{Routes: []string{"read rotation/+"}, Scope: UnlessNamed, Operations: []Operation{{Verb: engine.VerbRead, Path: dir + "/{name}"}}},
	}
}

// StaticRoles is RotationStatus, and declares that whoever may not change a role in dir may not keep its old credential valid either.
func StaticRoles(dir string) []Shortcut {
	undo := Shortcut{Routes: []string{"undo-rotation/+"}, Scope: UnlessNamed, Operations: []Operation{{Verb: engine.VerbWrite, Path: dir + "/{name}"}}}
	return append(RotationStatus(dir), undo)
}

// Unlock declares that users/NAME/unlock does what Vault's route below sys/locked-users does.
func Unlock() Shortcut {
	return Shortcut{Routes: []string{"users/+/unlock"}, Scope: UnlessNamed, Of: func(c *engine.Call, _ any) ([]Operation, error) {
		name, _, _ := strings.Cut(strings.TrimPrefix(c.Path, c.Mount.Path+"users/"), "/")
		return []Operation{{Verb: engine.VerbWrite, Path: "/sys/locked-users/" + c.Mount.Accessor + "/unlock/" + strings.ToLower(name)}}, nil
	}}
}
