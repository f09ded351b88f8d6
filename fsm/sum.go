package fsm

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"math/bits"

	"github.com/cespare/xxhash/v2"

	"github.com/conclave-secrets/conclave/storage/state"
)

// sum is an incrementally updatable checksum of a set of rows: the sum, modulo 2^256, of the SHA-256 of each row. Order does not
// matter, so a replica that restored a snapshot agrees with one that applied every entry, and a scan of the disk can be compared
// with the running sum.
//
// It detects corruption and divergence. It does not resist an attacker who chooses rows to make sums collide (Wagner 2002), and
// nothing relies on that: rows come through an authenticated log, and values are encrypted.
type sum [4]uint64

// element returns a row's term of the sum. For a row in formatLarge, the value's XXH64 stands for the value.
func element(key, value []byte) sum {
	if isLarge(value) {
		value = binary.BigEndian.AppendUint64([]byte{formatLarge}, xxhash.Sum64(value))
	}
	h := sha256.New()
	var n [8]byte
	binary.BigEndian.PutUint64(n[:], uint64(len(key)))
	h.Write(n[:])
	h.Write(key)
	h.Write(value)
	var d [sha256.Size]byte
	h.Sum(d[:0])
	var s sum
	for i := range s {
		s[i] = binary.BigEndian.Uint64(d[8*i:])
	}
	return s
}

func (s *sum) add(e sum) {
	var c uint64
	for i := len(s) - 1; i >= 0; i-- {
		s[i], c = bits.Add64(s[i], e[i], c)
	}
}

func (s *sum) sub(e sum) {
	var c uint64
	for i := len(s) - 1; i >= 0; i-- {
		s[i], c = bits.Sub64(s[i], e[i], c)
	}
}

// sumChunkBytes is how many bytes are summed between two pauses, which takes a few milliseconds.
const sumChunkBytes = 1 << 20

// An outline has the total size of the rows, and the keys that split them into ranges of outlinePart bytes.
type outline struct {
	bytes int64
	marks [][]byte
}

const outlinePart = 64 << 20

func (o *outline) add(k, v []byte) {
	if o.bytes += int64(len(k) + len(v)); o.bytes >= int64(len(o.marks)+1)*outlinePart {
		o.marks = append(o.marks, bytes.Clone(k))
	}
}

// sumRows reads all rows, and passes each key to visit.
func sumRows(from state.Reader, visit func(key []byte), rest func() error) (s sum, o outline, err error) {
	read := 0
	err = eachState(from, func(k, v []byte) error {
		s.add(element(k, v))
		o.add(k, v)
		visit(k)
		if read += len(k) + len(v); rest == nil || read < sumChunkBytes {
			return nil
		}
		read = 0
		return rest()
	})
	return s, o, err
}

// stateHash hashes the checksum of all rows together with the rest of the meta row.
func (m *metaRow) stateHash() StateHash {
	p := make([]byte, 0, 64)
	for _, v := range []uint64{uint64(m.Time), m.Level, m.QueueHead, m.QueueNext,
		m.Sum[0], m.Sum[1], m.Sum[2], m.Sum[3]} {
		p = binary.BigEndian.AppendUint64(p, v)
	}
	return sha256.Sum256(p)
}
