package txn

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// HandoverKey is the record through which unsealed nodes get the new root key after a rekey below levels.Handover.
var HandoverKey = fsm.Key{byte(SpaceCeremony), 0x80}

// ErrLeftBehind: this node missed a rekey that added a data key. It cannot decrypt newer data, and would encrypt with a replaced
// key. Only the new shares can fix that, so it counts as sealed.
var ErrLeftBehind = fmt.Errorf("this node was unreachable during a rekey, and lacks the new keys: %w", seal.ErrSealed)

// followRekey adopts the root key of a rekey. If that key is no longer stored, the node keeps its keys, as long as it has all
// data keys.
func (t *Tx) followRekey(cfg seal.Config) error {
	adopted, err := t.adoptRekeyed(cfg)
	if err == nil && !adopted && t.Barrier.Lacks(cfg) {
		return ErrLeftBehind
	}
	return err
}

func (t *Tx) adoptRekeyed(cfg seal.Config) (adopted bool, err error) {
	r, err := t.View.Record(HandoverKey)
	if err != nil || r == nil {
		return false, err
	}
	value, err := t.Barrier.Open(seal.TableRecord, HandoverKey, 0, r.Value)
	if _, ok := errors.AsType[*seal.UnknownKeyError](err); ok { // it belongs to a later rekey
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer redact.Wipe(value)
	var handover storev1.RootHandover
	if err := proto.Unmarshal(value, &handover); err != nil {
		return false, fmt.Errorf("reading the root key of a rekey: %w", err)
	}
	if handover.Generation != cfg.Generation {
		return false, nil
	}
	root := redact.New(handover.RootKey)
	defer root.Wipe()
	return true, t.Barrier.AdoptRekeyed(cfg, root)
}

// The keyring is replicated as part of the seal configuration, encrypted with the root key. A rotation adds a data key to it.
// Each unsealed node adopts the new keyring with its next write, or when it reads a value that it cannot decrypt. Older values
// keep their keys.

// OpenSealed decrypts a value. If this node lacks the data key, it adopts the newest keyring first.
func (t *Tx) OpenSealed(table seal.Table, key fsm.Key, number uint64, sealed []byte) ([]byte, error) {
	value, err := t.Barrier.Open(table, key, number, sealed)
	if _, ok := errors.AsType[*seal.UnknownKeyError](err); !ok {
		return value, err
	}
	if err := t.FollowRotation(); err != nil {
		return nil, err
	}
	return t.Barrier.Open(table, key, number, sealed)
}

// Seal encrypts a value, bound to its table, key and number. The batch commits only if the data keys are still those of this
// view, so that a delayed batch is never stored under a key that has been replaced.
func (t *Tx) Seal(table seal.Table, key fsm.Key, number uint64, value []byte) ([]byte, error) {
	if !t.keyed && t.View != nil { // keys cannot be rotated while the cluster is initialized
		if _, err := t.Row(seal.ConfigKey); err != nil {
			return nil, err
		}
		t.keyed = t.Writes
	}
	return t.Barrier.Seal(table, key, number, value)
}

// Retired reports whether a value was encrypted with a data key that a rewrap has retired. No stored value keeps such a key for
// long. One that comes from outside may have been forged with a leaked key.
func (t *Tx) Retired(sealed []byte) (bool, error) {
	var row storev1.Rewrap
	if _, err := t.Message(RewrapKey, &row); err != nil {
		return false, err
	}
	has, err := seal.KeyVersion(sealed)
	return has < row.Key, err
}

// FollowRotation adopts the keyring of the view if that is newer than the one in use.
func (t *Tx) FollowRotation() error {
	r, err := t.View.Record(seal.ConfigKey)
	if err != nil || r == nil {
		return err
	}
	if t.Followed != nil && r.Revision <= t.Followed.Load() {
		return nil
	}
	cfg, err := seal.UnmarshalConfig(r.Value)
	if err != nil {
		return err
	}
	err = t.Barrier.Adopt(cfg)
	if errors.Is(err, seal.ErrRekeyed) {
		err = t.followRekey(cfg)
	}
	if errors.Is(err, seal.ErrOlderKeyring) {
		return nil // this view is older than the keyring in use
	}
	if err == nil && t.Followed != nil {
		t.Followed.Store(r.Revision)
	}
	return err
}
