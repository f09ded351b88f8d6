package issuer

import (
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A revocation removes stored tokens in many commits. Its first commit adds it to the backlog, and from then on the tokens that it
// covers are rejected. The request takes it out again once they are gone. If they are too many, or the request is interrupted, the
// leader removes the rest.
//
// The backlog is one record, which usually does not exist. So it costs a request one lookup.

// BacklogKey is the record of the Backlog.
var BacklogKey = fsm.Key{byte(txn.SpaceRevoked), 4}

// A Backlog has the revocations whose tokens may still be stored.
type Backlog []Removal

// A Removal is one revocation in the backlog.
type Removal struct {
	ID     uint64    `json:"id"`               // the index of the view on which it began
	Keys   []string  `json:"keys"`             // see Keys
	Caller fsm.Key   `json:"caller,omitempty"` // the token of the request, which works until it is removed
	Due    time.Time `json:"due"`              // when the leader takes over
}

// ReadBacklog reads and guards the backlog.
func ReadBacklog(t *txn.Tx) (b Backlog, err error) {
	if t.View.FeatureLevel() < levels.Backlog {
		return nil, nil
	}
	r, value, err := t.Read(BacklogKey)
	if err != nil || r == nil {
		return nil, err
	}
	err = engine.DecodeJSON(value, &b)
	return b, err
}

// EditBacklog stages a change of the backlog, at most once in a batch. Before feature level 9 it stages nothing.
func EditBacklog(t *txn.Tx, edit func(Backlog) Backlog) error {
	old, err := ReadBacklog(t)
	if err != nil || t.View.FeatureLevel() < levels.Backlog {
		return err
	}
	next := edit(slices.Clone(old))
	if len(next) == 0 {
		if len(old) > 0 {
			t.Stage(fsm.Operation{Kind: fsm.OpDeleteRecord, Key: BacklogKey})
		}
		return nil
	}
	value, err := t.Encode(next)
	if err != nil {
		return err
	}
	return t.Put(BacklogKey, value, nil)
}

// Has reports whether a removal is in the backlog.
func (b Backlog) Has(id uint64) bool {
	return slices.ContainsFunc(b, func(r Removal) bool { return r.ID == id })
}

// Covers reports whether one of the removals has revoked a stored token. That excludes a login after a suspension was lifted.
func (b Backlog) Covers(t *people.Tx, key fsm.Key, token *storev1.Token) (bool, error) {
	if len(b) == 0 {
		return false, nil
	}
	for _, i := range append(Chain{Of(key, token)}, token.Issuers...) {
		keys, err := AllKeys(t, i)
		if err != nil {
			return true, err
		}
		keys = slices.DeleteFunc(keys, func(key string) bool {
			return !slices.ContainsFunc(b, func(r Removal) bool { return slices.Contains(r.Keys, key) })
		})
		if revoked, err := revokedBy(t.Tx, i, keys); err != nil || revoked {
			return true, err
		}
	}
	return false, nil
}
