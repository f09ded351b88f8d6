package migrate

import (
	"cmp"
	"slices"
	"strings"
)

// unknownValue marks a template's value that only a login supplies.
const unknownValue = "<any "

// An actor is whoever logs in at one side: what it gets besides its role's policies, and the values for templates.
type actor struct {
	entity *identity
	groups []*identity
	login  alias
	// supplies reports whether a login gives its alias a metadata key.
	supplies func(key string) bool
}

// actors are the same client at both sides.
type actors struct {
	who      string // "" for a first login
	from, to actor
	// respelled means that the login's name differs in case from the entity's alias. Less access is then not worth a report.
	respelled bool
}

func (a actor) policies(role []string) []string {
	names := slices.Concat(role, a.entity.Policies)
	for _, g := range a.groups {
		names = append(names, g.Policies...)
	}
	return foldPolicies(names)
}

func foldPolicies(names []string) []string {
	folded := make([]string, 0, len(names))
	for _, name := range names {
		if name = strings.ToLower(strings.TrimSpace(name)); name != "" {
			folded = append(folded, name)
		}
	}
	slices.Sort(folded)
	return slices.Compact(folded)
}

// value returns the value of a template. The cluster knows the metadata of only the alias that has logged in.
func (a actor) value(name string, cluster bool) (string, bool) {
	if rest, ok := strings.CutPrefix(name, "identity.entity.aliases."); ok {
		accessor, field, _ := strings.Cut(rest, ".")
		at, own := a.entity.aliasAt(accessor), accessor == a.login.Accessor
		if own {
			at = &a.login
		}
		key, isMetadata := strings.CutPrefix(field, "metadata.")
		switch {
		case at == nil, isMetadata && cluster && !(own && a.supplies(key)):
			return "", false
		case isMetadata && own && at.Metadata[key] == "" && a.supplies(key):
			return unknownValue + key + ">", true
		case isMetadata:
			return fieldOf(field, at.ID, at.Name, at.Metadata)
		}
		return fieldOf(strings.TrimPrefix(field, "custom_"), at.ID, at.Name, at.Custom)
	}
	if field, ok := strings.CutPrefix(name, "identity.entity."); ok {
		return fieldOf(field, a.entity.ID, a.entity.Name, a.entity.Metadata)
	}
	for _, g := range a.groups {
		for _, prefix := range []string{"identity.groups.ids." + g.ID + ".", "identity.groups.names." + g.Name + "."} {
			if field, ok := strings.CutPrefix(name, prefix); ok {
				return fieldOf(field, g.ID, g.Name, g.Metadata)
			}
		}
	}
	return "", false
}

func fieldOf(field, id, name string, metadata map[string]string) (string, bool) {
	switch field {
	case "id":
		return id, true
	case "name":
		return name, true
	}
	value, there := metadata[strings.TrimPrefix(field, "metadata.")]
	return value, there
}

// suppliesMetadata reports whether logins at a mount give their alias a metadata key, according to the mount's configuration.
func suppliesMetadata(m mount, config fields, cluster bool) func(string) bool {
	return func(key string) bool {
		switch m.kind() {
		case "auth/token":
			return false
		case "auth/userpass":
			return cluster && key == "username"
		case "auth/github":
			return cluster && slices.Contains([]string{"username", "org", "credential_id"}, key)
		case "auth/ldap":
			return key == "name"
		case "auth/cert":
			return config["enable_identity_alias_metadata"] == true || cluster && key == "cert_name"
		case "auth/approle":
			return !cluster || config["secret_id_metadata_in_templates"] == true || key == "role_name"
		}
		return true
	}
}

// actorsAt returns who can log in at a mount: a new client, one in each external group, and each entity with an alias there.
func (p *pass) actorsAt(m mount, d directories, fromConfig, toConfig fields) []actors {
	accessor := p.accessors[m.Accessor]
	aliased := func(set identities) map[aliasKey]*identity {
		index := map[aliasKey]*identity{}
		for _, i := range set.all {
			for _, a := range i.Aliases {
				index[p.keyOf(a.Accessor, a.Name)] = i
			}
		}
		return index
	}
	entities, groups := aliased(d.to.entities), aliased(d.to.groups)
	if m.kind() == "auth/gcp" && (fromConfig["iam_alias"] != "unique_id" || fromConfig["gce_alias"] != "instance_id") {
		clear(entities) // Vault's aliases are role ids, so no login finds its entity
	}
	// pair takes the source's groups that have the entity as a direct member.
	pair := func(who string, e *identity, login alias, direct []*identity) actors {
		here, hereLogin := &identity{ID: unknownValue + "entity id>", Name: unknownValue + "entity name>"}, login
		e = cmp.Or(e, here)
		if stored := entities[p.keyOf(accessor, login.Name)]; stored != nil {
			here, hereLogin = stored, *stored.aliasAt(accessor)
		}
		hereLogin.Accessor, hereLogin.Metadata = accessor, login.Metadata
		hereDirect := slices.DeleteFunc(slices.Clone(d.to.parents[here.ID]), func(g *identity) bool { return g.Type != "internal" })
		for _, g := range direct {
			// The cluster applies an external group only to logins at the group's own mount.
			if a := g.aliasAt(m.Accessor); a != nil && groups[p.keyOf(accessor, a.Name)] != nil {
				hereDirect = append(hereDirect, groups[p.keyOf(accessor, a.Name)])
			}
		}
		return actors{who: who, from: actor{e, d.from.withParents(direct), login, suppliesMetadata(m, fromConfig, false)},
			to: actor{here, d.to.withParents(hereDirect), hereLogin, suppliesMetadata(m, toConfig, true)}}
	}
	first := alias{ID: unknownValue + "alias id>", Name: unknownValue + "alias name>", Accessor: m.Accessor}
	all := []actors{pair("", nil, first, nil)}
	for _, g := range d.from.groups.all {
		if g.aliasAt(m.Accessor) != nil {
			all = append(all, pair("a member of the group "+g.Name, nil, first, []*identity{g}))
		}
	}
	for _, e := range d.from.entities.all {
		if a := e.aliasAt(m.Accessor); a != nil {
			all = append(all, pair("the entity "+e.Name, e, *a, d.from.parents[e.ID]))
			other := *a
			if slices.Contains([]string{"auth/jwt", "auth/cert"}, m.kind()) && !fromVault(accessor) {
				other.Name = unknownValue + "case of " + a.Name + ">"
				variant := pair("the entity "+e.Name+", with other capitals in its name,", e, other, d.from.parents[e.ID])
				variant.respelled = true
				all = append(all, variant)
			}
		}
	}
	return all
}
