package core

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/lostwrites"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// An OldSite is the state of the site that the last forced promotion has replaced.
type OldSite struct {
	State   *fsm.Machine
	Barrier *seal.Barrier // its own, because it may have data keys that this cluster lacks
	// Replicated and Promoted are the times of the last replicated write, and of the promotion. They are zero for a newer snapshot of
	// the cluster from which this one was restored.
	Replicated, Promoted fsm.LogTime
}

// RecoverLostWrites lists the writes that only the old site has, and repeats those that r selects as requests of the caller. It needs
// the permission for a restore.
func (p *Pipeline) RecoverLostWrites(ctx context.Context, c Caller, old OldSite,
	r *conclavev1.RecoverLostWritesRequest) (*conclavev1.RecoverLostWritesResponse, error) {
	var who *tokens.Identity
	err := p.recoveryStep(ctx, c, "compare", func(t *tx) error {
		who = t.Tokens.Who
		return old.check(t)
	})
	if err != nil {
		return nil, err
	}
	return lostwrites.Recover(r,
		func() ([]*lostwrites.Write, error) { return p.findLostWrites(ctx, who, old) },
		func(w *lostwrites.Write) error { return p.repeatLostWrite(ctx, c, w) })
}

// check rejects the snapshot of another cluster or epoch.
func (old OldSite) check(t *tx) error {
	theirs, errOld := old.Barrier.Blind(txn.SpacePolicy, []string{"default"})
	ours, errLive := t.Barrier.Blind(txn.SpacePolicy, []string{"default"})
	index, _ := old.State.Applied()
	switch err := errors.Join(errOld, errLive); {
	case err != nil:
		return err
	case !bytes.Equal(theirs, ours):
		return fault.Refuse(conclavev1.Reason_REASON_INVALID, "the snapshot is from another cluster", lostwrites.OtherHistoryHint)
	case old.Promoted == 0 && epoch.Of(index) == epoch.Of(t.View.Index()):
	case epoch.Of(index)+1 != epoch.Of(t.View.Index()):
		return fault.Refuse(conclavev1.Reason_REASON_INVALID, fmt.Sprintf("the snapshot is from epoch %d, which does not directly precede this cluster's epoch %d",
			epoch.Of(index), epoch.Of(t.View.Index())), lostwrites.OtherHistoryHint)
	}
	return nil
}

// recoveryStep commits a change as a request by the caller.
func (p *Pipeline) recoveryStep(ctx context.Context, c Caller, name string, change func(*tx) error) error {
	_, err := p.submit(ctx, &request{caller: c, name: "recover lost writes", writes: true, lockKey: SnapshotPath, route: func(t *tx) (*plan, error) {
		return &plan{access: policy.Request{Path: SnapshotPath, Capability: policy.CapabilityUpdate, Sudo: true}, shown: "sys/sites/recover/" + name,
			handle: func() (reply, error) { return emptyReply(), change(t) }}, nil
	}})
	return err
}

// findLostWrites reads all rows, so it runs outside a request.
func (p *Pipeline) findLostWrites(ctx context.Context, who *tokens.Identity, old OldSite) (found []*lostwrites.Write, err error) {
	keys, err := p.gate.open()
	if err != nil {
		return nil, err
	}
	index, err := p.ledger.ReadIndex(ctx)
	if err != nil {
		return nil, err
	}
	view, err := old.State.View()
	if err != nil {
		return nil, err
	}
	defer closeView(view, &err)
	err = p.readLocalAt(ctx, keys, index, func(t *tx) (err error) {
		defer unguarded.Read(&t.Tx, unguarded.TooMany)()
		t.Tokens.Who = who
		fork := lostwrites.Fork{Replicated: old.Replicated, Promoted: old.Promoted}
		if old.Promoted == 0 {
			if fork, err = lostwrites.ForkOfCopy(ctx, &t.Tokens); err != nil {
				return err
			}
		}
		if old.State.Time() < fork.Replicated {
			return fault.Refuse(conclavev1.Reason_REASON_INVALID, "the snapshot is older than the last replicated write, so it has no lost one", lostwrites.OtherHistoryHint)
		}
		found, err = lostwrites.Find(ctx, &t.onSnapshot(view, old.Barrier).Tokens, &t.Tokens, fork)
		return err
	})
	return found, err
}

func (p *Pipeline) repeatLostWrite(ctx context.Context, c Caller, w *lostwrites.Write) (err error) {
	if w.Stage != nil {
		return p.recoveryStep(ctx, c, w.Name, func(t *tx) error { return w.Stage(&t.Tx) })
	}
	if w.Repeat.Message != nil {
		_, err := Send[proto.Message](ctx, p, c, w.Repeat.Message)
		return err
	}
	q := Request{Verb: w.Repeat.Verb, Path: w.Repeat.Path}
	if w.Repeat.Fields != nil {
		if q.Raw, err = engine.MarshalJSON(w.Repeat.Fields); err != nil {
			return err
		}
		if q.Input.Body, err = engine.ParseBody(q.Raw); err != nil {
			return err
		}
	}
	_, err = p.Serve(ctx, c, q)
	return err
}
