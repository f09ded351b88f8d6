package mask

import (
	"bytes"
	"encoding/binary"
)

// An index finds the values that begin at a position, in a time that does not depend on their number. Two tables rule out most
// positions, and a radix tree decides the others. An Aho-Corasick table would need hundreds of bytes for each byte of a secret.
type index struct {
	short [1 << 8]bool  // the first bytes of values that are shorter than hashed
	long  [1 << 16]bool // the hashes of the other values
	root  branch
}

// hashed is how many bytes hash reads.
const hashed = 4

func hash(text []byte) uint16 { return uint16(binary.LittleEndian.Uint32(text) * 0x9e3779b1 >> 16) }

// A branch has the values that continue with its text.
type branch struct {
	text     []byte
	complete bool   // a value ends here
	firsts   []byte // the first byte of each child
	children []*branch
}

func (x *index) add(value []byte) {
	if len(value) < hashed {
		x.short[value[0]] = true
	} else {
		x.long[hash(value)] = true
	}
	b := &x.root
	for len(value) > 0 {
		i := bytes.IndexByte(b.firsts, value[0])
		if i < 0 {
			i, b.firsts, b.children = len(b.firsts), append(b.firsts, value[0]), append(b.children, &branch{text: value})
		}
		b = b.children[i]
		common := 0
		for common < min(len(value), len(b.text)) && value[common] == b.text[common] {
			common++
		}
		rest := *b
		if common < len(b.text) {
			rest.text = b.text[common:]
			*b = branch{text: b.text[:common], firsts: []byte{rest.text[0]}, children: []*branch{&rest}}
		}
		value = value[common:]
	}
	b.complete = true
}

// skip returns a length of text within which no value begins.
func (x *index) skip(text []byte) (n int) {
	for n+hashed <= len(text) && !x.short[text[n]] && !x.long[hash(text[n:])] {
		n++
	}
	return n
}

// match returns the length of the longest value that is a prefix of text, and whether more input could complete a longer one.
func (x *index) match(text []byte) (length int, open bool) {
	b := &x.root
	for at := 0; at < len(text); {
		i := bytes.IndexByte(b.firsts, text[at])
		if i < 0 {
			return length, false
		}
		if b = b.children[i]; !bytes.HasPrefix(text[at:], b.text) {
			return length, bytes.HasPrefix(b.text, text[at:])
		}
		at += len(b.text)
		if b.complete {
			length = at
		}
	}
	return length, len(b.children) > 0
}
