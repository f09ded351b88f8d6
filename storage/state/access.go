package state

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/conclave-secrets/conclave/storage/vfs"
)

// A Reader reads the map: a View, or a Txn that sees its own changes.
type Reader interface {
	// Get returns a copy of the value, which the caller owns, and whether the key exists.
	Get(key []byte) ([]byte, bool, error)
	// Cursor iterates over the keys in [lower, upper) in order. The caller must Close it.
	Cursor(lower, upper []byte) (*Cursor, error)
}

// A View is a point-in-time snapshot of the map. It is safe for concurrent use. It must be closed, because it pins old data on
// disk.
type View struct {
	store *Store
	gen   *generation
	snap  source
}

// View returns a stable view of everything committed.
func (s *Store) View() (*View, error) {
	g, err := s.acquire()
	if err != nil {
		return nil, err
	}
	return &View{store: s, gen: g, snap: g.db.newSnapshot()}, nil
}

// Get implements Reader.
func (v *View) Get(key []byte) ([]byte, bool, error) { return v.store.get(v.snap, key) }

// Cursor implements Reader.
func (v *View) Cursor(lower, upper []byte) (*Cursor, error) {
	return v.store.cursor(v.snap, lower, upper)
}

// Close releases the view.
func (v *View) Close() error {
	return errors.Join(v.store.guard(v.snap.Close), v.store.release(v.gen))
}

// A Txn collects changes, which its own reads see. Commit writes them atomically; they become durable in commit order, at the
// next Flush or earlier. There is one Txn at a time, used by one goroutine.
//
// Reading one's own changes needs an index, which costs more than the changes themselves, so it is built on the first such read.
// GetBefore does not need it.
type Txn struct {
	store   *Store
	gen     *generation
	batch   batch
	indexed bool
	before  iterator // iterates over the map without the changes; created lazily
}

// Begin starts a transaction. End it with Commit or Discard.
func (s *Store) Begin() (*Txn, error) {
	g, err := s.acquire()
	if err != nil {
		return nil, err
	}
	return &Txn{store: s, gen: g, batch: g.db.newBatch()}, nil
}

// Get implements Reader.
func (t *Txn) Get(key []byte) ([]byte, bool, error) {
	if err := t.index(); err != nil {
		return nil, false, err
	}
	return t.store.get(t.batch, key)
}

// GetBefore is Get on the map as it was when the transaction began, without the
// changes made since: for callers that remember what they wrote.
//
// One iterator serves all lookups of the transaction, which is cheaper than a Get for each. It can also use the bloom filters of
// the lowest level, which holds most of the map. Pebble's Get never does, and reads a block from disk to learn that a key is
// absent, which is the normal case for a new idempotency record, lease or token.
func (t *Txn) GetBefore(key []byte) (value []byte, found bool, err error) {
	err = t.store.guard(func() (err error) {
		if t.before == nil {
			if t.before, err = t.gen.db.newLookupIterator(); err != nil {
				return err
			}
		}
		// A key's prefix is the whole key (Pebble's default comparer), so any match is the key itself.
		if found = t.before.SeekPrefixGE(key); !found {
			return t.before.Error()
		}
		v, err := t.before.ValueAndErr()
		value = append([]byte(nil), v...)
		return err
	})
	if err != nil {
		return nil, false, fmt.Errorf("reading state: %w", err)
	}
	return value, found, nil
}

// Cursor implements Reader. It sees the changes made before it was opened.
func (t *Txn) Cursor(lower, upper []byte) (*Cursor, error) {
	if err := t.index(); err != nil {
		return nil, err
	}
	return t.store.cursor(t.batch, lower, upper)
}

// index makes the changes so far, and all that follow, visible to reads.
func (t *Txn) index() error {
	if t.indexed {
		return nil
	}
	indexed, err := t.batch.indexed()
	if err != nil {
		return fmt.Errorf("reading state: %w", err)
	}
	plain := t.batch
	t.batch, t.indexed = indexed, true
	return plain.Close()
}

// Set writes key. The slices are copied.
func (t *Txn) Set(key, value []byte) error { return t.batch.set(key, value) }

// Delete removes key.
func (t *Txn) Delete(key []byte) error { return t.batch.delete(key) }

// Commit applies the changes in one atomic write, without waiting for the disk.
func (t *Txn) Commit() error {
	err := t.store.guardWait(t.batch.commit)
	if err != nil {
		err = fmt.Errorf("committing state: %w", err)
	}
	return errors.Join(err, t.end())
}

// Discard drops the changes.
func (t *Txn) Discard() error { return t.end() }

func (t *Txn) end() error {
	err := t.closeBefore()
	return errors.Join(err, t.store.guard(t.batch.Close), t.store.release(t.gen))
}

func (t *Txn) closeBefore() error {
	if t.before == nil {
		return nil
	}
	it := t.before
	t.before = nil
	return t.store.guard(it.Close)
}

// A Cursor iterates over keys in order. It starts before the first.
type Cursor struct {
	store  *Store
	it     iterator
	placed bool
	err    error // the store failed under the cursor
}

// Next advances to the next key, starting with the first. It returns false at the end or on an error (see Err).
func (c *Cursor) Next() bool {
	if !c.placed {
		c.placed = true
		return c.move(c.it.First)
	}
	return c.move(c.it.Next)
}

