package core

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/wrapped"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// An idempotency record (storev1.Receipt) is the response to a write, stored under its idempotency key in the same batch as the
// write. A retry gets this response and is not executed again. Leases own the records, so that they expire automatically. All
// records that a node writes in one epoch share a lease, because a lease for each would cost more than the write.

const (
	idempotencyEpoch = 10 * time.Minute
	// idempotencyTTL lets even the last record of an epoch live for an hour and ten minutes.
	idempotencyTTL = time.Hour + 2*idempotencyEpoch
	// maxIdempotencyKey bounds a key, in bytes.
	maxIdempotencyKey = 128
	// idempotencyOverhead limits, in bytes, what a record stores in addition to the response. It is less than WrappedRoom, so that a
	// wrapped response fits into a record.
	idempotencyOverhead = wrapped.WrappedRoom / 2
)

// idempotencyLeases provides the lease that owns the idempotency records of the current epoch.
type idempotencyLeases struct {
	ledger Ledger
	clock  Clock
	rand   io.Reader

	// turn is a lock held while a lease is granted, because the other requests need that lease too. It is a channel instead of a
	// mutex, so that a caller's deadline can end the wait.
	turn chan struct{}

	mu    sync.Mutex // never held during a call to the ledger
	lease fsm.Key    // nil: none yet
	since time.Duration
}

func newIdempotencyLeases(ledger Ledger, clock Clock, rand io.Reader) *idempotencyLeases {
	return &idempotencyLeases{ledger: ledger, clock: clock, rand: rand, turn: make(chan struct{}, 1)}
}

// valid returns the lease of the epoch, or nil if a new epoch has to begin.
func (r *idempotencyLeases) valid() fsm.Key {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lease == nil || r.clock.Monotonic()-r.since >= idempotencyEpoch {
		return nil
	}
	return r.lease
}

// current returns the lease for a record that is written now.
func (r *idempotencyLeases) current(ctx context.Context) (fsm.Key, error) {
	if lease := r.valid(); lease != nil {
		return lease, nil
	}
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return nil, fmt.Errorf("waiting for the lease of idempotency records: %w: %w", fsm.ErrNotDone, context.Cause(ctx))
	}
	if lease := r.valid(); lease != nil { // another request has granted it
		return lease, nil
	}
	now := r.clock.Monotonic()
	lease := append(make(fsm.Key, 1, 17), make([]byte, 16)...)
	lease[0] = byte(txn.SpaceReceipt)
	if _, err := io.ReadFull(r.rand, lease[1:]); err != nil {
		return nil, fmt.Errorf("generating a lease id: %w", err)
	}
	result, err := r.ledger.Propose(ctx, &fsm.Batch{Operations: []fsm.Operation{{
		Kind: fsm.OpGrantLease, Key: lease, TTL: idempotencyTTL, State: fsm.LeaseActive}}})
	if err != nil {
		// The caller's request was not sent yet, so it is not done, whether the lease exists or not.
		if errors.Is(err, fsm.ErrNoRoom) {
			return nil, err
		}
		return nil, fmt.Errorf("granting the lease of idempotency records: %w: %v", fsm.ErrNotDone, err)
	}
	if result.Code != fsm.Applied {
		return nil, fault.RefusedBatch(result.Reason)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lease, r.since = lease, now
	return lease, nil
}

// drop forgets a lease that has expired.
func (r *idempotencyLeases) drop(lease fsm.Key) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if bytes.Equal(r.lease, lease) {
		r.lease = nil
	}
}

// idempotencyRecord locates the stored response of one request.
type idempotencyRecord struct {
	key     fsm.Key
	lease   fsm.Key
	request *idempotency
	guard   int // index of the guard on the lease in the batch
	// stale is the lease of an external change that an earlier attempt is still making, or nil.
	stale fsm.Key
}

// idempotencyRecordOf prepares the idempotency record of a request. The record is scoped to the caller's token, so callers cannot
// see each other's. For an unauthenticated request, such as a login, it is scoped to the whole request and to its address,
// certificate and second factor. So only a caller who has the whole request, with its credentials, can get the response again.
func (t *tx) idempotencyRecordOf(r *request, p *plan, lease fsm.Key) (*idempotencyRecord, error) {
	kind, owner := "receipt", []byte(nil)
	switch {
	case p.open, p.unwrapped:
		kind = "receipt of an open request"
		address, err := r.caller.Address.MarshalBinary()
		if err != nil {
			return nil, fmt.Errorf("encoding an address: %w", err)
		}
		parts := [][]byte{r.caller.Token.Expose(), address, r.idempotency.digest[:]}
		if shown := r.caller.Certificates; len(shown) > 0 {
			parts = append(parts, shown[0].Raw)
		}
		if shown := factors.Sent(r.caller); len(shown) > 0 {
			parts = append(parts, fmt.Appendf(nil, "%q", shown))
		}
		for _, part := range parts {
			hash := sha256.Sum256(part)
			owner = append(owner, hash[:]...)
		}
	case t.Tokens.Who != nil:
		owner = slices.Clone(t.Tokens.Who.Key[1:])
	default: // the token is expired, revoked or invalid
		key, err := tokens.Key(t.Barrier, r.caller.Token)
		if err != nil {
			return nil, err
		}
		owner = key[1:]
	}
	key, err := txn.HashedKey(t.Barrier, txn.SpaceReceipt, kind, append(owner, r.idempotency.key...))
	if err != nil {
		return nil, err
	}
	return &idempotencyRecord{key: key, lease: lease, request: r.idempotency, guard: -1}, nil
}

