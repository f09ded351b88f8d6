package audit

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"strconv"
	"strings"
	"sync"
)

// HashPrefix begins every value that is recorded as a keyed hash.
const HashPrefix = "hmac-sha256:"

// A Hasher returns the HMAC-SHA-256 of a value under the cluster's audit key. It is safe for concurrent use, neither keeps nor
// changes the value, and is the same on every node, so that one value has the same hash in all logs.
type Hasher func(value []byte) [sha256.Size]byte

// NewHasher returns the Hasher of a key of at least 16 bytes, which it copies into
// states that cannot be wiped; see DESIGN.md. A shorter key is a programming error
// and panics.
func NewHasher(key []byte) Hasher {
	if len(key) < 16 {
		panic("audit: the hash key is shorter than 16 bytes")
	}
	own := append([]byte(nil), key...)
	states := sync.Pool{New: func() any { return &keyed{mac: hmac.New(sha256.New, own)} }}
	return withConstants(func(value []byte) [sha256.Size]byte {
		k := states.Get().(*keyed)
		k.mac.Reset()
		k.mac.Write(value) // a hash never fails
		k.mac.Sum(k.sum[:0])
		sum := k.sum
		states.Put(k)
		return sum
	})
}

// withConstants precomputes the hashes of the values that most responses have in their metadata, such as a version number. The
// table is fixed, so it holds nothing of any request.
func withConstants(h Hasher) Hasher {
	constants := []string{"", "true", "false"}
	for n := range 100 {
		constants = append(constants, strconv.Itoa(n))
	}
	sums := map[string][sha256.Size]byte{}
	for _, text := range constants {
		sums[text] = h([]byte(text))
	}
	return func(value []byte) [sha256.Size]byte {
		if len(value) <= len("false") {
			if sum, known := sums[string(value)]; known {
				return sum
			}
		}
		return h(value)
	}
}

// keyed keeps the sum beside the state: a local array would escape to the heap
// through the interface call, once per value.
type keyed struct {
	mac hash.Hash
	sum [sha256.Size]byte
}

// HashValue returns the keyed hash of value as text, to search for a known value (`conclave audit hash`). A
// JSON string is hashed as its decoded text, a number or boolean as its literal.
//
// No record may contain this hash, because the per-path hashes in records can be computed from it; see location.go.
func HashValue(h Hasher, value []byte) string { return encodeHash(h(value)) }

func encodeHash(sum [sha256.Size]byte) string { return string(appendSum(nil, sum)) }

func appendSum(dst []byte, sum [sha256.Size]byte) []byte {
	return hex.AppendEncode(append(dst, HashPrefix...), sum[:])
}

// readHash is the inverse of encodeHash.
func readHash(s string) (sum [sha256.Size]byte, ok bool) {
	digits, ok := strings.CutPrefix(s, HashPrefix)
	if !ok || len(digits) != hexLen || strings.Trim(digits, hexDigits) != "" {
		return sum, false
	}
	_, err := hex.Decode(sum[:], []byte(digits))
	return sum, err == nil
}

// IsHash reports whether s has the format of HashValue.
func IsHash(s string) bool {
	_, ok := readHash(s)
	return ok
}
