package usage

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"maps"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
)

// A Piece is a chunk of the journal: uses that are aggregated into the tables together.
type Piece struct {
	ID    string // stable if a chunk is read twice
	Uses  []Use
	Begun bool // the detector has seen its uses

	key     fsm.Key
	packed  bool     // it only announces a repeat batch, whose uses are aggregated later
	changes []change // nil until Fold needs them
}

// The limits of a chunk. It is large, because a widely read secret has a large record, which each chunk rewrites once.
const (
	PieceIdentities = 400
	chunkUses       = 2000
	chunkTokens     = 10_000
	chunkBytes      = 1 << 20 // of strings
)

// batchRecords is how many table records one batch changes. That leaves space for a few more operations.
const batchRecords = 250

// A batch takes no further record once it has aggregateBytes. With one of recordBytes it stays below fsm.MaxBatchSize.
const aggregateBytes, recordBytes = 4 << 20, 4 << 20

// Journal keys start with their commit time, so that the leader aggregates the oldest chunk first. Announcements of repeat
// batches sort before all others, because their time is in seconds.
var journal = txn.Table[packed]{Space: txn.SpaceUse, Kind: 1}

// progress records how many changes are done, by the id of a chunk that takes several batches.
var progress = txn.Table[int]{Space: txn.SpaceUse, Kind: 6}

// Cut returns how many of the first uses fit into one chunk.
func Cut(uses []Use) int {
	identities, tokens, bytes := map[string]bool{}, 0, 0
	for i := range uses {
		u := &uses[i]
		identities[u.Who] = true
		if tokens += len(u.Tokens); tokens > chunkTokens || i == chunkUses || len(identities) > PieceIdentities {
			return i
		}
		if bytes += textBytes(&u.Act, &u.Bearer); bytes > chunkBytes && i > 0 {
			return i
		}
	}
	return len(uses)
}

// Append stages a chunk of the journal.
func Append(t *txn.Tx, uses []Use, now time.Time) error {
	_, err := appendChunk(t, uses, now)
	return err
}

func appendChunk(t *txn.Tx, uses []Use, now time.Time) (id string, err error) {
	random, err := t.RandomKey(txn.SpaceUse)
	if err != nil {
		return "", err
	}
	key := append(binary.BigEndian.AppendUint64(journal.Prefix(), uint64(now.UnixNano())), random[1:]...)
	return hex.EncodeToString(key[2:]), put(t, key, uses)
}

func put(t *txn.Tx, key fsm.Key, uses []Use) error {
	value, err := txn.Encode(&packed{pack(uses)})
	if err != nil {
		return err
	}
	return t.Put(key, value, nil)
}

// Oldest returns the next chunk to aggregate, or nil if the journal is empty. If that is still last, it is not read again.
func Oldest(t *txn.Tx, last *Piece) (p *Piece, err error) {
	_, err = txn.Slice(t.View, fsm.Records, journal.Prefix(), nil, 1, func(key fsm.Key) error {
		if last != nil && slices.Equal(key, last.key) {
			p = last
			return nil
		}
		stored, err := journal.At(t, key)
		if err != nil || stored == nil {
			return err
		}
		p = &Piece{ID: hex.EncodeToString(key[2:]), key: key}
		if p.packed = len(stored.Uses) == 0; p.packed {
			if stored, err = repeatBatches.At(t, sibling(repeatBatches.Prefix(), key)); err != nil || stored == nil {
				return err
			}
		}
		return unpack(stored.Uses, func(u *Use) { p.Uses = append(p.Uses, *u) })
	})
	if err != nil || p == nil {
		return nil, err
	}
	done, err := progress.Peek(t, p.ID)
	p.Begun = done != nil
	return p, err
}

// Fold stages aggregating a chunk into the tables and deleting it from the journal, or as much of it as fits in a batch. It
// stages nothing if another leader has already done that.
func Fold(t *txn.Tx, p *Piece) error {
	if r, err := t.Row(p.key); err != nil || r == nil {
		return err
	}
	if p.packed {
		t.Stage(fsm.Operation{Kind: fsm.OpDeleteRecord, Key: p.key})
		return nil
	}
	if err := extendSpan(t, p.Uses); err != nil {
		return err
	}
	done, err := progress.Peek(t, p.ID)
	if err != nil {
		return err
	}
	if p.changes == nil {
		p.changes = changesOf(p.Uses)
	}
	for i := *cmp.Or(done, new(int)); i < len(p.changes); i++ {
		if len(t.Batch.Operations) > batchRecords || stagedBytes(t) >= aggregateBytes {
			return progress.Put(t, p.ID, &i)
		}
		if err := p.changes[i].aggregate(t, p.changes[i].uses); err != nil {
			return err
		}
	}
	t.Stage(fsm.Operation{Kind: fsm.OpDeleteRecord, Key: p.key})
	if done == nil {
		return nil
	}
	return progress.Delete(t, p.ID)
}

// extendSpan also guards the tables and the progress, because whoever changes them changes this record.
func extendSpan(t *txn.Tx, uses []Use) error {
	known, err := spans.Get(t, "")
	if err != nil {
		return err
	}
	known = cmp.Or(known, &Span{})
	for i := range uses {
		known.Since, known.Until = earlier(known.Since, uses[i].First), later(known.Until, uses[i].Last)
	}
	return spans.Put(t, "", known)
}

// A change is what a chunk does to one record.
type change struct {
	aggregate func(*txn.Tx, []*Use) error
	uses      []*Use
}

// changesOf returns the changes of some uses, in an order that is the same on every leader.
func changesOf(uses []Use) (all []change) {
	add := func(fold func(*txn.Tx, []*Use) error, byName map[string][]*Use) {
		for _, name := range slices.Sorted(maps.Keys(byName)) {
			all = append(all, change{fold, byName[name]})
		}
	}
	add(aggregateSecret, grouped(uses, (*Act).ofSecret, (*Act).secret))
	add(aggregateIdentity, grouped(uses, func(a *Act) bool { return a.Outcome != Refused }, func(a *Act) string { return a.Who }))
	return all
}

func stagedBytes(t *txn.Tx) (n int) {
	for i := range t.Batch.Operations {
		n += len(t.Batch.Operations[i].Value)
	}
	return n
}

func earlier(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
