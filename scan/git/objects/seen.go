package objects

import (
	"bytes"
	"hash/maphash"
	"sync"
)

// seen remembers pieces of text by their hashes, for all workers.
//
// A pack stores a version now and then as a whole, so that no way to a version is long. Most of its text was there
// before. And a change of one line shows the lines around it again, often just as another change has shown them.
type seen struct {
	seed   maphash.Seed
	shards [64]struct {
		sync.Mutex
		known map[uint64]struct{}
	}
}

func newSeen() *seen {
	s := &seen{seed: maphash.MakeSeed()}
	for i := range s.shards {
		s.shards[i].known = map[uint64]struct{}{}
	}
	return s
}

// first tells whether a hash is there for the first time.
func (s *seen) first(hash uint64) bool {
	shard := &s.shards[hash%uint64(len(s.shards))]
	shard.Lock()
	defer shard.Unlock()
	if _, known := shard.known[hash]; known {
		return false
	}
	shard.known[hash] = struct{}{}
	return true
}

// around returns the fresh parts of a text with some text around them, but for those that look as others did.
func (s *seen) around(file uint64, text []byte, fresh []span, parts []Part) []Part {
	parts = parts[:0]
	line, counted := 1, 0
	for _, p := range around(text, fresh) {
		if !s.first(file ^ maphash.Bytes(s.seed, text[p.from:p.to])) {
			continue
		}
		line += bytes.Count(text[counted:p.from], []byte{'\n'})
		counted = p.from
		parts = append(parts, Part{text[p.from:p.to], line, p.from - bytes.LastIndexByte(text[:p.from], '\n')})
	}
	return parts
}

// A Sieve lets through what is new in versions of files, for those who read objects in another way. It is for one
// goroutine.
type Sieve struct {
	seen  *seen
	fresh []span
}

// NewSieve returns a sieve that has seen nothing.
func NewSieve() *Sieve { return &Sieve{seen: newSeen()} }

// Fresh returns the parts of a version that no earlier one of the same file had, with some text around them.
func (s *Sieve) Fresh(path string, text []byte) []Part {
	file := maphash.String(s.seen.seed, path)
	s.fresh = s.seen.fresh(file, text, s.fresh)
	return s.seen.around(file, text, s.fresh, nil)
}

// ofPiece begins the hash of a piece, so that a piece of one line has another hash than the line.
const ofPiece uint64 = 1

const (
	pieceLines = 16      // a piece has as many lines on average
	pieceBytes = 8 << 10 // and no more than these
)

// fresh returns the parts of a text that were not seen before in this file. It cuts the text where a line says so by its own hash,
// so that a line that is put in changes one piece, and not all that follow.
func (s *seen) fresh(file uint64, text []byte, parts []span) []span {
	parts = parts[:0]
	sum, from := ofPiece^file, 0
	for at := 0; at < len(text); {
		line := text[at:]
		if end := bytes.IndexByte(line[:min(len(line), pieceBytes)], '\n'); end >= 0 {
			line = line[:end+1]
		} else {
			line = line[:min(len(line), pieceBytes)]
		}
		hash := maphash.Bytes(s.seed, line)
		sum = (sum<<5 | sum>>59) ^ hash
		at += len(line)
		if hash%pieceLines != 0 && at-from < pieceBytes && at < len(text) {
			continue
		}
		if s.first(sum) {
			if last := len(parts) - 1; last >= 0 && parts[last].to == from {
				parts[last].to = at
			} else {
				parts = append(parts, span{from, at})
			}
		}
		sum, from = ofPiece^file, at
	}
	return parts
}
