package usage

import "github.com/conclave-secrets/conclave/core/mounts"

// Names and paths are stored with the usage id of their mount (mounts.Table.UsagePath). This file translates them for display.

// CurrentReaders is ReadersOf with the names that the readers have now.
func CurrentReaders(t *mounts.Tx, mountID, path string) (*Readers, error) {
	r, err := ReadersOf(t.Tx, mountID, path)
	if err != nil || len(r.List) == 0 {
		return r, err
	}
	table, err := t.Table()
	if err != nil {
		return r, err
	}
	for i := range r.List {
		r.List[i].Who = table.CurrentName(r.List[i].Who)
	}
	return r, nil
}

// CurrentIdentity is IdentityOf for a display name. The result has the current name and paths.
func CurrentIdentity(t *mounts.Tx, who string) (*Identity, error) {
	table, err := t.Table()
	if err != nil {
		return nil, err
	}
	i, err := IdentityOf(t.Tx, table.UsageName(who))
	if err == nil && i != nil {
		i.FollowMoves(table)
	}
	return i, err
}

// FollowMoves replaces the stored name and paths with the current ones.
func (i *Identity) FollowMoves(table *mounts.Table) {
	i.Who = table.CurrentName(i.Who)
	for n := range i.Paths {
		i.Paths[n].Path = table.CurrentPath(i.Paths[n].Path)
	}
}
