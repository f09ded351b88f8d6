package memo

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

type table struct{ revision int }

func revisionOf(t *table) int { return t.revision }

// Requests with views of two revisions miss the caches of two nodes at once.
func TestBurstComputesOnceForEachCacheAndRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var caches [2]atomic.Pointer[table]
		var calls atomic.Int64
		var group sync.WaitGroup
		release := make(chan struct{})
		for i := range 100 {
			cache, revision := &caches[i%2], i/50
			group.Go(func() {
				got, err := AtRevision(cache, revision, revisionOf, func() (*table, error) {
					calls.Add(1)
					<-release
					return &table{revision}, nil
				})
				if err != nil || got.revision != revision {
					t.Errorf("revision %d: got %v, %v", revision, got, err)
				}
			})
		}
		synctest.Wait()
		close(release)
		group.Wait()
		if calls.Load() != 4 {
			t.Errorf("%d computations, want 4", calls.Load())
		}
	})
}

func TestErrorIsNotCached(t *testing.T) {
	var cache atomic.Pointer[table]
	old, failure := &table{1}, errors.New("failure")
	cache.Store(old)
	if got, err := AtRevision(&cache, 2, revisionOf, func() (*table, error) { return &table{2}, failure }); got != nil || err != failure {
		t.Fatalf("got %v, %v; want the error", got, err)
	}
	if cache.Load() != old {
		t.Fatal("the cache has changed")
	}
	if got, err := AtRevision(&cache, 2, revisionOf, func() (*table, error) { return &table{2}, nil }); err != nil || got != cache.Load() {
		t.Fatalf("got %v, %v; want the cached value", got, err)
	}
}
