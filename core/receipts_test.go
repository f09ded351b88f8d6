package core

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// keyed puts a secret under an idempotency key.
func (h *testCore) keyed(key string) (*conclavev1.PutSecretResponse, error) {
	return h.put(&conclavev1.PutSecretRequest{Path: "x/" + key, Data: text("v"), Write: &conclavev1.WriteOptions{IdempotencyKey: key}})
}

// All idempotency records of a ten-minute period share a lease, even those of concurrent requests. Each lasts at least an hour,
// and then expires.
func TestReceiptsShareALease(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	var mu sync.Mutex
	leases := 0
	h.ledger.Hold = func(b *fsm.Batch) error {
		mu.Lock()
		defer mu.Unlock()
		if op := b.Operations[0]; op.Kind == fsm.OpGrantLease && op.Key[0] == byte(txn.SpaceReceipt) {
			leases++
		}
		return nil
	}
	pass := func(d time.Duration) { h.clock.Advance(d); h.ledger.Advance(d) }
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			if _, err := h.keyed(fmt.Sprint(i)); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	pass(idempotencyEpoch - 1)
	if _, err := h.keyed("last"); err != nil || leases != 1 {
		t.Errorf("%d leases for the receipts of one epoch, want 1: %v", leases, err)
	}
	pass(1)
	if _, err := h.keyed("next"); err != nil || leases != 2 {
		t.Errorf("%d leases after the epoch, want 2: %v", leases, err)
	}
	pass(time.Hour - 1)
	for _, key := range []string{"last", "next"} {
		if again, err := h.keyed(key); err != nil || again.Version.Version != 1 {
			t.Errorf("an hour later, the request %q is answered %v, %v; want its first answer", key, again, err)
		}
	}
	pass(idempotencyTTL)
	if again, err := h.keyed("next"); err != nil || again.Version.Version != 2 {
		t.Errorf("long afterwards, the request is answered %v, %v; want a new version", again, err)
	}
}

// If the lease for idempotency records expires early because the node's clock was slow, the node grants another one, and the
// write proceeds.
func TestReceiptsSurviveTheirLease(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	if _, err := h.keyed("a"); err != nil {
		t.Fatal(err)
	}
	h.ledger.Advance(idempotencyTTL) // and its clock stands still
	for _, key := range []string{"b", "c"} {
		for range 2 {
			if got, err := h.keyed(key); err != nil || got.Version.Version != 1 {
				t.Errorf("%s: got %v, %v, want version 1", key, got, err)
			}
		}
	}
}

// A request waits for another one to grant the lease only until its own deadline. Without a lease, nothing is done.
func TestWaitingForTheLeaseOfReceipts(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	r := h.pipeline.idempotencyLeases
	r.turn <- struct{}{} // another request is granting it
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := r.current(ctx); !errors.Is(err, fsm.ErrNotDone) {
		t.Errorf("who has given up hears %v, want that it is not done", err)
	}
	<-r.turn
	for failure, want := range map[error]conclavev1.Reason{
		fsm.ErrUnknown: conclavev1.Reason_REASON_NO_LEADER, fsm.ErrNotDone: conclavev1.Reason_REASON_NO_LEADER,
		fsm.ErrNoRoom: conclavev1.Reason_REASON_DISK_FULL,
	} {
		h.ledger.Hold = func(*fsm.Batch) error { return failure }
		_, err := h.keyed("a")
		var pending *Error
		if !errors.As(err, &pending) || pending.Reason != want || pending.Outcome != conclavev1.Outcome_OUTCOME_NOT_DONE {
			t.Errorf("when the grant ends with %v, the caller hears %v, want %v and that nothing was done", failure, err, want)
		}
	}
	h.ledger.Hold = nil
	if got, err := h.keyed("a"); err != nil || got.Version.Version != 1 {
		t.Errorf("afterwards: %v, %v", got, err)
	}
}

