package seal

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	//lint:ignore SA1019 released scanners match secrets with this function
	"github.com/cloudflare/circl/oprf"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// An encrypted value, format 1 (big-endian):
//
//	0      1                 5            29                      n
//	+------+-----------------+------------+------------+----------+
//	| 0x01 | key version (4) | nonce (24) | ciphertext | tag (16) |
//	+------+-----------------+------------+------------+----------+
//
// encrypted with XAES-256-GCM. Associated data, which is not stored:
//
//	| 0x01 | cluster (16) | table (1) | key length (4) | key | number (8) |
const (
	formatValue1    = 0x01
	valueHeaderSize = 1 + 4 + xaesNonceSize

	// Overhead is how much longer an encrypted value is than its plaintext, in bytes.
	Overhead = valueHeaderSize + xaesTagSize
)

// A Barrier encrypts and decrypts values (Seal, Open) and blinds names. Its ciphertexts and blinded names may be stored and sent
// anywhere; its plaintexts may not.
//
// Safe for concurrent use. Invariant: after Wipe returns, no key is in locked
// memory, no call is using one, and every call gives ErrSealed.
type Barrier struct {
	cluster ClusterID
	rand    io.Reader

	mu   sync.RWMutex // held for reading throughout every use of a key
	keys *openKeys    // nil: sealed
	ask  func() error // see Interrupt; nil if unset

	staged []staged // oldest first; see Stage
}

// openKeys are the ciphers of one keyring, built once because an AES key schedule costs more than encrypting a small value.
// Immutable except for signer and matcher, which are created lazily.
type openKeys struct {
	keyring *Keyring
	data    map[uint32]*xaes
	active  uint32
	names   *siv
	masks   cipher.Block
	signer  atomic.Pointer[signer]
	matcher atomic.Pointer[oprf.Server]
}

// wipe overwrites the keys that can be overwritten. They must not be in use.
func (o *openKeys) wipe() error {
	if s := o.signer.Load(); s != nil {
		redact.Wipe(s.key)
	}
	return o.keyring.Wipe()
}

func newOpenKeys(k *Keyring) (*openKeys, error) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	if k.wiped {
		return nil, ErrSealed
	}
	o := &openKeys{keyring: k, data: make(map[uint32]*xaes, len(k.data)), active: k.active}
	for version, key := range k.data {
		x, err := newXAES(key)
		if err != nil {
			return nil, err
		}
		o.data[version] = x
	}
	var err error
	if o.names, err = newSIV(k.name); err != nil {
		return nil, err
	}
	mask := hmac.New(sha256.New, k.id)
	mask.Write([]byte(maskLabel))
	key := mask.Sum(nil)
	defer redact.Wipe(key)
	if o.masks, err = aes.NewCipher(key); err != nil {
		return nil, err
	}
	return o, nil
}

// NewBarrier takes ownership of keyring and wipes it when the barrier is wiped.
// Nonces come from rand, which must be cryptographically secure and safe for
// concurrent use: two values under one nonce reveal each other.
func NewBarrier(rand io.Reader, cluster ClusterID, keyring *Keyring) (*Barrier, error) {
	keys, err := newOpenKeys(keyring)
	if err != nil {
		return nil, fmt.Errorf("creating barrier: %w", err)
	}
	return &Barrier{cluster: cluster, rand: rand, keys: keys}, nil
}

// Seal encrypts plaintext and binds it to one location: key and number in table of this cluster. For tables without numbers,
// number is 0. The caller owns the result, which is Overhead bytes longer. It fails only with ErrSealed or the error of the
// random source.
func (b *Barrier) Seal(table Table, key fsm.Key, number uint64, plaintext []byte) ([]byte, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if err := b.usable(); err != nil {
		return nil, err
	}
	out := make([]byte, valueHeaderSize, Overhead+len(plaintext))
	out[0] = formatValue1
	binary.BigEndian.PutUint32(out[1:], b.keys.active)
	nonce := out[5:valueHeaderSize]
	if _, err := io.ReadFull(b.rand, nonce); err != nil {
		return nil, fmt.Errorf("sealing value: generating nonce: %w", err)
	}
	d := derivations.Get().(*derivation)
	defer d.release()
	d.aad = b.appendLocation(d.aad[:0], table, key, number)
	return b.keys.data[b.keys.active].seal(d, out, nonce, plaintext, d.aad)
}

