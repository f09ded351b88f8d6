package fsm

import (
	"hash/maphash"
	"sync/atomic"
)

// Most writes look up keys that do not exist: a new token, lease or idempotency record. Most reads look for settings that a
// secret does not have. The store searches its memtables and each level for such a key, so a Bloom filter answers first.
//
// Invariant: a filter has every filtered key that exists at its index since, or at any later one.
//
// A filter cannot forget deleted keys, and does not grow. So Verify, which reads all rows anyway, builds a new one:
//
//	Verify    begin ── opens a view ── adds its keys ──────────── finish
//	applier         └─ adds keys after each commit ─────────────────────── uses the new filter from its next commit on
//
// A commit that does not see the new filter has ended before the view was opened. A node has no filter until its first Verify,
// unless its state is empty.
type keyFilters struct{ current, next atomic.Pointer[keyFilter] }

type keyFilter struct {
	seed     maphash.Seed
	words    []atomic.Uint64
	since    uint64 // set before complete
	complete atomic.Bool
}

// A filter has a bit for every four bytes of the store's tables, which is 25 to 100 for each key. The minimum leaves room for
// half a million new keys, with 1 % false positives.
const (
	tableBytesPerWord = 256
	minFilterWords    = 128 << 10
)

func newKeyFilter(tableBytes int64) *keyFilter {
	return &keyFilter{seed: maphash.MakeSeed(), words: make([]atomic.Uint64, minFilterWords+tableBytes/tableBytesPerWord)}
}

func filtered(key []byte) bool {
	return key[0] == tableRecord || key[0] == tableHead || key[0] == tableLease
}

// locate returns the four bits of a key. They are in one word, so that a lookup misses the CPU's cache at most once.
func (f *keyFilter) locate(key []byte) (word *atomic.Uint64, bits uint64) {
	h := maphash.Bytes(f.seed, key)
	return &f.words[(h>>24)%uint64(len(f.words))], 1<<(h&63) | 1<<(h>>6&63) | 1<<(h>>12&63) | 1<<(h>>18&63)
}

func (f *keyFilter) add(key []byte) {
	if filtered(key) {
		word, bits := f.locate(key)
		word.Or(bits)
	}
}

// absent reports whether a key certainly does not exist at index.
func (fs *keyFilters) absent(key []byte, index uint64) bool {
	f := fs.current.Load()
	if f == nil || index < f.since || !filtered(key) {
		return false
	}
	word, bits := f.locate(key)
	return word.Load()&bits != bits
}

// begin starts a new filter. The caller then opens a view, adds its keys, and calls finish.
func (fs *keyFilters) begin(tableBytes int64) *keyFilter {
	f := newKeyFilter(tableBytes)
	fs.next.Store(f)
	return f
}

// finish declares that f has all keys of the view at index.
func (f *keyFilter) finish(index uint64) {
	f.since = index
	f.complete.Store(true)
}

// commit runs write, which commits t, and adds the keys that t writes. Only the applier calls it.
func (fs *keyFilters) commit(t *tx, write func() error) error {
	if f := fs.next.Load(); f != nil && f.complete.Load() {
		fs.current.Store(f)
		fs.next.CompareAndSwap(f, nil)
	}
	t.addKeys(fs.current.Load())
	err := write()
	t.addKeys(fs.next.Load())
	return err
}

// addKeys adds the keys that the transaction leaves in the store to f, unless that is nil.
func (t *tx) addKeys(f *keyFilter) {
	if f == nil {
		return
	}
	for _, k := range t.written {
		if key := []byte(k); filtered(key) && t.rowsSeen[k] != nil {
			f.add(key)
		}
	}
}
