package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// Despite concurrent writes, evictions and reads, a view reads the same through the cache as from the store. The cache is so
// small that it evicts constantly, and it is sometimes emptied. The key filter is rebuilt all the time.
func TestRowCacheAgreesWithTheStore(t *testing.T) {
	r := newRig(t)
	r.machine.cache = newRowCache(r.index, cacheShards*700)
	const keys = 40
	done, rebuild := make(chan struct{}), make(chan struct{}, 1)
	var readers sync.WaitGroup
	for n := range 3 {
		readers.Go(func() {
			rng := rand.New(rand.NewPCG(1, uint64(n)))
			for {
				select {
				case <-done:
					return
				default:
					runtime.Gosched() // or the writer waits for a preemption at each step
				}
				if err := compareOnce(r.machine, rng, keys); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	readers.Go(func() {
		for range rebuild {
			if err := r.machine.Verify(nil); err != nil {
				t.Error(err)
			}
		}
	})
	rng := rand.New(rand.NewPCG(2, 0))
	for i := range testenv.Rounds(t, 2000) {
		if i%10 == 0 {
			r.machine.cache.clear()
		}
		if i%3 == 0 && len(rebuild) == 0 {
			rebuild <- struct{}{}
		}
		k := fmt.Appendf(nil, "k%02d", rng.IntN(keys))
		if rng.IntN(2) == 0 {
			r.do(Operation{Kind: OpDeleteRecord, Key: k})
			continue
		}
		r.do(Operation{Kind: OpPutRecord, Key: k, Value: bytes.Repeat([]byte{byte(rng.Uint32())}, rng.IntN(300))})
	}
	close(done)
	close(rebuild)
	readers.Wait()
	if err := r.machine.Verify(nil); err != nil {
		t.Error(err)
	}
}

// compareOnce reads some rows of one view with and without the cache.
func compareOnce(m *Machine, rng *rand.Rand, keys int) error {
	v, err := m.View()
	if err != nil {
		return err
	}
	for range 10 {
		k := recordKey(fmt.Appendf(nil, "k%02d", rng.IntN(keys)))
		got, _, err := v.rows.from.Get(k)
		if err != nil {
			return err
		}
		want, _, err := v.shared.view.Get(k)
		if err != nil {
			return err
		}
		if !bytes.Equal(got, want) {
			return fmt.Errorf("at index %d the cache has %x for %s, the store %x", v.Index(), got, k, want)
		}
	}
	return v.Close()
}

// A reader of an older view cannot re-cache a row that was overwritten and evicted since.
func TestRowCacheKeepsOldRowsOut(t *testing.T) {
	c := newRowCache(1, cacheShards*400)
	key := recordKey([]byte("k"))
	c.wrote(key, []byte("new"), 5)
	for i := range 200 { // evict it
		c.wrote(recordKey(fmt.Appendf(nil, "other%d", i)), make([]byte, 200), 6)
	}
	c.found(key, []byte("old"), 4)
	if v, hit := c.get(key, 9); hit && string(v) != "new" {
		t.Errorf("the cache tells %q", v)
	}
	c.wrote(key, make([]byte, cacheLargest), 7) // too large to cache
	c.found(key, []byte("new"), 6)
	if _, hit := c.get(key, 9); hit {
		t.Error("an older row came back after one that is too large to keep")
	}
}

// Each survey of a million secrets sends that many rows through the cache. The memory that it takes stays near its limit.
func TestCacheKeepsItsLimitWhileRowsComeAndGo(t *testing.T) {
	testenv.Extended(t)
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	before, c := heap(), newRowCache(0, cacheBytes)
	for n := range uint64(2_000_000) {
		c.found(binary.BigEndian.AppendUint64(append([]byte{tableHead}, make([]byte, 39)...), n), make([]byte, 48), 0)
	}
	if took := heap() - before; took > cacheBytes*3/2 {
		t.Errorf("it takes %d KiB, and its limit is %d KiB", took>>10, cacheBytes>>10)
	}
	runtime.KeepAlive(c)
}
