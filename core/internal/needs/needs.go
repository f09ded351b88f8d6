// Package needs follows the references between records that the manifests declare in Data.Needs. Deletions, their dry runs, restores
// and diagnose all use it.
//
// It keeps no index, which a restore could outdate. A search reads only the kinds of records that can refer to its target, and no secrets.
//
// Start at Each.
package needs

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// A Record is one end of a reference.
type Record struct {
	Kind, Path string // as users know it
	Key        fsm.Key
}

// A Need says that From stops working without To, which may not exist.
type Need struct{ From, To Record }

// Each visits all references.
func Each(t *mounts.Tx, visit func(Need) error) error {
	table, err := t.Table()
	if err != nil {
		return err
	}
	return search(t, table, table.IDs(), "", visit)
}

// eachTo visits the references to those kinds of a mount's records that have one of the keys.
func eachTo(t *mounts.Tx, m *mounts.Mount, keys []fsm.Key, visit func(Need) error) error {
	table, err := t.Table()
	for _, d := range m.Manifest.Data {
		if err != nil || d.Path == "" {
			continue
		}
		var prefix fsm.Key
		switch prefix, err = (kind{m, d}).prefix(t); {
		case err != nil || !slices.ContainsFunc(keys, func(key fsm.Key) bool { return bytes.HasPrefix(key, prefix) }):
		case m.Path == mounts.SystemPath:
			err = search(t, table, table.IDs(), "/"+d.Path, visit)
		default:
			err = search(t, table, []string{m.ID}, d.Path, visit)
		}
	}
	return err
}

// search visits the references from some mounts to one kind of Data.Needs, or with "" to any.
func search(t *mounts.Tx, table *mounts.Table, ids []string, to string, visit func(Need) error) error {
	defer unguarded.Read(t.Tx, unguarded.Informational)()
	for _, id := range ids {
		m := table.ByID[id]
		for _, d := range m.Manifest.Data {
			for _, field := range slices.Sorted(maps.Keys(d.Needs)) {
				if m.Row.Ending || to != "" && to != d.Needs[field] {
					continue
				}
				if err := (kind{m, d}).each(t, field, kindAt(table, m, d.Needs[field]), visit); err != nil {
					return fmt.Errorf("reading %s%s: %w", m.Path, d.Path, err)
				}
			}
		}
	}
	return nil
}

// A kind is the records of one declaration in a mount.
type kind struct {
	mount *mounts.Mount
	manifest.Data
}

func kindAt(table *mounts.Table, m *mounts.Mount, path string) kind {
	path, system := strings.CutPrefix(path, "/")
	if system {
		m, _ = table.Find(mounts.SystemPath)
	}
	return kind{m, m.Manifest.Data[slices.IndexFunc(m.Manifest.Data, func(d manifest.Data) bool { return d.Path == path })]}
}

func (k kind) prefix(t *mounts.Tx) (fsm.Key, error) {
	if k.Spaces != nil {
		return k.Spaces, nil
	}
	return t.Prefix(k.mount.ID, k.Dir)
}

// record returns the one with a name.
func (k kind) record(t *mounts.Tx, name string) (r Record, err error) {
	r = (Record{Kind: k.Kind, Path: k.mount.Path + k.Path + "/" + name})
	if k.Resolve != nil {
		stored, err := k.Resolve(t.Engines.Enter(k.mount.ID), name)
		if err != nil {
			return r, err
		}
		name = cmp.Or(stored, name)
	}
	if k.Spaces != nil {
		r.Key, err = t.Barrier.Blind(fsm.Space(k.Spaces[0]), []string{name})
	} else {
		r.Key, err = t.Prefix(k.mount.ID, append(slices.Clone(k.Dir), name))
	}
	return r, err
}

func (k kind) each(t *mounts.Tx, field string, to kind, visit func(Need) error) error {
	own, err := k.prefix(t)
	if err != nil {
		return err
	}
	return txn.Each(t.View, fsm.Records, own, func(key fsm.Key) error {
		_, value, errValue := t.Read(key)
		segments, err := t.Barrier.Unblind(txn.SpaceSecret, key)
		var fields engine.Object
		var name string
		if err := cmp.Or(errValue, err); err != nil || value == nil {
			return err
		}
		if err := engine.DecodeJSON(value, &fields); err != nil || fields[field] == nil {
			return err
		}
		if err := json.Unmarshal(fields[field], &name); err != nil || name == "" {
			return err
		}
		target, err := to.record(t, name)
		if err != nil {
			return err
		}
		return visit(Need{Record{k.Kind, k.mount.Path + k.NameOf(segments[1:]), slices.Clone(key)}, target})
	})
}

// Violations asks the features of sys/ where their invariants are broken, with the secrets of content.
func Violations(ctx context.Context, t, content *mounts.Tx) (all []manifest.Reference, _ error) {
	table, err := t.Table()
	if err != nil {
		return nil, err
	}
	system, _ := table.Find(mounts.SystemPath)
	for _, part := range system.Manifest.Parts {
		if part.Violations == nil {
			continue
		}
		found, err := part.Violations(t.Call(ctx, system), content.Engines.Enter)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}