// find returns the stored record if the request was executed before.
func (r *idempotencyRecord) find(t *tx) (*storev1.Receipt, engine.Commit, error) {
	kept := &storev1.Receipt{}
	record, err := t.Message(r.key, kept)
	if err != nil || record == nil {
		return nil, engine.Commit{}, err
	}
	if !bytes.Equal(kept.RequestDigest, r.request.digest[:]) { // the digest covers the method too
		return nil, engine.Commit{}, fault.Refuse(conclavev1.Reason_REASON_IDEMPOTENCY_MISMATCH,
			"the idempotency key was used for another request", "use a new key for each request")
	}
	if there, err := r.existsExternally(t, kept); err != nil || !there {
		return nil, engine.Commit{}, err
	}
	return kept, engine.Commit{Index: record.Revision, Time: record.Written.Time()}, nil
}

// existsExternally reports whether the response's credential exists in the external system. If it is still being created, no
// caller is waiting for it: the original one has disconnected, or has sent this retry.
func (r *idempotencyRecord) existsExternally(t *tx, kept *storev1.Receipt) (bool, error) {
	if len(kept.Lease) == 0 {
		return true, nil
	}
	l, usable, err := t.View.Lease(kept.Lease)
	if err != nil || !usable {
		return false, err
	}
	if l.State == fsm.LeasePending {
		r.stale = kept.Lease
	}
	return l.State == fsm.LeaseActive, nil
}

// credentialGone reports whether the credential in a stored response has expired or was revoked, so that the request must create
// a new one. A wrapping token that was already unwrapped is still replayed, so that its recipient notices the interception.
func (t *tx) credentialGone(kept *storev1.Receipt, answer any) (bool, error) {
	r, byPath := answer.(*Reply)
	if byPath && r.Wrap != nil {
		if w, err := t.Wrapped.FindWrapped(r.Wrap.Token); err != nil || w == nil {
			return false, err
		}
	}
	if byPath && r.Auth != nil && tokens.IsBatchToken(redact.New(r.Auth.Text)) { // batch tokens are not stored
		token, err := t.Tokens.TokenByText(redact.New(r.Auth.Text))
		return token == nil, err
	}
	if len(kept.Credential) == 0 {
		return false, nil
	}
	record, err := t.Row(kept.Credential)
	return record == nil, err
}

// stage stages the record with the write, guarded on there being none yet. It replaces a record whose external change is still in
// progress, and has that change undone. So at most one credential remains for each idempotency key.
func (r *idempotencyRecord) stage(t *tx, a *reply, writes bool) error {
	response, err := r.request.encode(a.value)
	most := fsm.ValueLimit(t.View.FeatureLevel()) - idempotencyOverhead
	switch {
	case err != nil:
		return err
	case len(response) > most && !writes:
		return nil // a read can be repeated; that only costs another use of the token
	case len(response) > most:
		return &engine.TooLargeError{What: "response to store under an idempotency key", Bytes: len(response), Limit: most}
	}
	t.Guard(fsm.Guard{Kind: fsm.GuardRecord, Key: r.key}) // find may have added this guard already
	row := &storev1.Receipt{Method: r.request.method, RequestDigest: r.request.digest[:], Response: response, Credential: t.Credential}
	if a.intent != nil {
		row.Lease, a.intent.Kept = a.intent.Grant.Key, true
	}
	if t.Tokens.Who != nil && t.revokesLease(t.Tokens.Who.Lease) {
		row.Last, row.BoundCidrs = true, t.Tokens.Who.Token.BoundCidrs
	}
	if r.stale != nil {
		t.Guard(fsm.Guard{Kind: fsm.GuardLease, Key: r.stale, Number: 1, State: fsm.LeasePending})
		t.Stage(fsm.Operation{Kind: fsm.OpRevokeLease, Key: r.stale})
	}
	r.guard = t.Guard(fsm.Guard{Kind: fsm.GuardLease, Key: r.lease, Number: 1, State: fsm.LeaseActive})
	if err := t.PutMessage(r.key, row, r.lease); err != nil {
		return err
	}
	return r.reserve(t, a, len(response))
}

// revokesLease reports whether the batch revokes the given lease directly.
func (t *tx) revokesLease(lease fsm.Key) bool {
	return slices.ContainsFunc(t.Batch.Operations, func(op fsm.Operation) bool {
		return (op.Kind == fsm.OpRevokeLease || op.Kind == fsm.OpReleaseLease) && bytes.Equal(op.Key, lease)
	})
}
