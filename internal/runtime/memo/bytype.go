package memo

import (
	"reflect"
	"sync"
)

// ByType holds one value of each type, for packages that its owner does not know. The zero value is empty.
//
// It is not a sync.Map, because every package that names a type with such a field compiles that map's generic code again.
type ByType struct {
	mu     sync.Mutex
	values map[reflect.Type]any // a *T for each T
}

// Instance returns the value of type T, which is zero at first.
func Instance[T any](b *ByType) *T {
	b.mu.Lock()
	defer b.mu.Unlock()
	value, known := b.values[reflect.TypeFor[T]()].(*T)
	if known {
		return value
	}
	if b.values == nil {
		b.values = map[reflect.Type]any{}
	}
	value = new(T)
	b.values[reflect.TypeFor[T]()] = value
	return value
}