// Open decrypts a value and verifies that it was encrypted for this location. It does not detect rollback: an older value, put
// back by an attacker with disk access, still decrypts. The caller owns the result. Errors: ErrSealed, ErrFormat, ErrNewerFormat,
// *UnknownKeyError, *AuthenticationError.
func (b *Barrier) Open(table Table, key fsm.Key, number uint64, sealed []byte) ([]byte, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if err := b.usable(); err != nil {
		return nil, err
	}
	version, err := KeyVersion(sealed)
	if err != nil {
		return nil, err
	}
	x := b.keys.data[version]
	if x == nil {
		return nil, &UnknownKeyError{Version: version}
	}
	d := derivations.Get().(*derivation)
	defer d.release()
	d.aad = b.appendLocation(d.aad[:0], table, key, number)
	out := make([]byte, 0, len(sealed)-Overhead)
	out, err = x.open(d, out, sealed[5:valueHeaderSize], sealed[valueHeaderSize:], d.aad)
	if err != nil {
		return nil, &AuthenticationError{Table: table}
	}
	return out, nil
}

// KeyVersion returns the version of the data key that encrypted a value, without decrypting it. Rewrapping uses it. Errors:
// ErrFormat, ErrNewerFormat.
func KeyVersion(sealed []byte) (uint32, error) {
	if len(sealed) > 0 && sealed[0] > formatValue1 {
		return 0, fmt.Errorf("opening sealed value: format %d: %w", sealed[0], ErrNewerFormat)
	}
	if len(sealed) < Overhead || sealed[0] != formatValue1 {
		return 0, fmt.Errorf("opening sealed value: %w: %d bytes are too short", ErrFormat, len(sealed))
	}
	return binary.BigEndian.Uint32(sealed[1:]), nil
}

// appendLocation encodes the location of a value. The key is length-prefixed, so the encoding is unambiguous.
func (b *Barrier) appendLocation(aad []byte, table Table, key fsm.Key, number uint64) []byte {
	aad = append(aad, formatValue1)
	aad = append(aad, b.cluster[:]...)
	aad = append(aad, byte(table))
	aad = binary.BigEndian.AppendUint32(aad, uint32(len(key)))
	aad = append(aad, key...)
	return binary.BigEndian.AppendUint64(aad, number)
}

// ID returns the storage name for a value that must not itself be stored, such as a token or an accessor: the HMAC-SHA256 of kind
// and value under the id key, 32 bytes that the caller owns. Different kinds never share an ID.
func (b *Barrier) ID(kind string, value []byte) ([]byte, error) {
	return b.keyedHash(func(k *Keyring) []byte { return k.id }, kind, value)
}

// MaskSize is the size of Mask's input and output, in bytes.
const MaskSize = 16

// maskLabel derives the masking key from the id key. It cannot collide with an input of ID: those begin with the length of the
// kind, and this label is shorter than its first byte would indicate.
const maskLabel = "conclave: the key under which ids are masked, version 1"

// Mask returns a public alias for an ID or an ID prefix. Without the keys it reveals nothing, not even whether two IDs are close,
// and Unmask reverses it without stored state. It is AES-256 on one block, so it is a one-to-one mapping.
func (b *Barrier) Mask(id [MaskSize]byte) (mask [MaskSize]byte, err error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if err := b.usable(); err != nil {
		return mask, err
	}
	b.keys.masks.Encrypt(mask[:], id[:])
	return mask, nil
}

// Unmask reverses Mask. Every mask maps to some ID; only a lookup shows whether that ID exists.
func (b *Barrier) Unmask(mask [MaskSize]byte) (id [MaskSize]byte, err error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if err := b.usable(); err != nil {
		return id, err
	}
	b.keys.masks.Decrypt(id[:], mask[:])
	return id, nil
}

// MemoryWarning describes the memory protections for the keys that the OS denied. It is empty if all were granted, or if the
// barrier is sealed.
func (b *Barrier) MemoryWarning() string {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.keys == nil {
		return ""
	}
	return b.keys.keyring.MemoryWarning()
}

