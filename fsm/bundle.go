package fsm

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
)

// From LevelSigned on, every change of the state is signed with a key that only unsealed nodes can derive, and each replica
// verifies the signature. A sealed member can read and write the log like any other, but its forgeries can change nothing except
// cluster time.
//
//	node ── gathers the waiting batches ──► signs them as one bundle ──► leader ──► log
//	                                                                               │
//	replica: is the key trusted, the signature valid? ◄────────────────────────────┘
//	   yes: the batches are decided one by one      no: each is rejected (RefusedUnsigned)
//
// A replayed bundle changes nothing, because its session already has results for all its batches. A replay could work only if
// that session were reopened after it was closed. So the opening of a session carries the cluster time at which it was created,
// and is rejected if a session that was opened at that time or later has already been removed (trust.Floor).
//
// Example: a sealed node keeps the bundle that wrote a token. The token is revoked, and the node replays the bundle: the state
// machine returns the stored result, and writes nothing. An hour later the session has expired. The node first replays the old
// opening, from 10:00. But a session that was opened at 10:00 has been removed, so the floor is at 10:00 and the opening is
// rejected.

// A Bundle is a set of batches that one node has signed together.
type Bundle struct {
	Key       uint64 // the number of the key
	Signature []byte
	Batches   [][]byte // each encoded as a separate batch
}

// formatBundle is the first byte of an encoded bundle, which may appear wherever a batch may.
const formatBundle = 0x02

const bundleFields = 3

// maxBundle is how many batches a bundle has at most.
const maxBundle = 1024

// signedLabel is the domain separator for these signatures.
const signedLabel = "conclave: changes to the replicated contents, version 1\n"

// SignedMessage returns the bytes that are signed for a bundle with these batches.
func SignedMessage(batches [][]byte) []byte {
	h := sha256.New()
	var length [8]byte
	for _, b := range batches {
		binary.BigEndian.PutUint64(length[:], uint64(len(b)))
		h.Write(length[:])
		h.Write(b)
	}
	return h.Sum([]byte(signedLabel))
}

// EncodeBundle returns b in its durable form. The caller owns the bytes.
func EncodeBundle(b *Bundle) []byte {
	size := 32 + len(b.Signature)
	for _, raw := range b.Batches {
		size += 5 + len(raw)
	}
	w := &packer{append(make([]byte, 0, size), formatBundle)}
	w.array(bundleFields)
	w.uint(b.Key)
	w.bytes(b.Signature)
	w.array(len(b.Batches))
	for _, raw := range b.Batches {
		w.bytes(raw)
	}
	return w.p
}

// isBundle distinguishes a bundle from a batch.
func isBundle(p []byte) bool { return len(p) > 0 && p[0] == formatBundle }

// OpenOrder decodes one node's proposal: a bundle, or a single batch, which it returns as an unsigned bundle.
func OpenOrder(raw []byte) (*Bundle, error) {
	if !isBundle(raw) {
		return &Bundle{Batches: [][]byte{raw}}, nil
	}
	return decodeBundle(raw)
}

// decodeBundle parses what EncodeBundle wrote. The batches are slices of p.
func decodeBundle(p []byte) (*Bundle, error) {
	r := &unpacker{p: p[1:]}
	b := &Bundle{}
	later := r.fields(bundleFields)
	b.Key, b.Signature = r.uint(math.MaxUint64), r.bytes()
	b.Batches = make([][]byte, r.list(maxBundle))
	for i := range b.Batches {
		b.Batches[i] = r.bytes()
	}
	r.known(later)
	if err := r.end(); err != nil {
		return nil, fmt.Errorf("decoding bundle: %w", err)
	}
	return b, nil
}

// trust is the row with the signing keys that may change the state.
//
//	format | floor | number of keys | number, len(key) key …
type trust struct {
	// Floor is the opening time of the newest session that has been removed.
	Floor LogTime
	// Keys are the trusted keys, newest first. The previous one is kept for nodes that do not have the newest yet.
	Keys []trustedKey
}

type trustedKey struct {
	Number uint64
	Key    ed25519.PublicKey
}

// maxTrustedKeys is how many keys are trusted at once.
const maxTrustedKeys = 2

