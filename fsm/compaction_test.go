package fsm

import (
	"errors"
	"fmt"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/storage/state"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// Deleted data leaves the disk without a restart, and without further writes to its range.
func TestDeletedRowsLeaveTheDisk(t *testing.T) {
	store, err := state.Open("state", vfs.NewMem(), state.Options{MemTableBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	r := newRigOn(t, store)
	const rows = 800
	each := func(op Operation) {
		for i := range rows {
			op.Key = Key{'k', byte(i >> 8), byte(i)}
			if got := r.do(op); got.Code != Applied {
				t.Fatal(got)
			}
		}
		if err := r.machine.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	used := func() int64 {
		t.Helper()
		n, err := store.TableBytes()
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	rest := func() error { return nil }
	tidy := func(room bool) {
		t.Helper()
		if err := errors.Join(r.machine.Verify(nil), r.machine.Tidy(rest, func(int64) bool { return room })); err != nil {
			t.Fatal(err)
		}
	}
	each(Operation{Kind: OpPutRecord, Value: make([]byte, 100<<10)})
	tidy(true) // an earlier Tidy changes nothing
	full := used()
	each(Operation{Kind: OpDeleteRecord})
	if left := used(); left < full/2 {
		testenv.Optional(t, fmt.Sprintf("the store has removed it by itself: %d of %d bytes are left", left, full))
	}
	tidy(false)
	if left := used(); left < full/2 {
		t.Errorf("without room for it, %d of %d bytes are left", left, full)
	}
	tidy(true)
	if left := used(); left > 1<<20 {
		t.Errorf("of %d bytes that were deleted, %d are left", full, left)
	}
	tidy(true)
}

// The caches drop deleted data, even if the store has already removed it from disk by itself.
func TestDeletedRowsLeaveTheMemory(t *testing.T) {
	store, err := state.Open("state", vfs.NewMem(), state.Options{MemTableBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	r := newRigOn(t, store)
	cached := func() (rows int) {
		for i := range r.machine.cache.shards {
			rows += len(r.machine.cache.shards[i].rows)
		}
		return rows
	}
	tidy := func() {
		t.Helper()
		none := func(int64) bool { t.Error("there is nothing to write anew"); return false }
		err := errors.Join(r.machine.Flush(), store.Compact([]byte{0}, []byte{0xff}), r.machine.Verify(nil), r.machine.Tidy(func() error { return nil }, none))
		if err != nil {
			t.Fatal(err)
		}
	}
	each := func(op Operation) {
		for i := range 200 {
			op.Key = Key{'k', byte(i)}
			if got := r.do(op); got.Code != Applied {
				t.Fatal(got)
			}
		}
	}
	each(Operation{Kind: OpPutRecord, Value: make([]byte, 100<<10)})
	tidy()
	each(Operation{Kind: OpDeleteRecord})
	if cached() == 0 {
		t.Fatal("nothing is cached, so this proves nothing")
	}
	tidy()
	if n := cached(); n != 0 {
		t.Errorf("%d rows are still cached", n)
	}
}
