package fsm

import (
	"errors"
	"fmt"

	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/consensus/lineage"
	"github.com/conclave-secrets/conclave/internal/consensus/noderoster"
)

// Two rows describe the cluster rather than its contents: the list of removed nodes, and the beginnings of the latest terms. They
// follow from Raft's own entries and terms, so no batch can change them, and a restore keeps them. Each is a format byte, followed
// by the form that its package defines.
var (
	rosterKey  = []byte{tableConsensus, 'r'}
	lineageKey = []byte{tableConsensus, 'l'}
)

// consensusRows are those rows, decoded. An absent row is its zero value.
type consensusRows struct {
	roster  noderoster.Roster
	lineage lineage.Lineage
}

func readConsensus(from getter) (rows consensusRows, err error) {
	for _, k := range [][]byte{rosterKey, lineageKey} {
		v, ok, err := from.Get(k)
		if err != nil {
			return rows, err
		}
		if !ok {
			continue
		}
		if err := rows.decode(k, v); err != nil {
			return rows, err
		}
	}
	return rows, nil
}

// decode sets the field that belongs to the row k.
func (c *consensusRows) decode(k, v []byte) (err error) {
	r := openRow(v)
	switch string(k) {
	case string(rosterKey):
		c.roster, err = noderoster.Decode(r.rest())
	case string(lineageKey):
		c.lineage, err = lineage.Decode(r.rest())
	default:
		err = fmt.Errorf("key %q %w", k, errRow)
	}
	return errors.Join(err, r.end("consensus row"))
}

// recordConsensus updates the rows after the entry e, before which the cluster had a level. A term begins with its entry that has a
// nonce, whether or not Raft's no-op was applied before that.
func (t *tx) recordConsensus(e LogEntry, level uint64) error {
	mayBegin := e.Nonce != 0 || e.Exclusive || level < levels.Roster
	if t.meta.Level < levels.Roster || !mayBegin && e.Members == nil {
		return nil
	}
	rows, err := readConsensus(t)
	if err != nil {
		return err
	}
	if mayBegin && e.Term != rows.lineage.Term() {
		start := lineage.Start{Index: e.Index, Term: e.Term, Mark: e.Nonce ^ uint64(t.meta.Time)}
		t.set(lineageKey, rows.lineage.With(start).Append([]byte{formatRow1}))
	}
	if e.Members != nil {
		t.set(rosterKey, rows.roster.With(e.Index, e.Members, e.Exclusive).Append([]byte{formatRow1}))
	}
	t.keep()
	return t.err
}

// Roster returns the list of removed nodes. It begins with the first membership change at feature level 11.
func (m *Machine) Roster() noderoster.Roster {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.consensus.roster
}

// Lineage returns how the latest terms began. It is empty below feature level 11.
func (m *Machine) Lineage() lineage.Lineage {
	m.mu.Lock()
	defer m.mu.Unlock()
	return lineage.Lineage{Applied: m.meta.Applied, Starts: m.consensus.lineage.Starts}
}
