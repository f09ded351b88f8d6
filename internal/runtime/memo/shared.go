package memo

import (
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/singleflight"
)

// flights are the computations in progress, by their cache's address and their key.
var flights singleflight.Group

// Compute fills a cache's entry after a miss. Concurrent callers with the same cache and key get the result of one call of
// compute, because otherwise every request of a burst would repeat the work. compute must look in the cache again, and then store
// its result there.
func Compute[C, V any](cache *C, key string, compute func() (V, error)) (V, error) {
	v, err, _ := flights.Do(fmt.Sprintf("%p %s", cache, key), func() (any, error) { return compute() })
	return v.(V), err
}

// AtRevision returns the value for a revision from a cache that holds one value. If that is for another revision, it computes a
// new one as Compute does, and replaces it. After an error the cache is unchanged.
func AtRevision[T any, R comparable](cache *atomic.Pointer[T], revision R, revisionOf func(*T) R, compute func() (*T, error)) (*T, error) {
	if v := cache.Load(); v != nil && revisionOf(v) == revision {
		return v, nil
	}
	return Compute(cache, fmt.Sprint(revision), func() (*T, error) {
		if v := cache.Load(); v != nil && revisionOf(v) == revision {
			return v, nil
		}
		v, err := compute()
		if err != nil {
			return nil, err
		}
		cache.Store(v)
		return v, nil
	})
}
