package raftlog

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/raft"
)

// Every stored entry carries a trailer at the end of its Extensions:
//
//	 0        8          12            28      29
//	+--------+----------+-------------+--------+
//	| term   | crc32c   | sum         | format |     integers are big-endian
//	+--------+----------+-------------+--------+
//
//	crc32c covers the byte 1, index, term
//	sum    is SHA-256, cut to 16 bytes, over
//	       "conclave raft entry" format index term type
//	       appended-at (seconds, nanoseconds) len(extensions) len(data) extensions data
//
// In format 2, which is for large entries, the XXH64 and the CRC-32C of data stand for data. Together they have 96 bits, so that
// no corruption goes undetected by chance in a decade of reads on thousands of disks. The sum is not a MAC: anyone who can write
// to the disk can write a valid trailer (values are encrypted at a higher layer).
//
// The trailer is in Extensions, not in Data, so that a large Data is never copied. The term has its own checksum so that a
// corrupt entry can still reveal its term, which a replacement fetched from a peer must match.
const (
	entryFormat   = 1
	largeFormat   = 2
	largeEntry    = 1 << 10 // bytes of data from which largeFormat is worthwhile
	sumSize       = 16
	trailerSize   = 8 + 4 + sumSize + 1
	entryDomain   = "conclave raft entry"
	entryPreamble = len(entryDomain) + 1 + 8 + 8 + 1 + 8 + 4 + 8 + 8
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sealEntry returns a copy of e whose Extensions end in a trailer. Data is
// shared with e; e is not changed.
func sealEntry(e *raft.Log, format byte) *raft.Log {
	sealed := *e
	ext := make([]byte, 0, len(e.Extensions)+trailerSize)
	ext = append(ext, e.Extensions...)
	ext = binary.BigEndian.AppendUint64(ext, e.Term)
	ext = binary.BigEndian.AppendUint32(ext, termCheck(e.Index, e.Term))
	sum := entrySum(e, e.Extensions, format)
	ext = append(ext, sum[:]...)
	sealed.Extensions = append(ext, format)
	return &sealed
}

// openEntry verifies e's trailer for index, and removes it. On error e must not be used.
func openEntry(index uint64, e *raft.Log) *RotError {
	cut := len(e.Extensions) - trailerSize
	if cut < 0 {
		return &RotError{Index: index, Reason: "it has no checksum"}
	}
	trailer := e.Extensions[cut:]
	rot := &RotError{Index: index}
	rot.term, rot.termKnown = checkedTerm(index, trailer)
	format := trailer[trailerSize-1]
	if format != entryFormat && format != largeFormat {
		rot.Reason = fmt.Sprintf("unknown entry format %d", format)
		return rot
	}
	if e.Index != index {
		rot.Reason = fmt.Sprintf("it claims to be entry %d", e.Index)
		return rot
	}
	sum := entrySum(e, e.Extensions[:cut], format)
	if sum != [sumSize]byte(trailer[12:12+sumSize]) || !rot.termKnown || rot.term != e.Term {
		rot.Reason = "checksum mismatch"
		return rot
	}
	e.Extensions = e.Extensions[:cut:cut]
	if cut == 0 {
		e.Extensions = nil
	}
	return nil
}

// checkedTerm returns the term in a trailer if its checksum is valid for index.
func checkedTerm(index uint64, trailer []byte) (uint64, bool) {
	term := binary.BigEndian.Uint64(trailer)
	ok := binary.BigEndian.Uint32(trailer[8:]) == termCheck(index, term)
	return term, ok
}

func termCheck(index, term uint64) uint32 {
	b := make([]byte, 0, 17)
	b = append(b, entryFormat)
	b = binary.BigEndian.AppendUint64(b, index)
	b = binary.BigEndian.AppendUint64(b, term)
	return crc32.Checksum(b, castagnoli)
}

// entrySum hashes e with extensions in place of e.Extensions. AppendedAt is not part of the Raft protocol, but is included so
// that every stored byte is covered.
func entrySum(e *raft.Log, extensions []byte, format byte) [sumSize]byte {
	b := make([]byte, 0, entryPreamble)
	b = append(b, entryDomain...)
	b = append(b, format)
	b = binary.BigEndian.AppendUint64(b, e.Index)
	b = binary.BigEndian.AppendUint64(b, e.Term)
	b = append(b, byte(e.Type))
	b = binary.BigEndian.AppendUint64(b, uint64(e.AppendedAt.Unix()))
	b = binary.BigEndian.AppendUint32(b, uint32(e.AppendedAt.Nanosecond()))
	b = binary.BigEndian.AppendUint64(b, uint64(len(extensions)))
	b = binary.BigEndian.AppendUint64(b, uint64(len(e.Data)))
	h := sha256.New()
	h.Write(b) // a hash.Hash never returns an error
	h.Write(extensions)
	if format == largeFormat {
		h.Write(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b[:0], xxhash.Sum64(e.Data)), crc32.Checksum(e.Data, castagnoli)))
	} else {
		h.Write(e.Data)
	}
	return [sumSize]byte(h.Sum(b[:0]))
}
