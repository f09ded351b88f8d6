// Package memo is a bounded cache for values that are cheap to recompute.
package memo

import "sync"

// A Map is a cache that evicts everything when it is full, so lookups need no bookkeeping. The zero value is empty. Safe for
// concurrent use.
type Map[K comparable, V any] struct {
	mu  sync.RWMutex
	all map[K]V
}

// Find returns a cached value.
func (m *Map[K, V]) Find(key K) (v V, known bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	v, known = m.all[key]
	return v, known
}

// Keep caches a value. If the map has reached its size limit, Keep clears it first.
func (m *Map[K, V]) Keep(key K, v V, most int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.all) >= most {
		clear(m.all)
	}
	if m.all == nil {
		m.all = map[K]V{}
	}
	m.all[key] = v
}
