package content

import (
	"bytes"
)

type encoding uint8

const (
	eightBit encoding = iota // UTF-8, or a code page: secrets are written with characters that all of them share
	utf16le
	utf16be
	binary
)

// encodingOf tells the encoding of a text from its beginning.
func encodingOf(head []byte) encoding {
	switch {
	case bytes.HasPrefix(head, []byte{0xff, 0xfe}):
		return utf16le
	case bytes.HasPrefix(head, []byte{0xfe, 0xff}):
		return utf16be
	case bytes.IndexByte(head, 0) < 0:
		return eightBit
	}
	// Text in UTF-16 without a mark has its zeros at every other place.
	zeros := [2]int{}
	for i, b := range head {
		if b == 0 {
			zeros[i%2]++
		}
	}
	half := len(head) / 2
	switch {
	case zeros[1] > half*3/4 && zeros[0] == 0:
		return utf16le
	case zeros[0] > half*3/4 && zeros[1] == 0:
		return utf16be
	}
	return binary
}

// IsPlain tells whether a file is text that can be looked through in parts, and neither packed nor in an encoding
// that has to be read from its beginning.
func IsPlain(file []byte) bool {
	head := file[:min(len(file), sniffed)]
	return encodingOf(head) == eightBit && packing(head) == nil && !mayHaveKey(head) && !bytes.HasPrefix(head, []byte(pointer))
}
