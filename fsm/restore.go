package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/conclave-secrets/conclave/storage/state"
)

// A running cluster restores a snapshot through a log entry, so that all replicas do it at the same index, and a leader change or
// crash leaves it either done or not done.
//
//	entries 101 … 140   the snapshot, split into records under one key    (ordinary changes)
//	entry 141           OpRestore names the key. Each replica reads the chunks,
//	                    builds the new state separately, and swaps it in
//
// The new state is the snapshot's, except that the sessions, the trusted signing keys and the rows of consensus.go are kept.
// Neither cluster time nor the feature level goes back.
//
// Data that must not be rolled back, such as the revocation of a token, is carried over by each replica in that entry
// (carryover.go).

// PieceKey returns the key of a snapshot's chunk, numbered from 0, under a key.
func PieceKey(under Key, number uint64) Key {
	return binary.BigEndian.AppendUint64(append(Key(nil), under...), number)
}

// chunkReader reads a snapshot that is stored in records.
type chunkReader struct {
	tx    *tx
	under Key
	count uint64

	stay    []Staying
	changes []Operation // later operations of the same batch, which apply to the new state

	next uint64
	rest []byte
}

// Read implements io.Reader.
func (p *chunkReader) Read(to []byte) (int, error) {
	for len(p.rest) == 0 {
		if p.next == p.count {
			return 0, io.EOF
		}
		raw, ok, err := p.tx.store.Get(recordKey(PieceKey(p.under, p.next)))
		if err != nil {
			p.tx.note(err) // a store error, not a bad snapshot: the replica halts
			return 0, err
		}
		if !ok {
			return 0, fmt.Errorf("%w: chunk %d of %d is missing", errImage, p.next, p.count)
		}
		r, err := decodeRecord(raw)
		if err != nil {
			return 0, err
		}
		p.rest = r.Value
		p.next++
	}
	n := copy(to, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}

// image passes each row of the snapshot to set, except for the tables that are kept, and returns its meta row.
func (p *chunkReader) image(set func(k, v []byte) error) (meta *metaRow, err error) {
	p.next, p.rest = 0, nil
	err = readImage(p, func(k, v []byte) error {
		switch k[0] {
		case tableMeta:
			meta, err = decodeMeta(v)
			return err
		case tableSession, tableAnswers, tableTrust, tableConsensus:
			return nil
		}
		return set(k, v)
	})
	return meta, err
}

// restoreFrom validates the snapshot. The state is replaced at the end of the entry.
func (t *tx) restoreFrom(op *Operation) RefusedReason {
	if t.meta.Level < LevelRestore || len(op.Key) > MaxKeySize-8 {
		return RefusedMalformed
	}
	p := &chunkReader{tx: t, under: op.Key, count: op.Number}
	if t.meta.Level >= LevelPresent {
		var err error
		if p.stay, err = decodeKept(op.Value, t.meta.Level); err != nil {
			return RefusedMalformed
		}
		p.stay = append(p.stay, Staying{Prefix: Key(SealKey)})
	}
	meta, err := p.image(func([]byte, []byte) error { return nil })
	// Every replica has the same chunks, so all find the same error.
	if err != nil || meta.Level > t.meta.Level {
		return RefusedMalformed
	}
	t.restoring = p
	return RefusedNone
}

// change records an operation that follows OpRestore in its batch. Only operations that cannot fail are allowed, because the
// batch's result is decided before the new state exists.
func (p *chunkReader) change(op *Operation) RefusedReason {
	possible := op.Kind == OpDeleteRecord || op.Kind == OpPutRecord && op.Lease == nil || op.Kind == OpGrantLease && op.Lease == nil && op.saneGrant()
	if !possible || checkKey(op.Key) != nil || string(op.Key) == SealKey {
		return RefusedMalformed
	}
	p.changes = append(p.changes, *op)
	return RefusedNone
}

// replace durably replaces the state with the snapshot that t's last entry names, and returns a transaction on the new state.
func (m *Machine) replace(t *tx) (*tx, error) {
	err := m.store.Replace(func(w *state.Writer) error { return t.merge(w) })
	if err = errors.Join(err, t.store.Discard()); err == nil {
		err = m.load()
	}
	if err != nil {
		return nil, m.halt(t.index, fmt.Errorf("restoring a snapshot: %w", err))
	}
	txn, err := m.store.Begin()
	if err != nil {
		return nil, m.halt(t.index, err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return newTx(txn, m.meta, m.nextExpiry, m.cache), nil
}

// merge writes the new state.
func (t *tx) merge(w *state.Writer) error {
	next := t.meta
	next.Sum = sum{}
	spaces := map[string]bool{}
	set := func(k, v []byte) error {
		if k[0] == tableSpace {
			spaces[string(k)] = true
			return nil
		}
		next.Sum.add(element(k, v))
		return w.Set(k, v)
	}
	for _, table := range []byte{tableSession, tableAnswers, tableTrust, tableConsensus} {
		err := eachRow(t.store, []byte{table}, func(k, v []byte) error { return set(key(table, k), v) })
		if err != nil {
			return err
		}
	}
	meta, err := t.restoring.image(set)
	if err != nil {
		return err
	}
	err = eachRow(t.store, []byte{tableSpace}, func(k, _ []byte) error { return set(key(tableSpace, k), nil) })
	if err != nil {
		return err
	}
	// Mark all record spaces as changed, so that guards on the old state fail.
	changed := newRow(12)
	changed.uint(t.index)
	for space := range spaces {
		next.Sum.add(element([]byte(space), changed.p))
		if err := w.Set([]byte(space), changed.p); err != nil {
			return err
		}
	}
	next.Time = max(next.Time, meta.Time)
	next.QueueHead, next.QueueNext = meta.QueueHead, meta.QueueNext
	if next.Level >= LevelPresent {
		return t.keepPresent(w, next)
	}
	return w.Set(metaKey, encodeMeta(&next))
}
