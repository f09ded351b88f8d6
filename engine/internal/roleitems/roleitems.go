// Package roleitems presents the roles of a mount as an engine.Roster. An item's name is the path that issues its credentials, such as
// creds/deploy.
package roleitems

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
)

// A Kind is a directory of roles.
type Kind struct {
	Creds   string // the first segment of the path that issues credentials
	Alias   string // another such segment; "": none
	Roles   string // the first segment of a role's path
	Records string // the directory of the records
	// Describe returns a role's item, without Read; nil: there is no such role.
	Describe func(c *engine.Call, role string) (*engine.Item, error)
}

// Kinds implements engine.Roster. A backend embeds it.
type Kinds []Kind

func (all Kinds) find(path string) (kind *Kind, role string) {
	dir, role, _ := strings.Cut(path, "/")
	i := slices.IndexFunc(all, func(k Kind) bool { return dir != "" && (dir == k.Creds || dir == k.Alias) })
	if i < 0 || engine.CheckName("role", role) != nil {
		return nil, ""
	}
	return &all[i], role
}

// ItemAt implements engine.Inventory.
func (all Kinds) ItemAt(_ map[string]string, path string) string {
	if kind, role := all.find(path); kind != nil {
		return kind.Creds + "/" + role
	}
	return ""
}

// IssuingWrites returns the paths at which a write issues the same dynamic credentials as path does.
func (all Kinds) IssuingWrites(path string) []string {
	switch kind, role := all.find(path); {
	case kind == nil || kind.Creds != dynamicDir:
		return nil
	case kind.Alias != "":
		return []string{kind.Creds + "/" + role, kind.Alias + "/" + role}
	}
	return []string{path}
}

// ReadPath implements engine.Inventory.
func (Kinds) ReadPath(_ map[string]string, name string) string { return name }

// MetadataPath returns the path dir+rest of an item's role. A deny on it, or on the listing of roles, hides the item in reports.
func (all Kinds) MetadataPath(_ map[string]string, name string) (dir, rest string) {
	if kind, role := all.find(name); kind != nil {
		return kind.Roles + "/", role
	}
	return all[0].Roles + "/", name
}

// ItemNames implements engine.Roster.
func (all Kinds) ItemNames(c *engine.Call) (names []string, _ error) {
	for _, kind := range all {
		for role, err := range engine.RecordsIn(c, engine.Path{kind.Records}) {
			if err != nil {
				return nil, err
			}
			names = append(names, kind.Creds+"/"+role)
		}
	}
	return names, nil
}

// Item implements engine.Inventory.
func (all Kinds) Item(c *engine.Call, name string) (*engine.Item, error) {
	kind, role := all.find(name)
	if kind == nil {
		return nil, nil
	}
	item, err := kind.Describe(c, role)
	if item != nil {
		item.Read = name
	}
	return item, err
}

const dynamicDir = "creds"

// Dynamic returns the kind of the roles whose credentials are issued at creds/NAME. system is the path of the mount's configuration.
func Dynamic[R any](roles engine.Records[R], alias, system string) Kind {
	return Kind{Creds: dynamicDir, Alias: alias, Roles: roles.Path, Records: roles.Dir, Describe: func(c *engine.Call, role string) (*engine.Item, error) {
		if r, err := roles.Get(c, role); err != nil || r == nil {
			return nil, err
		}
		return &engine.Item{Kind: engine.KindDynamic, System: system}, nil
	}}
}
