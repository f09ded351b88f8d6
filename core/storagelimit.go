package core

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Any token may fill its cubbyhole, wrap responses and send idempotency keys, so the bytes that one identity stores in each are
// limited. Records of the first two name a tally, which the state machine keeps equal to their size however they are removed.
// idempotency_limit.go counts the third.

// StorageLimits are the bytes that one identity may store. Zero: the default. Negative: no limit.
type StorageLimits struct {
	Cubbyhole   int64 // in the cubbyholes of all its tokens. Default: 256 MiB
	Wrapped     int64 // in wrapped responses. Default: 256 MiB
	Idempotency int64 // in idempotency records, through this node. Default: 1 GiB
}

// cubbyholeID is the id of the only cubbyhole mount.
const cubbyholeID = "cubbyhole"

// A dataKind is a kind of data that has a storage limit. It is also the Cause of a rejection.
type dataKind uint8

const (
	dataCubbyhole dataKind = iota
	dataWrapped
	dataIdempotency
)

// dataKinds describes each kind. The name is its metric label and part of its setting and of its tallies' keys.
var dataKinds = [...]struct{ name, what, hint string }{
	dataCubbyhole: {"cubbyhole", "cubbyholes", "delete values or revoke tokens that are no longer needed"},
	dataWrapped:   {"wrapped", "wrapped responses", "unwrap or revoke some (conclave share list), or wait until they expire"},
	dataIdempotency: {"idempotency", "idempotency records",
		"wait until older ones expire, use another node, or send the request over HTTP without an idempotency key and do not retry it blindly"},
}

func (s dataKind) Error() string { return "the limit on " + dataKinds[s].what + " is reached" }

// StorageLimit lets transports tell this cause from a quota.
func (dataKind) StorageLimit() {}

// storageReserve is how many bytes beyond its limit an identity gets for requests that should not fail: deletes, renewals, and the
// last part of a request whose earlier parts are committed.
const storageReserve = 256 << 20

// of returns the limit for a kind of data.
func (l *StorageLimits) of(s dataKind) int64 {
	limit := [...]int64{cmp.Or(l.Cubbyhole, 256<<20), cmp.Or(l.Wrapped, 256<<20), cmp.Or(l.Idempotency, 1<<30)}[s]
	if limit < 0 {
		return math.MaxInt64 - storageReserve
	}
	return min(limit, math.MaxInt64-storageReserve)
}

// full returns the error for a request that needs more bytes than are left.
func (s dataKind) full(used, needs, limit int64) *Error {
	e := fault.Refuse(conclavev1.Reason_REASON_QUOTA,
		fmt.Sprintf("storage limit exceeded: this identity has %d bytes in %s, the request adds %d, and the limit is %d", used, dataKinds[s].what, needs, limit),
		fmt.Sprintf("%s; an administrator can raise limits.max_%s_bytes", dataKinds[s].hint, dataKinds[s].name))
	e.Cause = s
	return e
}

// limitedIdentity returns the identity whose limits apply to the request. r is its response, or nil. A request without a token counts for
// the entity that it logs in, or else for its address.
func (t *tx) limitedIdentity(r *Reply) (_ string, err error) {
	switch {
	case t.limited != "": // wrapping has hidden the login since
	case t.Tokens.Who != nil:
		t.limited, err = t.identityOfToken()
	case r != nil && r.Auth != nil && r.Auth.Token.EntityID != "":
		t.limited = r.Auth.Token.EntityID
	default:
		t.limited = "address " + auth.Host(t.Caller.Address)
	}
	return t.limited, err
}

// identityOfToken returns the caller's entity. So that creating tokens gains no space, a token without one counts for the last login
// that it descends from, or else for its first ancestor below the root token.
func (t *tx) identityOfToken() (string, error) {
	who := t.Tokens.Who
	if who.Token.EntityID != "" {
		return who.Token.EntityID, nil
	}
	first := issuer.Of(who.Key, who.Token.Token)
	for _, i := range slices.Backward(who.Token.Issuers) {
		person, err := issuer.Person(&t.People, i)
		if err != nil {
			return "", err
		}
		if person != nil {
			return person.ID, nil
		}
		if i.DisplayName != "root" { // the names of all created tokens begin with "token"
			first = i
		}
	}
	return string(first.Token), nil
}

// countStaged counts the records that the batch puts, from its operation number from on, towards the identity's limit. A request
// that replaces records with smaller ones is never rejected. Until all members can count them, there is no limit.
func (t *tx) countStaged(s dataKind, from int, r *Reply) error {
	if !t.Writes || t.View.FeatureLevel() < levels.RecordTallies { // a read that stages something is evaluated again as a write
		return nil
	}
	identity, err := t.limitedIdentity(r)
	if err != nil {
		return err
	}
	tally, err := txn.HashedKey(t.Barrier, txn.SpaceQuota, "storage of "+dataKinds[s].name, []byte(identity))
	if err != nil {
		return err
	}
	var needs int64
	for i := from; i < len(t.Batch.Operations); i++ {
		op := &t.Batch.Operations[i]
		if op.Kind != fsm.OpPutRecord {
			continue
		}
		old, err := t.Row(op.Key)
		if err != nil {
			return err
		}
		if old != nil && slices.Equal(old.Tally, tally) {
			needs -= fsm.RecordSize(op.Key, old.Value)
		}
		op.Tally = tally
		needs += fsm.RecordSize(op.Key, op.Value)
	}
	if needs <= 0 {
		return nil
	}
	used, err := t.View.Tally(tally)
	if err != nil {
		return err
	}
	limit := t.pipeline.storageLimits.of(s)
	most := limit - needs
	if t.continued {
		most += storageReserve
	}
	if int64(used) > most {
		return s.full(int64(used), needs, limit)
	}
	// This guard fails only if the space is gone, so concurrent requests do not conflict.
	t.Guard(fsm.Guard{Kind: fsm.GuardTally, Key: tally, Number: uint64(most) + 1})
	return nil
}
