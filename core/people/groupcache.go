package people

import (
	"bytes"
	"hash/maphash"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/seal"
)

// Each write of groups also stores which groups the last few writes have changed. So a node updates its cache by reading only those.
//
// Invariant: the journal is used only if it was written at the revision of its space. After a write that did not extend it, such as a
// restore, each node reads all groups once.

// journalKey is the record of the journal.
var journalKey = fsm.Key{byte(txn.SpaceGroup), 2}

// A change is one write of groups. A journal is a list of consecutive changes, the oldest first.
type change struct {
	Before fsm.Revision `json:"before"` // of the space
	Keys   []fsm.Key    `json:"keys"`   // of the groups that were written or deleted
}

const (
	journalLength = 16 // changes
)

// changedSince returns the keys that a journal lists after a revision. ok is false if it does not have that revision.
func changedSince(journal []change, revision fsm.Revision) (keys []fsm.Key, ok bool) {
	for _, c := range journal {
		if ok = ok || c.Before == revision; ok {
			keys = append(keys, c.Keys...)
		}
	}
	return keys, ok
}

// stageJournal stages the journal with all groups that the batch changes so far. s are the groups of the view.
func (t *Tx) stageJournal(s *Groups) error {
	if t.View.FeatureLevel() < levels.GroupJournal {
		return nil
	}
	t.Batch.Operations = slices.DeleteFunc(t.Batch.Operations, func(op fsm.Operation) bool { return bytes.Equal(op.Key, journalKey) })
	next := change{Before: s.revision}
	for _, op := range t.Batch.Operations {
		if bytes.HasPrefix(op.Key, groupRows.prefix()) {
			next.Keys = append(next.Keys, op.Key)
		}
	}
	value, err := t.Encode(slices.Concat(s.journal[max(0, len(s.journal)+1-journalLength):], []change{next}))
	if err != nil {
		return err
	}
	return t.Put(journalKey, value, nil)
}

// readJournal returns the journal that ends at a revision, or nil.
func (t *Tx) readJournal(revision fsm.Revision) (journal []change, err error) {
	r, err := t.View.Record(journalKey)
	if err != nil || r == nil || r.Revision != revision {
		return nil, err
	}
	value, err := t.OpenSealed(seal.TableRecord, journalKey, 0, r.Value)
	if err != nil {
		return nil, err
	}
	err = engine.DecodeJSON(value, &journal)
	return journal, err
}

// loadGroups returns the groups of the view. It derives them from cached if it can, which may be nil, older or newer.
func (t *Tx) loadGroups(revision fsm.Revision, cached *Groups) (*Groups, error) {
	journal, err := t.readJournal(revision)
	if err != nil {
		return nil, err
	}
	s := &Groups{}
	var keys []fsm.Key
	var related bool
	if cached != nil {
		if keys, related = changedSince(journal, cached.revision); !related {
			keys, related = changedSince(cached.journal, revision)
		}
	}
	if related {
		*s = *cached
		s.All = slices.Clone(s.All)
	} else if err := txn.Each(t.View, fsm.Records, groupRows.prefix(), func(key fsm.Key) error { keys = append(keys, key); return nil }); err != nil {
		return nil, err
	}
	s.revision, s.journal = revision, journal
	s.index.owned, s.around.owned = [shards]bool{}, [shards]bool{}
	for _, key := range keys {
		g := &Group{}
		if there, err := t.peek(key, g); err != nil {
			return nil, err
		} else if !there {
			g = nil
		}
		s.replace(key, g)
	}
	return s, nil
}

// A lookup is one way to find a group.
type lookup struct {
	by   lookupKind
	text string
}

type lookupKind byte

const (
	atKey lookupKind = iota
	atID
	atName
	atAlias
	atAliasID
)

// lookups returns all ways to find a group, which may be nil.
func (g *Group) lookups(key fsm.Key) []lookup {
	if g == nil {
		return nil
	}
	all := []lookup{{atKey, string(key)}, {atID, g.ID}, {atName, strings.ToLower(g.Name)}}
	if g.Alias != nil {
		all = append(all, lookup{atAlias, g.Alias.loginKey()}, lookup{atAliasID, g.Alias.ID})
	}
	return all
}

// members returns the ids of the entities and groups in a group, which may be nil.
func (g *Group) members() map[string]bool {
	ids := map[string]bool{}
	if g != nil {
		for _, id := range slices.Concat(g.Entities, g.Groups) {
			ids[id] = true
		}
	}
	return ids
}

// replace sets the group at a key, or removes it if next is nil. Another group may already have taken over its name or alias.
func (s *Groups) replace(key fsm.Key, next *Group) {
	old := s.index.get(lookup{atKey, string(key)})
	for _, l := range old.lookups(key) {
		if s.index.get(l) == old {
			delete(s.index.edit(l), l)
		}
	}
	for _, l := range next.lookups(key) {
		s.index.edit(l)[l] = next
	}
	before, after := old.members(), next.members()
	for id := range before {
		if after[id] {
			delete(after, id)
		} else if rest := slices.DeleteFunc(slices.Clone(s.around.get(id)), func(parent string) bool { return parent == old.ID }); len(rest) > 0 {
			s.around.edit(id)[id] = rest
		} else {
			delete(s.around.edit(id), id)
		}
	}
	for id := range after {
		s.around.edit(id)[id] = append(slices.Clip(s.around.get(id)), next.ID)
	}
	if old != nil {
		at, _ := slices.BinarySearchFunc(s.All, old, byName)
		s.All = slices.Delete(s.All, at, at+1)
	}
	if next != nil {
		at, _ := slices.BinarySearchFunc(s.All, next, byName)
		s.All = slices.Insert(s.All, at, next)
	}
}

// A sharedMap is a map whose copies share the shards that they have not changed. After copying one, clear owned.
type sharedMap[K comparable, V any] struct {
	shards [shards]map[K]V
	owned  [shards]bool // no other copy has the shard
}

const shards = 512

var shardSeed = maphash.MakeSeed()

func (m *sharedMap[K, V]) get(key K) V {
	return m.shards[maphash.Comparable(shardSeed, key)%shards][key]
}

// edit returns the shard of a key, which the caller may change.
func (m *sharedMap[K, V]) edit(key K) map[K]V {
	n := maphash.Comparable(shardSeed, key) % shards
	if !m.owned[n] {
		own := make(map[K]V, len(m.shards[n])+1)
		maps.Copy(own, m.shards[n])
		m.shards[n], m.owned[n] = own, true
	}
	return m.shards[n]
}
