package core

import (
	"hash/maphash"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
)

// Each node counts in memory the bytes of the idempotency records that it has written for each identity, because a replicated
// count would add a row to every write. The records expire within idempotencyTTL, so a node that restarts forgets little.

const (
	// smallResponse is the size, in bytes, up to which a response is no more than a confirmation.
	smallResponse = 1024
	// maxAccounts bounds the identities that one epoch remembers.
	maxAccounts = 1 << 16
)

// idempotencyAccounts are a node's counts. Safe for concurrent use.
type idempotencyAccounts struct {
	clock Clock
	seed  maphash.Seed

	mu     sync.Mutex
	epochs []accountEpoch // oldest first
}

// An accountEpoch counts the records that were written within one idempotencyEpoch.
type accountEpoch struct {
	since time.Duration
	bytes map[uint64]int64 // by the hash of the identity
}

// expires returns when the last of the epoch's records is gone.
func (e accountEpoch) expires() time.Duration { return e.since + idempotencyEpoch + idempotencyTTL }

// A reservation is the space for a record that may not be committed yet. The zero value is none.
type reservation struct {
	in      map[uint64]int64
	account uint64
	bytes   int64
}

func newIdempotencyAccounts(clock Clock) *idempotencyAccounts {
	return &idempotencyAccounts{clock: clock, seed: maphash.MakeSeed()}
}

// reserve counts a record, unless the identity would then have more than limit plus extra.
func (a *idempotencyAccounts) reserve(identity string, bytes, limit, extra int64) (reservation, error) {
	account := maphash.String(a.seed, identity)
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.clock.Monotonic()
	a.epochs = slices.DeleteFunc(a.epochs, func(e accountEpoch) bool { return e.expires() <= now })
	var used int64
	var wait time.Duration // until enough has expired
	for _, e := range slices.Backward(a.epochs) {
		if used += e.bytes[account]; wait == 0 && used+bytes > limit+extra {
			wait = e.expires() - now
		}
	}
	if used+bytes > limit+extra {
		e := dataIdempotency.full(used, bytes, limit)
		if bytes <= limit+extra {
			e.RetryAfter = (wait + time.Second - 1).Truncate(time.Second)
		}
		return reservation{}, e
	}
	if n := len(a.epochs); n == 0 || now-a.epochs[n-1].since >= idempotencyEpoch {
		a.epochs = append(a.epochs, accountEpoch{now, map[uint64]int64{}})
	}
	counts := a.epochs[len(a.epochs)-1].bytes
	if len(counts) >= maxAccounts {
		forgetSmall(counts)
	}
	counts[account] += bytes
	return reservation{counts, account, bytes}, nil
}

// forgetSmall removes the counts up to twice the average, which are at least half of all.
func forgetSmall(counts map[uint64]int64) {
	var sum int64
	for _, n := range counts {
		sum += n
	}
	small := 2 * sum / int64(len(counts))
	maps.DeleteFunc(counts, func(_ uint64, n int64) bool { return n <= small })
}

// release returns the space that a request has reserved and not used. o may be nil.
func (a *idempotencyAccounts) release(o *idempotency) {
	if o == nil || o.reserved.in == nil {
		return
	}
	r := o.reserved
	o.reserved = reservation{}
	a.mu.Lock()
	defer a.mu.Unlock()
	if r.in[r.account] -= r.bytes; r.in[r.account] <= 0 {
		delete(r.in, r.account)
	}
}

// keepReserved makes a request's reservation final, because its record may have been committed. o may be nil.
func (o *idempotency) keepReserved() {
	if o != nil {
		o.reserved = reservation{}
	}
}

// reserve counts the record, which is the batch's last operation, towards the identity's limit. Confirming a change to a mount's
// permanent data is free: it needs a policy that lets the caller store more than that, and a bulk import must not be limited.
func (r *idempotencyRecord) reserve(t *tx, a *reply, responseBytes int) error {
	ops, small := t.Batch.Operations, responseBytes <= smallResponse
	if small && t.Tokens.Who != nil && slices.ContainsFunc(ops, changesPermanentData) {
		return nil
	}
	byPath, _ := a.value.(*Reply)
	identity, err := t.limitedIdentity(byPath)
	if err != nil {
		return err
	}
	var extra int64
	if t.continued || small && (!adds(&t.Batch, false) || slices.ContainsFunc(ops, renews)) {
		extra = storageReserve
	}
	put, p := &ops[len(ops)-1], t.pipeline
	r.request.reserved, err = p.idempotencyAccounts.reserve(identity, fsm.RecordSize(put.Key, put.Value), p.storageLimits.of(dataIdempotency), extra)
	return err
}

// changesPermanentData reports whether an operation changes a secret's versions, or writes a mount's record that no lease owns.
func changesPermanentData(op fsm.Operation) bool {
	return op.Kind != fsm.OpDeleteRecord && op.Lease == nil && len(op.Key) > 0 && fsm.Space(op.Key[0]) == txn.SpaceSecret
}

func renews(op fsm.Operation) bool { return op.Kind == fsm.OpRenewLease }
