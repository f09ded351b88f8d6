package fsm

import (
	"hash/maphash"
	"maps"
	"sync"
)

// rowCache caches recently read or written rows, including absent ones. A request and its batch read the same few rows, and a
// lookup in the store costs twenty times as much as one here.
//
// Each cached row has the index since which it is valid. It serves every view at or after that index; older views read the store.
//
// Invariant: no cached row differs from the newest state, including the commit in progress. Writes enter the cache before they
// are committed, when only older views exist, and those ignore them. A reader may add a row that it found at an index only if
// there can have been no later write: none is in the shard, and none was evicted from it since (floor).
type rowCache struct {
	seed   maphash.Seed
	limit  int // bytes of one shard
	shards [cacheShards]cacheShard

	filters keyFilters // they belong to the same state
}

type cacheShard struct {
	mu    sync.RWMutex
	rows  map[string]cachedRow
	bytes int
	floor uint64 // the highest since of any evicted row

	evictions int // how often it was full
}

type cachedRow struct {
	value []byte // nil: absent; shared, never changed
	since uint64
}

const (
	// cacheShards is small enough for a shard to hold a table of thousands of mounts.
	cacheShards = 8
	// cacheBytes bounds the whole cache, keys and bookkeeping included. Unlike the store's block cache, it does not follow the node's
	// memory, because the garbage collector scans each row: with 40 MiB of them it took a fifth of a busy node's CPU time.
	cacheBytes = 12 << 20
	// cacheOverhead is the memory of a cached row apart from its bytes.
	cacheOverhead = 96
	// cacheLargest is the largest row that is kept, except for a record.
	cacheLargest = 4 << 10
)

// newRowCache starts empty, on a state at index, and keeps up to limit bytes.
func newRowCache(index uint64, limit int) *rowCache {
	c := &rowCache{seed: maphash.MakeSeed(), limit: limit / cacheShards}
	for i := range c.shards {
		c.shards[i] = cacheShard{rows: map[string]cachedRow{}, floor: index}
	}
	return c
}

func (c *rowCache) shard(key []byte) *cacheShard {
	return &c.shards[maphash.Bytes(c.seed, key)%cacheShards]
}

// get returns the row as a view at index sees it. hit is false if the cache does not know.
func (c *rowCache) get(key []byte, index uint64) (value []byte, hit bool) {
	s := c.shard(key)
	s.mu.RLock()
	defer s.mu.RUnlock()
	row, ok := s.rows[string(key)]
	if !ok || row.since > index {
		return nil, false
	}
	return row.value, true
}

// found adds what a reader found at index in the store.
func (c *rowCache) found(key, value []byte, index uint64) {
	if !c.cacheable(key, value) {
		return
	}
	s := c.shard(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.rows[string(key)]; ok || index < s.floor {
		return
	}
	s.put(key, value, index, c.limit)
}

// wrote records a row that the entry at index is about to commit.
func (c *rowCache) wrote(key, value []byte, index uint64) {
	s := c.shard(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	if old, ok := s.rows[string(key)]; ok {
		s.bytes -= size(key, old.value)
		delete(s.rows, string(key))
	}
	switch {
	case c.cacheable(key, value) && !writtenOnce(key, value):
		s.put(key, value, index, c.limit)
	case wanted(key):
		// A row that is not cached counts as evicted, so that a reader with an older view cannot add the stale row.
		s.floor = max(s.floor, index)
	}
}

// clear evicts everything.
func (c *rowCache) clear() {
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		for _, row := range s.rows {
			s.floor = max(s.floor, row.since)
		}
		s.rows, s.bytes = map[string]cachedRow{}, 0
		s.mu.Unlock()
	}
}

// writtenOnce reports whether a row is unlikely to be read again: deleted rows, versions, and lease-owned records such as
// idempotency records. Caching them on write would evict more useful rows; they are cached when they are read.
func writtenOnce(key, value []byte) bool {
	if key[0] == tableVersion || value == nil {
		return true
	}
	if key[0] != tableRecord {
		return false
	}
	r, err := decodeRecord(value)
	return err == nil && r.Lease != nil
}

// put adds a row. The caller holds mu. If the shard is full, it evicts rows at random, in map order; a better policy would cost
// more than it saves.
func (s *cacheShard) put(key, value []byte, since uint64, limit int) {
	s.rows[string(key)] = cachedRow{value, since}
	s.bytes += size(key, value)
	if s.bytes <= limit {
		return
	}
	for k, row := range s.rows {
		if k == string(key) {
			continue
		}
		s.floor = max(s.floor, row.since)
		s.bytes -= size([]byte(k), row.value)
		delete(s.rows, k)
		if s.bytes <= limit/8*7 {
			break
		}
	}
	// A map keeps the memory of deleted keys, and still grows for new ones, so rebuild it now and then. maps.Clone would copy that
	// memory.
	if s.evictions++; s.evictions%8 == 0 {
		rows := make(map[string]cachedRow, len(s.rows))
		maps.Copy(rows, s.rows)
		s.rows = rows
	}
}

func size(key, value []byte) int { return len(key) + len(value) + cacheOverhead }

// cacheable reports whether a row may be kept. A record may take half a shard, because every request reads the mount table.
func (c *rowCache) cacheable(key, value []byte) bool {
	n := len(key) + len(value)
	return wanted(key) && (n <= cacheLargest || key[0] == tableRecord && n <= c.limit/2)
}

// wanted reports whether a row's table is worth caching: requests read it, or every entry reads or replaces it.
func wanted(key []byte) bool {
	switch key[0] {
	case tableRecord, tableHead, tableVersion, tableLease, tableSpace, tableSession, tableAnswers, tableTrust:
		return true
	}
	return false
}

// cachedRows reads through the cache, at one index.
type cachedRows struct {
	from  getter
	cache *rowCache
	index uint64
}

// Get implements getter. The value is shared: it must not be changed.
func (c cachedRows) Get(key []byte) ([]byte, bool, error) {
	if c.cache.filters.absent(key, c.index) {
		return nil, false, nil
	}
	if v, hit := c.cache.get(key, c.index); hit {
		return v, v != nil, nil
	}
	v, ok, err := c.from.Get(key)
	if err == nil {
		c.cache.found(key, v, c.index)
	}
	return v, ok, stopped(err)
}