var trustKey = []byte{tableTrust}

func encodeTrust(s *trust) []byte {
	w := newRow(32 + 40*len(s.Keys))
	w.uint(uint64(s.Floor), uint64(len(s.Keys)))
	for _, k := range s.Keys {
		w.uint(k.Number)
		w.bytes(k.Key)
	}
	return w.p
}

func decodeTrust(p []byte) (*trust, error) {
	r := openRow(p)
	s := &trust{Floor: LogTime(r.uint())}
	n := r.uint()
	if n > maxTrustedKeys {
		return nil, fmt.Errorf("trusted keys %w", errRow)
	}
	for range n {
		k := trustedKey{Number: r.uint(), Key: r.bytes()}
		if r.err == nil && len(k.Key) != ed25519.PublicKeySize {
			r.err = errRow
		}
		s.Keys = append(s.Keys, k)
	}
	return s, r.end("trusted keys")
}

func readTrust(from getter) (*trust, error) {
	p, ok, err := from.Get(trustKey)
	if err != nil || !ok {
		return &trust{}, err
	}
	return decodeTrust(p)
}

func (t *tx) trust() *trust {
	s, err := readTrust(t)
	t.note(err)
	if err != nil {
		return &trust{}
	}
	return s
}

func (s *trust) proven(number uint64, message, signature []byte) bool {
	i := slices.IndexFunc(s.Keys, func(k trustedKey) bool { return k.Number == number })
	return i >= 0 && ed25519.Verify(s.Keys[i].Key, message, signature)
}

// trustNewKey adds the key op.Value with the number op.Number. The first key is accepted unsigned; every later one must come in a
// bundle that an earlier one has signed.
func (t *tx) trustNewKey(op *Operation) RefusedReason {
	if t.meta.Level < LevelSigned || len(op.Value) != ed25519.PublicKeySize {
		return RefusedMalformed
	}
	s := t.trust()
	if len(s.Keys) > 0 && op.Number <= s.Keys[0].Number {
		return RefusedMalformed
	}
	s.Keys = append([]trustedKey{{op.Number, slices.Clone(op.Value)}}, s.Keys...)
	s.Keys = s.Keys[:min(len(s.Keys), maxTrustedKeys)]
	t.set(trustKey, encodeTrust(s))
	return RefusedNone
}

// trustOnly distrusts all keys except op.Value with the number op.Number. A leaked data key also yields its signing key, which
// must stop working once it is replaced.
func (t *tx) trustOnly(op *Operation) RefusedReason {
	s := t.trust()
	switch {
	case t.meta.Level < LevelTrustOnly || len(op.Value) != ed25519.PublicKeySize:
		return RefusedMalformed
	case len(s.Keys) == 0:
		return RefusedNone
	case op.Number < s.Keys[0].Number, op.Number == s.Keys[0].Number && !bytes.Equal(op.Value, s.Keys[0].Key):
		return RefusedMalformed
	}
	s.Keys = []trustedKey{{op.Number, slices.Clone(op.Value)}}
	t.set(trustKey, encodeTrust(s))
	return RefusedNone
}

// TrustedKey returns the number of the newest signing key, or 0 if there is none and signatures are not required.
func (m *Machine) TrustedKey() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.trust.newest()
}

// Proven verifies a signature: it reports whether message was signed with the key of that number, and that key is currently
// trusted.
func (m *Machine) Proven(number uint64, message, signature []byte) bool {
	m.mu.Lock()
	s := m.trust
	m.mu.Unlock()
	return s.proven(number, message, signature)
}

// newest is the number of the newest key.
func (s *trust) newest() uint64 {
	if len(s.Keys) == 0 {
		return 0
	}
	return s.Keys[0].Number
}

// Upkeep reports whether b only advances cluster time and expires leases. That needs no signature, and from LevelSigned on no
// session, because repeating it is harmless.
func (b *Batch) Upkeep() bool { return b.soleOperation() == OpExpireLeases && len(b.Guards) == 0 }

// soleOperation returns the kind of b's only operation, or 0 if it does not have exactly one.
func (b *Batch) soleOperation() OperationKind {
	if len(b.Operations) != 1 {
		return 0
	}
	return b.Operations[0].Kind
}
