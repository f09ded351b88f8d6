package custody

import (
	"encoding/pem"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Trust is the set of CAs that members trust, as of a view.
type Trust struct {
	*storev1.Authorities
	Revision fsm.Revision // 0: the CA has never been rotated
}

// ReadTrust reads the trusted CAs. It works on sealed nodes too.
func ReadTrust(v *fsm.View) (Trust, error) {
	r, err := v.Record(txn.AuthoritiesKey)
	if err != nil {
		return Trust{}, err
	}
	return parseTrust(r)
}

func parseTrust(r *fsm.Record) (Trust, error) {
	trust := Trust{Authorities: &storev1.Authorities{}}
	if r == nil {
		return trust, nil
	}
	if err := proto.Unmarshal(r.Value, trust.Authorities); err != nil {
		return trust, fmt.Errorf("reading the trusted CAs: %w", err)
	}
	trust.Revision = r.Revision
	return trust, nil
}

// Trust reads and guards the trusted CAs.
func (t *Tx) Trust() (Trust, error) {
	r, err := t.Row(txn.AuthoritiesKey)
	if err != nil {
		return Trust{}, err
	}
	trust, err := parseTrust(r)
	if err != nil || r != nil {
		return trust, err
	}
	var first storev1.Authority
	_, err = t.Message(AuthorityKey, &first)
	trust.Current = first.CertificateDer
	return trust, err
}

// PutTrust stages the trusted CAs.
func (t *Tx) PutTrust(trust Trust) error {
	value, err := proto.MarshalOptions{Deterministic: true}.Marshal(trust.Authorities)
	if err != nil {
		return fmt.Errorf("encoding the trusted CAs: %w", err)
	}
	t.Stage(fsm.Operation{Kind: fsm.OpPutRecord, Key: txn.AuthoritiesKey, Value: value})
	return nil
}

// ForgetTrust makes members trust only the current CA, as in a new cluster.
func (t *Tx) ForgetTrust() error {
	r, err := t.Row(txn.AuthoritiesKey)
	if err == nil && r != nil {
		t.Stage(fsm.Operation{Kind: fsm.OpDeleteRecord, Key: txn.AuthoritiesKey})
	}
	return err
}

// RotateAuthority starts a CA rotation, or tells the leader to finish it. Repeating a step has no effect.
func (t *Tx) RotateAuthority(r *conclavev1.RotateAuthorityRequest) (*conclavev1.RotateAuthorityResponse, error) {
	trust, err := t.Trust()
	if err != nil {
		return nil, err
	}
	change := t.beginAuthority
	if r.Finish {
		change = t.finishAuthority
	}
	if err := change(trust); err != nil {
		return nil, err
	}
	return &conclavev1.RotateAuthorityResponse{Change: trust.Change(), CaPem: trust.PEM()}, nil
}

// beginAuthority creates the next CA, which signs nothing yet.
func (t *Tx) beginAuthority(trust Trust) error {
	if t.View.FeatureLevel() < levels.Authorities {
		return fault.Refuse(conclavev1.Reason_REASON_UNSAFE, "a member runs an earlier release, which does not support CA rotation",
			"upgrade all nodes first: conclave operator members")
	}
	if trust.Change() != conclavev1.AuthorityChange_AUTHORITY_CHANGE_UNSPECIFIED {
		return nil
	}
	cfg, err := t.SealConfig()
	if err != nil {
		return err
	}
	var kept storev1.Authority
	if _, err := t.Message(AuthorityKey, &kept); err != nil {
		return err
	}
	next, err := NewAuthority(t.Rand, cfg.Cluster, t.WallTime(t.Now))
	if err != nil {
		return err
	}
	next.GossipKey = kept.GossipKey
	if kept.Next, err = next.message(); err != nil {
		return err
	}
	trust.Next = next.Certificate.Raw
	if err := t.PutMessage(AuthorityKey, &kept, nil); err != nil {
		return err
	}
	return t.PutTrust(trust)
}

func (t *Tx) finishAuthority(trust Trust) error {
	switch trust.Change() {
	case conclavev1.AuthorityChange_AUTHORITY_CHANGE_FINISHING:
		return nil
	case conclavev1.AuthorityChange_AUTHORITY_CHANGE_UNSPECIFIED:
		return fault.Refuse(conclavev1.Reason_REASON_CONFLICT, "no CA rotation is in progress",
			"begin with conclave operator rotate-ca")
	}
	trust.Finishing = true
	return t.PutTrust(trust)
}

// PEM returns the certificates of all trusted CAs. The first one signs the members' certificates.
func (t Trust) PEM() (text []byte) {
	for _, der := range [][]byte{t.Current, t.Next, t.Last} {
		if len(der) > 0 {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
		}
	}
	return text
}

// Change returns the stage of the CA rotation.
func (t Trust) Change() conclavev1.AuthorityChange {
	switch {
	case len(t.Next) == 0 && len(t.Last) == 0:
		return conclavev1.AuthorityChange_AUTHORITY_CHANGE_UNSPECIFIED
	case t.Finishing:
		return conclavev1.AuthorityChange_AUTHORITY_CHANGE_FINISHING
	}
	return conclavev1.AuthorityChange_AUTHORITY_CHANGE_BEGUN
}

// Due returns the leader's next step.
func (t Trust) Due() Step {
	switch {
	case !t.Finishing:
		return NoStep
	case len(t.Next) > 0:
		return useNext
	}
	return DropLast
}

// Awaits reports whether a rotation must wait for a member that has adopted the given revision of this record; 0 means that the
// member has not responded.
func (t Trust) Awaits(follows fsm.Revision) bool {
	return t.Change() != conclavev1.AuthorityChange_AUTHORITY_CHANGE_UNSPECIFIED && follows < t.Revision
}
