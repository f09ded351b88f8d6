package shamir

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base32"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// The binary form of an issued share, format 1, 47 bytes:
//
//	0        1              5                 9       10             42         47
//	+--------+--------------+-----------------+-------+--------------+----------+
//	| 0x01   | cluster (4)  | generation (4)  | index | value (32)   | check (5)|
//	+--------+--------------+-----------------+-------+--------------+----------+
//
// Numbers are big-endian. check is the start of SHA-256 over a domain string and the preceding bytes. The text form has the same
// fields:
//
//	conclave-share-<cluster, hex>-<generation>-<index>-<value, base32, in fours>-<check, base32>
const (
	formatShare1   = 0x01
	checkSize      = 5
	headerSize     = 1 + 4 + 4 + 1
	issuedSize     = headerSize + scalarSize + checkSize
	textPrefix     = "conclave-share-"
	checkDomain    = "conclave/share/1"
	valueLetters   = 52 // 32 bytes in base32
	checkLetters   = 8  // 5 bytes in base32
	lettersInGroup = 4
)

var letters = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// A ClusterPrefix is the first four bytes of a cluster's ID. It is not secret, and lets key holders tell their clusters apart.
type ClusterPrefix [4]byte

// An IssuedShare is what a key holder receives: a share with its cluster and generation. It prints without its value.
type IssuedShare struct {
	Cluster    ClusterPrefix
	Generation uint32 // 1 at initialisation, incremented by each rekey
	Share      Share
}

// String names the share without its value.
func (s IssuedShare) String() string {
	return fmt.Sprintf("%s of cluster %x, generation %d", s.Share, s.Cluster[:], s.Generation)
}

// GoString names the share without its value, for %#v.
func (s IssuedShare) GoString() string { return s.String() }

// Check rejects a share of another cluster (ErrForeignCluster) or of another generation (WrongGenerationError).
func (s IssuedShare) Check(cluster ClusterPrefix, generation uint32) error {
	if s.Cluster != cluster {
		return fmt.Errorf("%w: it is of cluster %x, this is cluster %x", ErrForeignCluster, s.Cluster[:], cluster[:])
	}
	if s.Generation != generation {
		return &WrongGenerationError{Have: s.Generation, Want: generation}
	}
	return nil
}

// ExposeBinary returns the binary form, which holds the secret; the caller owns
// it and must wipe it.
func (s IssuedShare) ExposeBinary() []byte {
	out := make([]byte, 0, issuedSize)
	out = append(out, formatShare1)
	out = append(out, s.Cluster[:]...)
	out = binary.BigEndian.AppendUint32(out, s.Generation)
	out = append(out, s.Share.Index)
	out = append(out, s.Share.value.Expose()...)
	return append(out, checksum(out)...)
}

// ExposeText returns the text form, which holds the secret. A Go string cannot be wiped, so do not retain it.
func (s IssuedShare) ExposeText() string {
	raw := s.ExposeBinary()
	defer redact.Wipe(raw)
	value := letters.AppendEncode(make([]byte, 0, valueLetters), raw[headerSize:headerSize+scalarSize])
	defer redact.Wipe(value)
	var out strings.Builder
	fmt.Fprintf(&out, "%s%x-%d-%d", textPrefix, s.Cluster[:], s.Generation, s.Share.Index)
	for group := range slices.Chunk(value, lettersInGroup) {
		out.WriteByte('-')
		out.Write(group)
	}
	out.WriteString("-" + letters.EncodeToString(raw[headerSize+scalarSize:]))
	return out.String()
}

func checksum(p []byte) []byte {
	h := sha256.New()
	h.Write([]byte(checkDomain))
	h.Write(p)
	return h.Sum(nil)[:checkSize]
}

// ParseShare parses a share in any form: the text form, or the text or binary form as hex or base64 (either alphabet, padded or
// not). It ignores case and white space where they are not significant. For malformed input the error wraps ErrGarbled and
// includes none of the input. Check tests whether the share belongs to this cluster, and Commitments.Verify whether it is valid.
func ParseShare(text string) (IssuedShare, error) {
	p := make([]byte, len(text))
	defer redact.Wipe(p)
	copy(p, text)
	return parse(p)
}

// parse overwrites p. It makes no copy of a share that it does not wipe.
func parse(p []byte) (IssuedShare, error) {
	p = compact(p)
	if len(p) >= len(textPrefix) && bytes.EqualFold(p[:len(textPrefix)], []byte(textPrefix)) {
		for i, c := range p {
			p[i] = byte(unicode.ToLower(rune(c)))
		}
		return parseText(p[len(textPrefix):])
	}
	buffer := make([]byte, len(p))
	defer redact.Wipe(buffer)
	switch raw := decode(buffer, p); len(raw) {
	case 0:
		return IssuedShare{}, fmt.Errorf("%w: it is not of the form %s…, nor a share in hex or base64; characters may be missing",
			ErrGarbled, textPrefix)
	case issuedSize:
		return parseBinary(raw)
	default:
		return parse(raw) // this ends, because raw is shorter than p
	}
}

