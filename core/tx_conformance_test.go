package core

import (
	"crypto/rand"
	"errors"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/fsm"
)

// Core's transactions meet the contract of engine.Tx: with encryption, guards and a real state machine, they behave like the
// reference.
func TestTxContract(t *testing.T) {
	t.Parallel()
	enginetest.TestTx(t, func(t *testing.T) enginetest.Harness {
		h := newHouse(t)
		raise := &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: fsm.FeatureLevel}}}
		if r, err := h.ledger.Propose(t.Context(), raise); err != nil || r.Code != fsm.Applied {
			t.Fatal(r, err)
		}
		h.ledger.Advance(0) // from now on the ledger controls cluster time
		return txHarness{h}
	})
}

type txHarness struct{ *testCore }

func (h txHarness) Begin(id string) enginetest.Transaction {
	k, err := h.gate.open()
	if err != nil {
		h.t.Fatal(err)
	}
	view, err := h.ledger.View()
	if err != nil {
		h.t.Fatal(err)
	}
	return txEnd{newTx(view, k, rand.Reader, true).in(&mounts.Mount{ID: id}), h}
}

func (h txHarness) Advance(d time.Duration) { h.ledger.Advance(d) }

type txEnd struct {
	*mounted
	h txHarness
}

func (e txEnd) Discard() {
	if err := e.View.Close(); err != nil {
		e.h.t.Error(err)
	}
}

func (e txEnd) Commit() error {
	defer e.Discard()
	result, err := e.h.ledger.Propose(e.h.t.Context(), &e.Batch)
	switch {
	case err != nil:
		return err
	case result.Code == fsm.Conflict:
		return enginetest.ErrConflict
	case result.Code == fsm.Refused:
		return enginetest.ErrRefused
	case result.Code != fsm.Applied:
		return errors.New("neither applied nor refused")
	}
	return nil
}

// tokenLease is the lease that stands for a token in the suite.
func tokenLease(token string) fsm.Key { return append(fsm.Key{byte(txn.SpaceToken)}, token...) }

// BeginAs implements enginetest.TokenHarness.
func (h txHarness) BeginAs(mount, token string) enginetest.Transaction {
	h.t.Helper()
	r, err := h.ledger.Propose(h.t.Context(), &fsm.Batch{Guards: []fsm.Guard{{Kind: fsm.GuardLeaseAbsent, Key: tokenLease(token)}},
		Operations: []fsm.Operation{{Kind: fsm.OpGrantLease, Key: tokenLease(token), TTL: time.Hour, State: fsm.LeaseActive}}})
	if err != nil || r.Code != fsm.Applied && r.Code != fsm.Conflict {
		h.t.Fatalf("granting a token: %+v %v", r, err)
	}
	end := h.Begin(mount).(txEnd)
	end.Tokens.Who = &tokens.Identity{Lease: tokenLease(token)}
	return end
}

// EndToken implements enginetest.TokenHarness.
func (h txHarness) EndToken(token string) {
	h.t.Helper()
	r, err := h.ledger.Propose(h.t.Context(), &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpRevokeLease, Key: tokenLease(token)}}})
	if err != nil || r.Code != fsm.Applied {
		h.t.Fatalf("revoking a token: %+v %v", r, err)
	}
	h.ledger.Advance(0)
}
