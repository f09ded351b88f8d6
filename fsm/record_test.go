package fsm

import (
	"bytes"
	"testing"
)

func tallied(key, value, owner string) Operation {
	op := Operation{Kind: OpPutRecord, Key: []byte(key), Value: []byte(value), Tally: []byte("bytes")}
	if owner != "" {
		op.Lease = []byte(owner)
	}
	return op
}

// A tally equals the size of its records, however they are written and removed. The audit recomputes it from the rows.
func TestRecordsCountTowardsATally(t *testing.T) {
	r := newReturning(t)
	want := func(after string, records int64, valueBytes int64) {
		t.Helper()
		audit(t, r.machine.store)
		if n, err := r.view().Tally([]byte("bytes")); err != nil || int64(n) != records*RecordSize([]byte("kk"), nil)+valueBytes {
			t.Errorf("after %s the tally is %d, want %d records with %d bytes: %v", after, n, records, valueBytes, err)
		}
	}
	r.must(tallied("ka", "123", ""))
	want("a put that an earlier release also applies", 0, 0)
	r.must(Operation{Kind: OpSetFeatureLevel, Number: LevelRecordTallies}, lease("token", nil))
	r.must(tallied("ka", "1", ""), tallied("ka", "12", ""), tallied("kb", "123", "token"), tallied("pa", "1234", ""))
	want("puts", 3, 9)
	r.must(Operation{Kind: OpResealRecord, Key: []byte("ka"), Number: r.view().Index(), Value: []byte("12345")})
	want("a reseal", 3, 12)
	r.snapshot()
	r.must(Operation{Kind: OpDeleteRecord, Key: []byte("ka")}, Operation{Kind: OpPurgePrefix, Key: []byte("p")}, tallied("kc", "1", "token"))
	want("deletes", 2, 4)
	r.goBack([]Staying{{Prefix: []byte("k")}})
	want("a restore that keeps some records", 3, 8)
	r.must(Operation{Kind: OpRevokeLease, Key: []byte("token")})
	want("a revocation", 1, 4)
}

// The CLIs of earlier releases read a record with a tally as one with another revision and owner.
func TestATallyKeepsTheShapeOfARecord(t *testing.T) {
	r := openRow(encodeRecord(&Record{Revision: 1, Written: 2, Lease: []byte("l"), Tally: []byte("t"), Value: []byte("value")}))
	r.uint()
	written, _, value := r.uint(), r.bytes(), r.rest()
	if err := r.end("record"); err != nil || written != 2 || !bytes.Equal(value, []byte("value")) {
		t.Errorf("written %d, value %q: %v", written, value, err)
	}
}
