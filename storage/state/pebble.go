package state

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// The fields and method signatures of this package's types name the interfaces below, never Pebble's own types. Go compiles
// every generic type that an imported type refers to once more in each importer, even if only private fields lead to it. With
// Pebble's containers, that would add half a second and 4 MB to each package above fsm. TestImportersCompileNoGenericsOfDependencies
// in internal/deptest checks this.

// A database is an open Pebble store.
type database interface {
	newSnapshot() source
	newBatch() batch
	// newLookupIterator returns an iterator for point lookups, which uses the bloom filters of all levels.
	newLookupIterator() (iterator, error)
	// tableBytes returns the size of the live tables and blob files.
	tableBytes() int64
	// tableFiles returns the file names of the live tables.
	tableFiles() ([]string, error)

	AsyncFlush() (<-chan struct{}, error)
	Compact(ctx context.Context, from, to []byte, parallelize bool) error
	Close() error
}

// A source is a snapshot or an indexed batch.
type source interface {
	newIterator(lower, upper []byte) (iterator, error)

	Get(key []byte) ([]byte, io.Closer, error)
	Close() error
}

// A batch collects changes. It can be read only if it is the result of indexed.
type batch interface {
	source
	set(key, value []byte) error
	delete(key []byte) error
	// indexed returns a readable batch with the same changes. The caller must close both batches.
	indexed() (batch, error)
	// commit applies the changes without waiting for the disk.
	commit() error

	Len() int
}

// An iterator is a [pebble.Iterator].
type iterator interface {
	First() bool
	Next() bool
	SeekGE(key []byte) bool
	SeekPrefixGE(key []byte) bool
	Key() []byte
	ValueAndErr() ([]byte, error)
	Error() error
	Close() error
}

// A blockCache is a [pebble.Cache].
type blockCache interface {
	Size() int64
	MaxSize() int64
	Reserve(bytes int) (release func())
	Unref()
}

type pebbleDatabase struct{ *pebble.DB }

func (d pebbleDatabase) newSnapshot() source { return pebbleSnapshot{d.NewSnapshot()} }

func (d pebbleDatabase) newBatch() batch { return &pebbleBatch{Batch: d.NewBatch(), db: d.DB} }

func (d pebbleDatabase) newLookupIterator() (iterator, error) {
	return newIterator(d.DB, &pebble.IterOptions{UseL6Filters: true})
}

func (d pebbleDatabase) tableBytes() int64 {
	m := d.Metrics()
	return int64(m.Table.Local.LiveSize + m.BlobFiles.Local.LiveSize)
}

func (d pebbleDatabase) tableFiles() ([]string, error) {
	levels, err := d.SSTables()
	if err != nil {
		return nil, err
	}
	var names []string
	for _, table := range slices.Concat(levels...) {
		names = append(names, table.BackingSSTNum.String()+tableSuffix)
	}
	return names, nil
}

type pebbleSnapshot struct{ *pebble.Snapshot }

func (s pebbleSnapshot) newIterator(lower, upper []byte) (iterator, error) {
	return newIterator(s.Snapshot, &pebble.IterOptions{LowerBound: lower, UpperBound: upper})
}

type pebbleBatch struct {
	*pebble.Batch
	db *pebble.DB
}

func (b *pebbleBatch) newIterator(lower, upper []byte) (iterator, error) {
	return newIterator(b.Batch, &pebble.IterOptions{LowerBound: lower, UpperBound: upper})
}

func (b *pebbleBatch) set(key, value []byte) error { return b.Set(key, value, nil) }

func (b *pebbleBatch) delete(key []byte) error { return b.Delete(key, nil) }

func (b *pebbleBatch) commit() error { return b.Commit(pebble.NoSync) }

func (b *pebbleBatch) indexed() (batch, error) {
	indexed := b.db.NewIndexedBatch()
	if err := indexed.Apply(b.Batch, nil); err != nil {
		return nil, errors.Join(err, indexed.Close())
	}
	return &pebbleBatch{Batch: indexed, db: b.db}, nil
}

// newIterator returns a nil interface with an error, rather than one that holds a nil pointer.
func newIterator(r pebble.Reader, o *pebble.IterOptions) (iterator, error) {
	it, err := r.NewIter(o)
	if err != nil {
		return nil, err
	}
	return it, nil
}
