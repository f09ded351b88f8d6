package leases

import (
	"time"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A cluster that is initialized from another cluster's snapshot is a copy. Only its operator knows whether the original is still
// running. If it is, the original's clients still use the database users in the copy's leases, and every password that the copy
// would rotate.
//
// A standby site that was promoted by force counts as a copy too, because the old site may still be running. Nothing has to be
// written for that: it is a copy until it has been adopted in its current epoch.
//
// Invariant: while a cluster is marked as a copy, it touches no external system. It still shows leases and rotations, but due
// revocations and rotations wait.
//
// Example: someone restores production on a test machine to try an upgrade. A day later, all leases of the
// snapshot have expired there. Their database users are not dropped, because production still renews them.

// CopiedKey is the record that marks a copy.
var CopiedKey = fsm.Key{byte(txn.SpaceAuthority), txn.RecordCopied}

// CopiedAt returns since when a cluster has been an unadopted copy, or the zero time if it is not one. The state does not have the
// time of a forced promotion, so then it is the view's. It works on sealed nodes too.
func CopiedAt(v *fsm.View) (time.Time, error) {
	if promoted, err := Promoted(v); err != nil || promoted {
		return v.Time().Time(), err
	}
	r, err := v.Record(CopiedKey)
	if err != nil || r == nil {
		return time.Time{}, err
	}
	return r.Written.Time(), nil
}

// Promoted reports whether the cluster has not been adopted since its last forced promotion.
func Promoted(v *fsm.View) (bool, error) {
	current := epoch.Of(v.Index())
	if current == 0 {
		return false, nil
	}
	r, err := v.Record(txn.AdoptedKey)
	return err == nil && (r == nil || epoch.Of(r.Revision) < current), err
}

// AdoptedAt returns when the cluster was last adopted, or the zero time.
func AdoptedAt(v *fsm.View) (time.Time, error) {
	r, err := v.Record(txn.AdoptedKey)
	if err != nil || r == nil {
		return time.Time{}, err
	}
	return r.Written.Time().UTC(), nil
}

// OwnsOutside returns an error if the cluster is a copy, which must not touch external systems.
func OwnsOutside(v *fsm.View) error {
	if promoted, _ := Promoted(v); promoted { // CopiedAt returns the error
		return fault.Refuse(conclavev1.Reason_REASON_UNSAFE,
			"this site was promoted by force, and does not change external systems, because the old site may still be using them",
			"when the old site is stopped or fenced: conclave operator adopt")
	}
	since, err := CopiedAt(v)
	if err != nil || since.IsZero() {
		return err
	}
	return fault.Refuse(conclavev1.Reason_REASON_UNSAFE,
		"this cluster is a copy, restored on "+since.UTC().Format(time.DateTime)+" UTC, and does not change external systems, "+
			"because the original cluster may still be using them",
		"if the original is permanently gone: conclave operator adopt")
}

// Adopt removes the mark of a copy, and reports whether there was one.
func (t *Tx) Adopt(*conclavev1.AdoptRequest) (*conclavev1.AdoptResponse, error) {
	r, err := t.Row(CopiedKey)
	if err != nil {
		return nil, err
	}
	if r != nil {
		t.Stage(fsm.Operation{Kind: fsm.OpDeleteRecord, Key: CopiedKey})
	}
	promoted, err := Promoted(t.View)
	if err == nil && (promoted || r != nil && r.Lease == nil && t.View.FeatureLevel() >= levels.KeptSecrets) {
		err = t.Put(txn.AdoptedKey, nil, nil)
	}
	return &conclavev1.AdoptResponse{WasQuarantined: r != nil || promoted}, err
}
