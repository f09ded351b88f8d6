package leases

import (
	"bytes"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
)

// A lease keeps its id when its mount moves, because its holder renews it by that id. It also has an alias below the mount's current path.
//
// Example: aws/ moves to cloud/, and a new mount takes aws/. The prefix cloud/creds/ci has the lease aws/creds/ci/X of the first mount, as
// cloud/creds/ci/X, but no lease of the new one.

// A selection is the leases below a prefix, by their ids or their aliases.
type selection struct {
	own   fsm.Key // the prefix of those whose ids match
	moved []alias
	scan  fsm.Key // a prefix of all of them
}

// An alias selects the leases of a mount below one of its former paths.
type alias struct {
	mount  *mounts.Mount
	former string
	prefix fsm.Key
}

func issuedBy(m *mounts.Mount, l *fsm.Lease) bool {
	return l != nil && (bytes.Equal(l.Tally, mounts.LeaseTally(m.ID)) || bytes.HasPrefix(l.Effect, mounts.Effects(m.ID)))
}

// selectLeases omits former paths without leases, unless a listing continues whose cursor may be in one.
func (t *Tx) selectLeases(dir engine.Path, cursor []byte) (s selection, err error) {
	if s.own, err = t.Barrier.BlindPrefix(txn.SpaceLease, dir); err != nil {
		return s, err
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return s, err
	}
	s.scan = s.own
	asked := dir.String() + "/"
	for _, m := range table.ByPath {
		if !strings.HasPrefix(asked, m.Path) && !strings.HasPrefix(m.Path, asked) {
			continue
		}
		for _, former := range m.LeasePaths() {
			prefix, err := t.Barrier.BlindPrefix(txn.SpaceLease, strings.Split(strings.TrimSuffix(former+asked[min(len(asked), len(m.Path)):], "/"), "/"))
			if err != nil {
				return s, err
			}
			used, err := txn.Any(t.View.Keys(fsm.Leases, prefix))
			if err != nil {
				return s, err
			}
			if used || len(cursor) > 0 {
				s.moved, s.scan = append(s.moved, alias{m, former, prefix}), fsm.Key{byte(txn.SpaceLease)}
			}
		}
	}
	return s, nil
}

// lease is fsm.View.Lease, but returns nil for a lease that is not selected. via is nil if it is selected by its id.
func (s selection) lease(v *fsm.View, key fsm.Key) (l *fsm.Lease, usable bool, via *alias, err error) {
	if bytes.HasPrefix(key, s.own) {
		l, usable, err = v.Lease(key)
		return l, usable, nil, err
	}
	for i, a := range s.moved {
		if bytes.HasPrefix(key, a.prefix) {
			if l, usable, err = v.Lease(key); err != nil || issuedBy(a.mount, l) {
				return l, usable, &s.moved[i], err
			}
		}
	}
	return nil, false, nil, nil
}

// revokeAliases revokes the leases that are selected by their aliases: one by one if another mount shares their prefix.
func (t *Tx) revokeAliases(s selection) error {
	table, err := t.Mounts.Table()
	if err != nil {
		return err
	}
	for _, a := range s.moved {
		var ends []*fsm.Batch
		other, _ := table.Find(a.former)
		shared := other != nil
		err := txn.Each(t.View, fsm.Leases, a.prefix, func(key fsm.Key) error {
			l, _, err := t.View.Lease(key)
			if err == nil && l != nil && l.Alive(t.View.Time()) {
				if issuedBy(a.mount, l) {
					ends = append(ends, &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpRevokeLease, Key: slices.Clone(key)}}})
				} else {
					shared = true
				}
			}
			return err
		})
		if err != nil {
			return err
		}
		if shared {
			CommitFirst(t, ends)
		} else {
			t.Stage(fsm.Operation{Kind: fsm.OpRevokePrefix, Key: a.prefix})
		}
	}
	return nil
}

// byAlias reads the lease that has an alias; nil: there is none.
func (t *Tx) byAlias(id string) (key fsm.Key, l *fsm.Lease, usable bool, err error) {
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, nil, false, err
	}
	if m, rest := table.Find(id); rest != "" {
		for _, former := range m.LeasePaths() {
			if key, err = t.leaseKey(former + rest); err == nil {
				l, usable, err = t.View.Lease(key)
			}
			if err != nil || issuedBy(m, l) {
				return key, l, usable, err
			}
		}
	}
	return nil, nil, false, nil
}

// tokenPaths returns the path at which a token was created, and its alias if its auth method has moved since.
func tokenPaths(m *mounts.Mount, path string) []string {
	if m == nil {
		return []string{path}
	}
	return []string{path, m.Current(path)}
}
