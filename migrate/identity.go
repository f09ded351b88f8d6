package migrate

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

const (
	entityDir = "identity/entity/name/"
	groupDir  = "identity/group/name/"
)

// identities copies the entities, and then each group after its member groups.
func (p *pass) identities(ctx context.Context) {
	if !p.enters(entityDir) && !p.enters(groupDir) {
		return
	}
	d, err := p.directories(ctx)
	if err != nil {
		p.note(ctx, Entities, "identity/", false, err)
		return
	}
	p.each(ctx, slices.Collect(maps.Keys(d.from.entities.byID)), func(id string) {
		if from := d.from.entities.byID[id]; p.wants(entityDir + from.Name) {
			changed, err := p.entity(ctx, from, d.to.entities.match(from))
			p.note(ctx, Entities, entityDir+from.Name, changed, err)
		}
	})
	visited := map[*identity]bool{}
	var visit func(*identity)
	visit = func(from *identity) {
		if from == nil || visited[from] || !p.wants(groupDir+from.Name) || ctx.Err() != nil {
			return
		}
		visited[from] = true
		for _, id := range from.Groups {
			visit(d.from.groups.byID[id])
		}
		changed, err := p.group(ctx, d, from, d.to.groups.match(from))
		p.note(ctx, Groups, groupDir+from.Name, changed, err)
	}
	for _, g := range d.from.groups.all {
		visit(g)
	}
	p.extraIdentities(d)
	if p.Mode == Copy {
		p.people.to = nil
	}
}

func (p *pass) entity(ctx context.Context, from, to *identity) (bool, error) {
	send, differs := fields{"disabled": from.Disabled}, []string{}
	switch {
	case to == nil || to.Disabled == from.Disabled:
	case to.Disabled:
		send["disabled"] = true
		p.leave(entityDir+from.Name, "it is disabled only in the cluster, and stays so",
			"If it should log in again, use 'conclave user entity write NAME --disabled=false'.")
	default:
		differs = append(differs, "disabled")
	}
	return p.identity(ctx, "entity", from, to, send, differs)
}

func (p *pass) group(ctx context.Context, d directories, from, to *identity) (bool, error) {
	send, differs := fields{"type": from.Type}, []string{}
	if to != nil && to.Type != from.Type {
		differs = append(differs, "type")
	}
	has := cmp.Or(to, &identity{})
	for _, list := range []struct {
		field       string
		there, here identities
		from, to    []string
	}{
		{"member_entity_ids", d.from.entities, d.to.entities, from.Entities, has.Entities},
		{"member_group_ids", d.from.groups, d.to.groups, from.Groups, has.Groups},
	} {
		if from.Type != "internal" { // external groups get their members from a provider at each login
			break
		}
		members := references(list.from, list.there, list.here)
		send[list.field] = members
		if to != nil && !sameSet(members, list.to) {
			differs = append(differs, list.field)
		}
	}
	return p.identity(ctx, "group", from, to, send, differs)
}

// references translates the source's ids. Something that the snapshot of the cluster lacks is referred to by name, because this pass
// may have created it since.
func references(ids []string, there, here identities) []string {
	out := []string{}
	for _, id := range ids {
		if from := there.byID[id]; from != nil {
			out = append(out, cmp.Or(here.match(from), &identity{ID: from.Name}).ID)
		}
	}
	return out
}

func sameSet(a, b []string) bool {
	return slices.Equal(sliceops.SortedSet(a), sliceops.SortedSet(b))
}

// identity writes an entity or a group, and then its aliases. send and differs are about the fields that only its kind has.
func (p *pass) identity(ctx context.Context, kind string, from, to *identity, send fields, differs []string) (bool, error) {
	byName := "identity/" + kind + "/name/" + from.Name
	path := byName
	send["metadata"], send["policies"] = orEmpty(from.Metadata), append([]string{}, from.Policies...)
	if to == nil {
		if !fitsPath(from.Name) {
			path, send["name"] = "identity/"+kind, from.Name
		}
		p.keepID(send, "import_id", from.ID)
	} else {
		path, send["name"] = "identity/"+kind+"/id/"+to.ID, from.Name
		for field, same := range map[string]bool{"name": strings.EqualFold(from.Name, to.Name), "metadata": maps.Equal(from.Metadata, to.Metadata),
			"policies": sameSet(foldPolicies(from.Policies), to.Policies)} {
			if !same {
				differs = append(differs, field)
			}
		}
		if to.ID != from.ID {
			p.leave(byName, "it has another id in the cluster, which affects Terraform's state and templates with ids",
				"To keep the id, delete it in the cluster and migrate again with a root token.")
		}
	}
	aliases, changes := p.aliases(byName, from, to)
	if changes {
		differs = append(differs, "aliases")
	}
	if to != nil && len(differs)+len(aliases) == 0 {
		return false, nil
	}
	slices.Sort(differs)
	return p.settle(byName, strings.Join(differs, ", "), func() error {
		err := p.target.write(ctx, path, send)
		for _, a := range aliases {
			a["canonical_id"] = from.Name
			if err == nil {
				err = p.target.write(ctx, "identity/"+kind+"-alias", a)
			}
		}
		return err
	})
}

// fitsPath reports whether a name can be the end of a path. One such as /shop/ops cannot.
func fitsPath(name string) bool {
	_, err := engine.ParsePath(name, 0)
	return err == nil
}

func orEmpty(m map[string]string) map[string]string {
	if m == nil {
		return map[string]string{}
	}
	return m
}

// keepID asks the cluster to keep an id or an accessor, which only a root token may do.
func (p *pass) keepID(send fields, field, id string) {
	if p.root && id != "" {
		send[field] = id
	}
}

// aliases returns the writes that give to the aliases of from, and whether one of them changes an existing alias.
func (p *pass) aliases(path string, from, to *identity) (writes []fields, changes bool) {
	for _, a := range from.Aliases {
		accessor, known := p.accessors[a.Accessor]
		if !known {
			p.leave(path, "it has an alias at an auth method that the cluster lacks", "Give it an alias at the auth method that replaces that one.")
			continue
		}
		send := fields{"name": a.Name, "mount_accessor": accessor}
		if from.Type == "" {
			send["custom_metadata"] = orEmpty(a.Custom)
		}
		var has *alias
		if to != nil {
			if has = to.aliasAt(accessor); has == nil && from.Type != "" && len(to.Aliases) > 0 { // a group has only one
				has = &to.Aliases[0]
			}
		}
		switch {
		case has == nil:
			p.keepID(send, "import_id", a.ID)
		case p.keyOf(accessor, a.Name) == p.keyOf(has.Accessor, has.Name) && maps.Equal(a.Custom, has.Custom):
			continue
		default:
			send["id"], changes = has.ID, true
		}
		writes = append(writes, send)
	}
	return writes, changes
}

// An aliasKey is equal for two aliases that the cluster does not tell apart.
type aliasKey struct{ accessor, name string }

// fromVault reports whether an auth mount of the cluster has kept its accessor. Its aliases then match in any case, as in Vault.
func fromVault(accessor string) bool { return strings.HasPrefix(accessor, "auth_") }

// keyOf takes an accessor of the cluster.
func (p *pass) keyOf(accessor, name string) aliasKey {
	if folder, ok := p.Backends[p.counterparts[accessor].backend()].(engine.Folder); ok {
		name = folder.Fold(name)
	} else if fromVault(accessor) {
		name = strings.ToLower(name)
	}
	return aliasKey{accessor, name}
}