// AuditHash returns the hash that replaces value in the audit log: the HMAC-SHA256 of kind and value under the audit key, 32
// bytes that the caller owns.
func (b *Barrier) AuditHash(kind string, value []byte) ([]byte, error) {
	return b.keyedHash(func(k *Keyring) []byte { return k.audit }, kind, value)
}

func (b *Barrier) keyedHash(key func(*Keyring) []byte, kind string, value []byte) ([]byte, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if err := b.usable(); err != nil {
		return nil, err
	}
	mac := hmac.New(sha256.New, key(b.keys.keyring))
	// The length prefix separates kind from value: ("ab", "c") is not ("a", "bc").
	mac.Write(binary.AppendUvarint(nil, uint64(len(kind))))
	mac.Write([]byte(kind))
	mac.Write(value)
	return mac.Sum(nil), nil
}

// RotateData generates a new data key and returns cfg with it added; this barrier keeps using the old key. Commit the Config at
// ConfigKey, then call Adopt on every unsealed node, including this one.
func (b *Barrier) RotateData(cfg Config) (Config, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if err := b.usable(); err != nil {
		return Config{}, err
	}
	next, cfg, err := b.keys.keyring.RotateData(b.rand, cfg)
	if err != nil {
		return Config{}, err
	}
	return cfg, next.Wipe()
}

// Rekey generates new key shares and a new root key for this barrier's keyring. cfg must be the keyring's committed Config. The
// barrier is unchanged. Once the new Config is committed, every unsealed node calls Adopt if it has staged the new root key, and
// AdoptRekeyed otherwise.
func (b *Barrier) Rekey(cfg Config, shares, threshold int) (*Initialised, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if err := b.usable(); err != nil {
		return nil, err
	}
	return Rekey(b.rand, cfg, b.keys.keyring, shares, threshold)
}

// Adopt switches to the keyring of a committed Config. It also follows a rekey whose root key was staged. On error the barrier is
// unchanged; see Keyring.Reopen for the errors. A Config of another cluster returns ErrConfigAltered.
func (b *Barrier) Adopt(cfg Config) error {
	return b.adopt(cfg, func(k *Keyring) (*Keyring, error) {
		if cfg.Generation <= k.generation {
			return k.Reopen(cfg)
		}
		root, err := b.stagedRoot(cfg)
		if err != nil {
			return nil, err
		}
		defer root.Wipe()
		return k.reopen(cfg, root)
	})
}

// AdoptRekeyed is like Adopt after a rekey, given the new root key. root is copied.
func (b *Barrier) AdoptRekeyed(cfg Config, root redact.Bytes) error {
	return b.adopt(cfg, func(k *Keyring) (*Keyring, error) { return k.reopen(cfg, root) })
}

func (b *Barrier) adopt(cfg Config, open func(*Keyring) (*Keyring, error)) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.usable(); err != nil {
		return err
	}
	if cfg.Cluster != b.cluster {
		return ErrConfigAltered
	}
	keyring, err := open(b.keys.keyring)
	if err != nil {
		return err
	}
	keys, err := newOpenKeys(keyring)
	if err != nil {
		return errors.Join(err, keyring.Wipe())
	}
	old := b.keys
	b.keys = keys
	return errors.Join(old.wipe(), b.unstage(func(s staged) bool { return s.generation <= cfg.Generation }))
}

// Lacks reports whether a committed Config has data keys that this barrier does not.
func (b *Barrier) Lacks(cfg Config) bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.keys != nil && cfg.DataKeys() > len(b.keys.keyring.Versions())
}

// ActiveKey returns the version of the data key that encrypts new values.
func (b *Barrier) ActiveKey() (uint32, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if err := b.usable(); err != nil {
		return 0, err
	}
	return b.keys.active, nil
}

// Wipe seals the barrier: it waits for calls in progress, wipes the keyring, and makes every later call fail with ErrSealed. It
// is idempotent. An error means that the wiped memory could not be returned to the OS.
func (b *Barrier) Wipe() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.keys == nil {
		return nil
	}
	keys := b.keys
	b.keys = nil
	return errors.Join(keys.wipe(), b.unstage(func(staged) bool { return true }))
}
