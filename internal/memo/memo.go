// Package memo remembers what costs little to work out again, in bounded memory.
package memo

import "sync"

// A Map forgets everything when it is full, so a lookup need note nothing. The zero value is empty. Safe for concurrent use.
type Map[K comparable, V any] struct {
	mu  sync.RWMutex
	all map[K]V
}

// Find returns what is remembered.
func (m *Map[K, V]) Find(key K) (v V, known bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	v, known = m.all[key]
	return v, known
}

// Keep remembers a value. If there are most of them already, it forgets those.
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
