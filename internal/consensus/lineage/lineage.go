// Package lineage tells two histories of one cluster apart.
//
// Raft assumes that an index and a term identify a log entry. Nodes that start from old disk images use both again, for other
// entries. But they first elect a leader, and its first entry has a nonce. So the state records how its latest
// terms began, and two states are from one history if their records agree on the indexes that both cover.
package lineage

import (
	"encoding/binary"
	"errors"
	"slices"
)

// Limit is the number of terms that are recorded.
const Limit = 64

// A Start is the first applied entry of a term.
type Start struct {
	Index, Term uint64
	Mark        uint64 // differs between entries with the same index and term
}

// A Lineage is immutable. The zero value agrees with every other.
type Lineage struct {
	Applied uint64  // the index up to which Starts is complete
	Starts  []Start // oldest first
}

// Term returns the newest term, or 0 if none is recorded.
func (l Lineage) Term() uint64 {
	if len(l.Starts) == 0 {
		return 0
	}
	return l.Starts[len(l.Starts)-1].Term
}

// With returns the lineage after the first entry of a term.
func (l Lineage) With(s Start) Lineage {
	kept := l.Starts[max(0, len(l.Starts)+1-Limit):]
	return Lineage{Applied: s.Index, Starts: slices.Concat(kept, []Start{s})}
}

// Fork returns the first index at which a and b are known to have different entries, or 0 if there is none.
func Fork(a, b Lineage) uint64 {
	if len(a.Starts) == 0 || len(b.Starts) == 0 {
		return 0
	}
	first, last := max(a.first(), b.first()), min(a.Applied, b.Applied)
	var fork uint64
	for _, s := range slices.Concat(a.Starts, b.Starts) {
		shared := slices.Contains(a.Starts, s) && slices.Contains(b.Starts, s)
		if !shared && first <= s.Index && s.Index <= last && (fork == 0 || s.Index < fork) {
			fork = s.Index
		}
	}
	return fork
}

// first returns the index from which Starts is complete.
func (l Lineage) first() uint64 {
	if len(l.Starts) < Limit {
		return 0
	}
	return l.Starts[0].Index
}

// Append appends the encoded form of l to p. Numbers are unsigned varints.
//
//	applied | index term mark …
func (l Lineage) Append(p []byte) []byte {
	p = binary.AppendUvarint(p, l.Applied)
	for _, s := range l.Starts {
		for _, n := range []uint64{s.Index, s.Term, s.Mark} {
			p = binary.AppendUvarint(p, n)
		}
	}
	return p
}

var errMalformed = errors.New("the record of terms is malformed")

// Decode reads what Append has written.
func Decode(p []byte) (Lineage, error) {
	var numbers []uint64
	for len(p) > 0 {
		n, size := binary.Uvarint(p)
		if size <= 0 || len(numbers) > 3*Limit {
			return Lineage{}, errMalformed
		}
		numbers, p = append(numbers, n), p[size:]
	}
	if len(numbers)%3 != 1 {
		return Lineage{}, errMalformed
	}
	l := Lineage{Applied: numbers[0]}
	for s := range slices.Chunk(numbers[1:], 3) {
		l.Starts = append(l.Starts, Start{Index: s[0], Term: s[1], Mark: s[2]})
	}
	return l, nil
}
