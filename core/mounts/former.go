package mounts

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A mount remembers its former paths, because lease ids begin with them, and certificates and hosts have URLs with them. It keeps serving
// there the routes that its manifest selects.
//
// Invariant: once another mount takes such a path, the first is never served there again. Otherwise disabling the second would make
// hosts trust a CA that was moved away to replace it.

const maxFormerPaths = 8

// KeepsFormerPaths reports whether the feature level lets a move store the path that it leaves.
func (t *Tx) KeepsFormerPaths() bool {
	return t.View.FeatureLevel() >= levels.FormerPaths
}

// FormerPaths returns the former paths that a mount has after a move.
func FormerPaths(row *storev1.Mount, to string) []string {
	all := sliceops.Remove(append(slices.Clone(row.FormerPaths), row.Path), to)
	return all[max(0, len(all)-maxFormerPaths):]
}

// LeasePaths returns the other paths with which the ids of the mount's leases may begin. The usage id covers a move at feature level 8.
func (m *Mount) LeasePaths() []string {
	if first := m.UsageID(); first != m.Path && !slices.Contains(m.Row.FormerPaths, first) {
		return append([]string{first}, m.Row.FormerPaths...)
	}
	return m.Row.FormerPaths
}

// Current returns a path that may begin with one of LeasePaths as it is now.
func (m *Mount) Current(path string) string {
	for _, former := range m.LeasePaths() {
		if rest, in := strings.CutPrefix(path, former); in {
			return m.Path + rest
		}
	}
	return path
}

// Cedes returns the former paths at which the mount is no longer served once another one is at path.
func (m *Mount) Cedes(path string) []string {
	return slices.DeleteFunc(slices.Clone(m.Row.FormerPaths), func(former string) bool {
		return !m.Manifest.Serves(nil) || !strings.HasPrefix(former, path) && !strings.HasPrefix(path, former)
	})
}

// with returns the table's rows with a new or moved mount.
func (m *Table) with(changed *storev1.Mount) *storev1.MountTable {
	rows := slices.Clone(m.rows.Mounts)
	for i, row := range rows {
		if row.Id == changed.Id {
			rows[i] = changed
		} else if ceded := m.ByID[row.Id].Cedes(changed.Path); len(ceded) > 0 {
			rows[i] = txn.CloneMessage(row)
			rows[i].FormerPaths = sliceops.RemoveAll(rows[i].FormerPaths, ceded)
		}
	}
	if m.ByID[changed.Id] == nil {
		rows = append(rows, changed)
	}
	return &storev1.MountTable{Mounts: rows}
}

// Serving is Find for a request, which may also be served at a former path.
func (m *Table) Serving(verb engine.Verb, path string) (found *Mount, rest string) {
	if found, rest = m.Find(path); found != nil {
		return found, rest
	}
	for _, e := range m.ByPath {
		for _, former := range e.Row.FormerPaths {
			within, in := strings.CutPrefix(path, former)
			if !in || e.Routes == nil {
				continue
			}
			if match, _ := e.Routes.Find(verb, within); match.Route == nil || !e.Manifest.Serves(match.Route) {
				continue
			}
			if found != nil && found != e { // a restore has combined the mounts of two tables
				return nil, ""
			}
			found, rest = e, within
		}
	}
	return found, rest
}