func (c *Cursor) move(step func() bool) (ok bool) {
	err := c.store.guard(func() error { ok = step(); return nil })
	if err != nil {
		c.err, ok = err, false
	}
	return ok
}

// SeekGE moves to the first key at or after key.
func (c *Cursor) SeekGE(key []byte) bool {
	c.placed = true
	return c.move(func() bool { return c.it.SeekGE(key) })
}

// Key is valid until the cursor moves.
func (c *Cursor) Key() []byte { return c.it.Key() }

// Value is valid until the cursor moves.
func (c *Cursor) Value() ([]byte, error) {
	v, err := c.it.ValueAndErr()
	if err != nil {
		return nil, c.store.classify(err)
	}
	return v, nil
}

// Err returns what stopped the cursor before the end, if anything.
func (c *Cursor) Err() error {
	if c.err != nil {
		return c.err
	}
	if err := c.it.Error(); err != nil {
		return c.store.classify(err)
	}
	return nil
}

// Close releases the cursor and returns what Err would.
func (c *Cursor) Close() error { return c.store.guard(c.it.Close) }

func (s *Store) get(r source, key []byte) (out []byte, found bool, err error) {
	err = s.guard(func() error {
		value, closer, err := r.Get(key)
		if errors.Is(err, pebble.ErrNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		out, found = append([]byte(nil), value...), true
		return closer.Close()
	})
	if err != nil {
		return nil, false, fmt.Errorf("reading state: %w", err)
	}
	return out, found, nil
}

func (s *Store) cursor(r source, lower, upper []byte) (*Cursor, error) {
	c := &Cursor{store: s}
	err := s.guard(func() (err error) {
		c.it, err = r.newIterator(lower, upper)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("reading state: %w", err)
	}
	return c, nil
}

// After returns the upper bound of the keys that start with prefix, or nil (unbounded) if prefix is all 0xff.
func After(prefix []byte) []byte {
	end := append([]byte(nil), prefix...)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i]++; end[i] != 0 {
			return end[:i+1]
		}
	}
	return nil
}

// A Writer fills the new map during Replace.
type Writer struct {
	store *Store
	db    database
	batch batch
}

// replaceBatchBytes bounds the memory that Replace collects before it writes.
const replaceBatchBytes = 1 << 20

// Set writes key. The slices are copied.
func (w *Writer) Set(key, value []byte) error {
	if err := w.batch.set(key, value); err != nil {
		return err
	}
	if w.batch.Len() < replaceBatchBytes {
		return nil
	}
	return w.flush()
}

func (w *Writer) flush() error {
	if err := w.store.guardWait(w.batch.commit); err != nil {
		return err
	}
	if err := w.batch.Close(); err != nil {
		return err
	}
	w.batch = w.db.newBatch()
	return nil
}

// Begin starts a transaction that can read and change what was written so far. End it before Replace continues.
func (w *Writer) Begin() (*Txn, error) {
	if err := w.flush(); err != nil {
		return nil, err
	}
	building := &generation{db: w.db, refs: 2} // Replace holds one reference, so ending the transaction closes nothing
	return &Txn{store: w.store, gen: building, batch: w.db.newBatch()}, nil
}

// Replace builds a new map in a separate directory with fill, and swaps it in if fill and every write succeed. The new map is
// durable on return. After any error, or a crash at any moment, the old map is untouched. Existing views stay on the old map.
func (s *Store) Replace(fill func(*Writer) error) error {
	s.mu.Lock()
	if s.live == nil {
		s.mu.Unlock()
		return ErrClosed
	}
	if err := s.Failed(); err != nil {
		s.mu.Unlock()
		return err
	}
	s.serial++
	name := mapName(s.serial)
	s.mu.Unlock()

	path := s.fs.PathJoin(s.dir, name)
	if err := s.fs.RemoveAll(path); err != nil {
		return fmt.Errorf("clearing the directory of the new state: %w", err)
	}
	db, err := s.build(path, fill)
	if err != nil {
		return errors.Join(fmt.Errorf("replacing state: %w", err), s.fs.RemoveAll(path))
	}
	if err := vfs.AtomicWrite(s.fs, s.fs.PathJoin(s.dir, currentFile), []byte(name+"\n")); err != nil {
		// It is unknown whether the rename happened, so keep both maps; the next Open keeps the one that the file names.
		return errors.Join(fmt.Errorf("replacing state: %w", err), s.guardWait(db.Close))
	}

	s.mu.Lock()
	old := s.live
	s.live = &generation{db: db, path: path, refs: 1}
	old.gone = true
	s.mu.Unlock()
	if err := s.release(old); err != nil {
		// The new map is in place, so Replace has succeeded. If this error is serious, the store has failed and the next call reports
		// it.
		s.opts.Logger.Warn("replaced state could not be closed; check the disk of the data directory", "error", err)
	}
	return nil
}

func (s *Store) build(path string, fill func(*Writer) error) (database, error) {
	db, err := s.openMap(path, anyMap)
	if err != nil {
		return nil, err
	}
	w := &Writer{store: s, db: db, batch: db.newBatch()}
	err = fill(w)
	if err == nil {
		err = w.flush()
	}
	err = errors.Join(err, w.batch.Close())
	if err == nil {
		err = s.flush(db)
	}
	if err != nil {
		return nil, errors.Join(err, s.guardWait(db.Close))
	}
	return db, nil
}
