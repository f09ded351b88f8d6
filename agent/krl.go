package agent

import (
	"bytes"
	"encoding/binary"
	"errors"
)

// An OpenSSH key revocation list (KRL) is binary, and sshd rejects every key if it cannot parse the list. One newline at the end
// of a template is enough for that. The format is that of PROTOCOL.krl in OpenSSH.
const (
	krlMagic     = "SSHKRL\n\x00"
	krlFixedSize = len(krlMagic) + 4 + 3*8 // then the format, version, date and flags
	krlSignature = 4                       // the only section with two strings
	whiteSpace   = " \t\r\n"               // none of these is the type of a section
)

var errCorruptKRL = errors.New("the output is an SSH key revocation list (KRL) that is truncated or followed by other text, " +
	"so sshd would reject every key: make the template print nothing but one list")

// trimKRL removes the white space around a KRL, and rejects a KRL that is corrupt in another way. It returns any other text
// unchanged. It follows the list's sections to find the end, because the list's own last byte may be a newline.
func trimKRL(text []byte) ([]byte, error) {
	list := bytes.TrimLeft(text, whiteSpace)
	if !bytes.HasPrefix(list, []byte(krlMagic)) {
		return text, nil
	}
	rest, ok := skipStrings(list, krlFixedSize, 2) // a reserved field, and the comment
	for ok && len(bytes.TrimLeft(rest, whiteSpace)) > 0 {
		count := 1
		if rest[0] == krlSignature {
			count = 2
		}
		rest, ok = skipStrings(rest, 1, count)
	}
	if !ok {
		return nil, errCorruptKRL
	}
	return list[:len(list)-len(rest)], nil
}

// skipStrings skips offset bytes, and then count strings that each begin with their length.
func skipStrings(p []byte, offset, count int) (rest []byte, ok bool) {
	if len(p) < offset {
		return nil, false
	}
	p = p[offset:]
	for range count {
		if len(p) < 4 || uint64(len(p)-4) < uint64(binary.BigEndian.Uint32(p)) {
			return nil, false
		}
		p = p[4+binary.BigEndian.Uint32(p):]
	}
	return p, true
}