// A key may have exactly the documented maximum length.
func TestLengthOfIdempotencyKeys(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	if _, err := h.keyed(strings.Repeat("k", maxIdempotencyKey)); err != nil {
		t.Error(err)
	}
	_, err := h.keyed(strings.Repeat("k", maxIdempotencyKey+1))
	want(t, err, conclavev1.Reason_REASON_INVALID)
}

// Two epochs never share a lease, even if the random source repeats, or the second epoch's records would expire with the first's.
// Learning late that an older lease has expired does not discard the current one.
func TestLeasesOfReceiptsAreNew(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	r := h.pipeline.idempotencyLeases
	r.rand = bytes.NewReader(make([]byte, 1024))
	lease, err := r.current(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	r.drop(fsm.Key("an older one"))
	if got := r.valid(); !bytes.Equal(got, lease) {
		t.Errorf("after an older lease has ended, the present one is %x, want %x", got, lease)
	}
	h.clock.Advance(idempotencyEpoch)
	_, err = h.keyed("a")
	want(t, err, conclavev1.Reason_REASON_LEASE_EXISTS)
}

// A write whose response is too large to store is rejected, or it might be executed twice. A read is still served.
func TestAnswersThatAreTooLargeToKeep(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	lease, err := h.pipeline.idempotencyLeases.current(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	most := fsm.ValueLimit(0) - idempotencyOverhead
	for i, c := range []struct {
		size          int
		writes        bool
		kept, refused bool
	}{{most, true, true, false}, {most, false, true, false}, {most + 1, true, false, true}, {most + 1, false, false, false}} {
		h.stage(func(tx *tx) error {
			r := &idempotencyRecord{key: fsm.Key{byte(txn.SpaceReceipt), byte(i)}, lease: lease, guard: -1,
				request: &idempotency{encode: func(any) ([]byte, error) { return make([]byte, c.size), nil }}}
			tx.pipeline = h.pipeline
			err := r.stage(tx, &reply{}, c.writes)
			var large *engine.TooLargeError
			if refused := errors.As(err, &large); refused != c.refused || !refused && err != nil {
				t.Errorf("%d bytes, of a write: %v: %v, want it refused: %v", c.size, c.writes, err, c.refused)
			}
			if kept := len(tx.Batch.Operations) > 0; kept != c.kept {
				t.Errorf("%d bytes, of a write: %v: kept: %v, want %v", c.size, c.writes, kept, c.kept)
			}
			return nil
		})
	}
}

// A token's last use was a successful write. If its stored response is unreadable on a retry, the caller gets an internal error,
// not "unknown token", which would suggest that nothing was done.
func TestDamagedReceiptOfALastUse(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	var once Caller
	h.stage(func(t *tx) error {
		made, err := t.Tokens.CreateToken(tokens.TokenSpec{Path: "auth/token/create", Mount: "token", Policies: []string{"root"},
			DefaultTTL: time.Hour, MaxTTL: time.Hour,
			Settings: engine.TokenSettings{NumUses: 1}})
		if err == nil {
			once.Token = made.Text
		}
		return err
	})
	put := func() error {
		_, err := Send[*conclavev1.PutSecretResponse](t.Context(), h.pipeline, once,
			&conclavev1.PutSecretRequest{Path: "x", Data: text("v"), Write: &conclavev1.WriteOptions{IdempotencyKey: "k"}})
		return err
	}
	for range 2 {
		if err := put(); err != nil {
			t.Fatal(err)
		}
	}
	h.stage(func(tx *tx) error {
		return txn.Each(tx.View, fsm.Records, fsm.Key{byte(txn.SpaceReceipt)}, func(key fsm.Key) error {
			var kept storev1.Receipt
			r, err := tx.Message(key, &kept)
			if err != nil {
				return err
			}
			kept.Response = []byte("damaged")
			return tx.PutMessage(key, &kept, r.Lease)
		})
	})
	want(t, put(), conclavev1.Reason_REASON_INTERNAL)
}