// compact undoes, in place, what copying and pasting does to a share. The result is ASCII.
func compact(p []byte) []byte {
	out := p[:0]
	for len(p) > 0 {
		r, size := utf8.DecodeRune(p)
		switch p = p[size:]; {
		case unicode.IsSpace(r), unicode.Is(unicode.Cf, r), strings.ContainsRune("\"'\u201c\u201d\u2018\u2019", r):
			// Drop invisible characters and quotation marks.
		case unicode.Is(unicode.Pd, r):
			out = append(out, '-') // word processors turn hyphens into dashes
		case r > unicode.MaxASCII:
			out = append(out, '?') // no form has it
		default:
			out = append(out, byte(r))
		}
	}
	return out
}

// decode decodes hex or base64 into buffer, and returns nil if p is neither. It overwrites p.
func decode(buffer, p []byte) []byte {
	if n, err := hex.Decode(buffer, p); err == nil {
		return buffer[:n]
	}
	for i, c := range p {
		if at := strings.IndexByte("-_", c); at >= 0 {
			p[i] = "+/"[at]
		}
	}
	encoding := base64.RawStdEncoding
	if bytes.HasSuffix(p, []byte("=")) {
		encoding = base64.StdEncoding
	}
	if n, err := encoding.Strict().Decode(buffer, p); err == nil {
		return buffer[:n]
	}
	return nil
}

// parseText overwrites fields.
func parseText(fields []byte) (IssuedShare, error) {
	part := bytes.SplitN(fields, []byte("-"), 4)
	if len(part) != 4 {
		return IssuedShare{}, fmt.Errorf("%w: parts are missing", ErrGarbled)
	}
	cluster, err := hex.AppendDecode(nil, part[0])
	if err != nil || len(cluster) != len(ClusterPrefix{}) {
		return IssuedShare{}, fmt.Errorf("%w: the cluster is not 8 hexadecimal digits", ErrGarbled)
	}
	generation, ok := parseNumber(string(part[1]), 32)
	if !ok {
		return IssuedShare{}, fmt.Errorf("%w: the generation is not a number", ErrGarbled)
	}
	index, ok := parseNumber(string(part[2]), 8)
	if !ok {
		return IssuedShare{}, fmt.Errorf("%w: the index is not a number from 1 to %d", ErrGarbled, MaxShares)
	}
	payload := slices.DeleteFunc(part[3], func(b byte) bool { return b == '-' })
	if n := len(payload); n != valueLetters+checkLetters {
		return IssuedShare{}, fmt.Errorf("%w: it has %d letters instead of %d", ErrGarbled, n, valueLetters+checkLetters)
	}
	raw := make([]byte, 0, issuedSize)
	defer func() { redact.Wipe(raw[:cap(raw)]) }()
	raw = append(raw, formatShare1)
	raw = append(raw, cluster...)
	raw = binary.BigEndian.AppendUint32(raw, uint32(generation))
	raw = append(raw, byte(index))
	// The decoder copies its input, and that copy cannot be wiped. So it gets one block at a time.
	for _, p := range append(slices.Collect(slices.Chunk(payload[:valueLetters], checkLetters)), payload[valueLetters:]) {
		if raw, err = appendLetters(raw, p); err != nil {
			return IssuedShare{}, err
		}
	}
	return parseBinary(raw)
}

// appendLetters decodes base32 strictly: Go's decoder ignores bits that are left over at the end, and two texts must not decode
// to the same share.
func appendLetters(raw, p []byte) ([]byte, error) {
	out, err := letters.AppendDecode(raw, p)
	if err != nil {
		return raw, fmt.Errorf("%w: it contains invalid characters", ErrGarbled)
	}
	if letters.EncodeToString(out[len(raw):]) != string(p) {
		return raw, fmt.Errorf("%w: its checksum is wrong", ErrGarbled)
	}
	return out, nil
}

// parseNumber parses a positive decimal number without leading zeros.
func parseNumber(s string, bits int) (uint64, bool) {
	n, err := strconv.ParseUint(s, 10, bits)
	return n, err == nil && n > 0 && strconv.FormatUint(n, 10) == s
}

func parseBinary(raw []byte) (IssuedShare, error) {
	body, check := raw[:issuedSize-checkSize], raw[issuedSize-checkSize:]
	if subtle.ConstantTimeCompare(checksum(body), check) != 1 {
		return IssuedShare{}, fmt.Errorf("%w: its checksum is wrong; compare it with what you were given, character by character", ErrGarbled)
	}
	if raw[0] != formatShare1 {
		return IssuedShare{}, fmt.Errorf("%w: format %d is unknown to this version", ErrGarbled, raw[0])
	}
	var s IssuedShare
	r := bytes.NewBuffer(body[1:headerSize])
	copy(s.Cluster[:], r.Next(len(s.Cluster)))
	s.Generation = binary.BigEndian.Uint32(r.Next(4))
	if s.Generation == 0 {
		return IssuedShare{}, fmt.Errorf("%w: generation 0", ErrGarbled)
	}
	if err := s.Share.UnmarshalBinary(body[headerSize-1:]); err != nil {
		return IssuedShare{}, err
	}
	return s, nil
}
