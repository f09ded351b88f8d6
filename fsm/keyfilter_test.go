package fsm

import (
	"bytes"
	"fmt"
	"testing"
)

func (r *rig) wantRecord(v *View, k string, there bool) {
	r.t.Helper()
	if got, err := v.Record(Key(k)); err != nil || (got != nil) != there {
		r.t.Errorf("at index %d, %s is %v (%v); want it there: %v", v.Index(), k, got, err, there)
	}
}

// A rebuilt filter forgets deleted keys. It must still have the keys that were written during the scan, and older views must not use it.
func TestRebuiltFilterHidesNoKey(t *testing.T) {
	r := newRig(t)
	put := func(k string, size int) { r.do(Operation{Kind: OpPutRecord, Key: Key(k), Value: make([]byte, size)}) }
	put("deleted", 1)
	put("large", sumChunkBytes) // Verify pauses after it
	old := r.view()
	r.do(Operation{Kind: OpDeleteRecord, Key: Key("deleted")})
	if err := r.machine.Verify(func() error { put("during", 1); return nil }); err != nil {
		t.Fatal(err)
	}
	put("after", 1)
	r.machine.cache.clear()
	now := r.view()
	if !r.machine.cache.filters.absent(recordKey(Key("deleted")), now.Index()) {
		t.Error("the filter still has the deleted key")
	}
	r.wantRecord(old, "deleted", true)
	for k, there := range map[string]bool{"deleted": false, "large": true, "during": true, "after": true} {
		r.wantRecord(now, k, there)
	}
}

// The filter of the earlier state says nothing about a snapshot's keys, even if its scan ends after the restore.
func TestFilterDoesNotOutliveItsState(t *testing.T) {
	source, r := newRig(t), newRig(t)
	for range 3 {
		source.do(Operation{Kind: OpPutRecord, Key: Key("restored"), Value: []byte("v")})
	}
	r.do(Operation{Kind: OpPutRecord, Key: Key("large"), Value: make([]byte, sumChunkBytes)})
	if err := r.machine.Verify(func() error { return r.machine.Restore(bytes.NewReader(imageOf(t, source.machine))) }); err != nil {
		t.Fatal(err)
	}
	r.index, r.next = source.index, source.next
	r.do(Operation{Kind: OpPutRecord, Key: Key("later"), Value: []byte("v")})
	r.wantRecord(r.view(), "restored", true)
	r.wantRecord(r.view(), "large", false)
}

func TestFilterHasFewFalsePositives(t *testing.T) {
	const keys, probes = 500_000, 20_000
	var fs keyFilters
	f := newKeyFilter(0)
	fs.current.Store(f)
	var key []byte
	for n := range keys {
		key = fmt.Appendf(key[:0], "%c%d", tableLease, n)
		f.add(key)
	}
	wrong := 0
	for n := range probes {
		if !fs.absent(fmt.Appendf(key[:0], "%c%d", tableRecord, n), 0) {
			wrong++
		}
	}
	if wrong > probes/100 {
		t.Errorf("%d of %d absent keys pass the filter", wrong, probes)
	}
}

// A record as large as the table of 1,000 mounts is cached, and its replacement and deletion are seen at once.
func TestLargeRecordsAreCached(t *testing.T) {
	r := newRig(t)
	for _, fill := range []byte{1, 2} {
		value := bytes.Repeat([]byte{fill}, 150<<10)
		r.do(Operation{Kind: OpPutRecord, Key: Key("table"), Value: value})
		if row, hit := r.machine.cache.get(recordKey(Key("table")), r.index); !hit || !bytes.HasSuffix(row, value) {
			t.Errorf("write %d: the cache has it: %v, with %d bytes", fill, hit, len(row))
		}
	}
	r.do(Operation{Kind: OpDeleteRecord, Key: Key("table")})
	r.wantRecord(r.view(), "table", false)
}
