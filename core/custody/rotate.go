// Package custody is the cluster's key management: the CA that signs the nodes' certificates, the gossip key, the data keys, and
// the ceremonies in which key holders generate a root token or rekey. Start at Tx.BeginCeremony and Tx.RotateKey.
package custody

import (
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/handover"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// Tx is the key management part of a transaction.
type Tx struct {
	*txn.Tx
	Tokens   *tokens.Tx
	Handover *handover.Node // only in requests that write
}

// ReadSealConfig returns the cluster's seal configuration from a view. ok is false before the cluster is initialized.
func ReadSealConfig(v *fsm.View) (cfg seal.Config, ok bool, err error) {
	r, err := v.Record(seal.ConfigKey)
	if err != nil || r == nil {
		return seal.Config{}, false, err
	}
	cfg, err = seal.UnmarshalConfig(r.Value)
	return cfg, err == nil, err
}

// AppliedSealConfig is ReadSealConfig on a view of its own, which it gets from open and closes.
func AppliedSealConfig(open func() (*fsm.View, error)) (cfg seal.Config, ok bool, err error) {
	v, err := open()
	if err != nil {
		return seal.Config{}, false, err
	}
	cfg, ok, err = ReadSealConfig(v)
	return cfg, ok, errors.Join(err, v.Close())
}

// SealConfig returns the seal configuration. It must exist.
func (t *Tx) SealConfig() (seal.Config, error) {
	_, cfg, err := sealConfig(t.View.Record)
	return cfg, err
}

// sealConfig reads the seal configuration with read, which may add a guard.
func sealConfig(read func(fsm.Key) (*fsm.Record, error)) (*fsm.Record, seal.Config, error) {
	r, err := read(seal.ConfigKey)
	if err != nil {
		return nil, seal.Config{}, err
	}
	if r == nil {
		return nil, seal.Config{}, errors.New("the store has no seal configuration")
	}
	cfg, err := seal.UnmarshalConfig(r.Value)
	return r, cfg, err
}

// KeyStatus returns the data key that encrypts new values in this view, and since when.
func (t *Tx) KeyStatus() (term uint32, since time.Time, err error) {
	if err := t.FollowRotation(); err != nil {
		return 0, since, err
	}
	r, _, err := sealConfig(t.View.Record)
	if err != nil {
		return 0, since, err
	}
	if term, err = t.Barrier.ActiveKey(); err != nil {
		return 0, since, err
	}
	var age storev1.DataKeyAge
	if _, err := t.Peek(dataKeyAgeKey, &age); err != nil {
		return 0, since, err
	}
	if age.Version == term {
		return term, age.Since.AsTime(), nil
	}
	return term, r.Written.Time(), nil
}

// RotateKey stages a new data key. It encrypts nothing until it is committed.
func (t *Tx) RotateKey() error {
	rekey, err := t.ceremony(conclavev1.CeremonyKind_CEREMONY_KIND_REKEY)
	if err != nil {
		return err
	}
	if rekey.Status.Verifying {
		return &engine.InvalidError{Why: "a rekey is waiting for its new shares to be verified, and they could not decrypt a new data key: " +
			"verify the new shares, or cancel the rekey"}
	}
	_, cfg, err := sealConfig(t.Row)
	if err != nil {
		return err
	}
	if cfg, err = t.Barrier.RotateData(cfg); err != nil {
		return err
	}
	value, err := cfg.Marshal()
	if err != nil {
		return err
	}
	t.Stage(fsm.Operation{Kind: fsm.OpPutRecord, Key: seal.ConfigKey, Value: value})
	return nil
}
