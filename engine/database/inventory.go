package database

import (
	"strings"

	"github.com/conclave-secrets/conclave/engine"
)

// The items of a mount are named by the paths that give them out: creds/NAME and static-creds/NAME.

var _ engine.Roster = (*Backend)(nil)

const usersDir = "creds"

// ItemAt implements engine.Inventory.
func (*Backend) ItemAt(_ map[string]string, path string) string {
	if dir, _, _ := strings.Cut(path, "/"); dir == usersDir || dir == credentialDir {
		return path
	}
	return ""
}

// ReadPath implements engine.Inventory.
func (*Backend) ReadPath(_ map[string]string, name string) string { return name }

// MetadataPath returns the path dir+rest of an item's role. A deny on it, or on the listing of roles, hides the item in reports.
func (b *Backend) MetadataPath(_ map[string]string, name string) (dir, rest string) {
	kind, role, _ := strings.Cut(name, "/")
	if kind == credentialDir {
		return statics.Path + "/", role
	}
	return b.roles().Path + "/", role
}

// ItemNames implements engine.Roster.
func (b *Backend) ItemNames(c *engine.Call) (names []string, err error) {
	for _, kind := range [][2]string{{b.roles().Dir, usersDir}, {statics.Dir, credentialDir}} {
		for name, err := range engine.RecordsIn(c, engine.Path{kind[0]}) {
			if err != nil {
				return nil, err
			}
			names = append(names, kind[1]+"/"+name)
		}
	}
	return names, nil
}

// Item implements engine.Inventory.
func (b *Backend) Item(c *engine.Call, path string) (*engine.Item, error) {
	dir, name, _ := strings.Cut(path, "/")
	if engine.CheckName("role", name) != nil {
		return nil, nil
	}
	switch dir {
	case usersDir:
		r, err := b.roles().Get(c, name)
		if err != nil || r == nil {
			return nil, err
		}
		return &engine.Item{Kind: engine.KindDynamic, Read: path, System: configDir + "/" + r.Config}, nil
	case credentialDir:
		item, err := b.statics().Kind().Describe(c, name)
		if item != nil {
			item.Read = path
		}
		return item, err
	}
	return nil, nil
}
