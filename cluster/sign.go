package cluster

import (
	"context"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// pack encodes items for sending. If the state machine requires signatures (fsm/bundle.go), this node's own items become one
// signed bundle, because a signature costs as much as a small write. It also returns the items in the order of their results.
// Items that cannot be signed are failed and left out.
func (pr *proposer) pack(items []*item) ([]RawBatch, []*item) {
	number := pr.cfg.Machine.TrustedKey()
	raws := make([]RawBatch, 0, len(items))
	if number == 0 || pr.cfg.Signer == nil {
		for _, i := range items {
			raws = append(raws, i.raw)
		}
		return raws, items
	}
	var ours, others []*item
	var batches []RawBatch
	for _, i := range items {
		if i.ours {
			ours, batches = append(ours, i), append(batches, i.raw)
		} else {
			others, raws = append(others, i), append(raws, i.raw)
		}
	}
	if len(ours) == 0 {
		return raws, others
	}
	signature, err := pr.cfg.Signer.Sign(number, fsm.SignedMessage(batches))
	if err != nil { // the node was sealed meanwhile
		for _, i := range ours {
			i.answer <- outcome{code: ReplyNotLeader, err: err}
		}
		return raws, others
	}
	raws = append(raws, fsm.EncodeBundle(&fsm.Bundle{Key: number, Signature: signature, Batches: batches}))
	return raws, append(others, ours...)
}

func countBatches(items []*item) (batches int) {
	for _, i := range items {
		batches += i.batches
	}
	return batches
}

// firstKey returns the operations that install the first signing key, if raising the feature level to known makes signatures
// mandatory. A sealed leader has no key, and leaves that step to an unsealed one.
func (up *leaderJobs) firstKey(known uint64) ([]fsm.Operation, uint64) {
	if known < levels.Signed || up.cfg.Signer == nil || up.cfg.Machine.TrustedKey() > 0 {
		return nil, known
	}
	trust, err := up.trustNewest()
	if err != nil {
		return nil, levels.Signed - 1
	}
	return []fsm.Operation{trust}, known
}

// renewKey makes the state machine trust the new signing key after a key rotation.
func (up *leaderJobs) renewKey(ctx context.Context) {
	trusted := up.cfg.Machine.TrustedKey()
	if trusted == 0 || up.cfg.Signer == nil {
		return
	}
	trust, err := up.trustNewest()
	if err != nil || trust.Number <= trusted {
		return
	}
	if _, err := up.proposer.submit(ctx, &fsm.Batch{Operations: []fsm.Operation{trust}}); err != nil {
		up.cfg.Logger.Info("the new signing key could not be committed yet", "error", err)
	}
}

// trustNewest returns the operation that trusts this node's newest signing key.
func (up *leaderJobs) trustNewest() (fsm.Operation, error) {
	number, public, err := up.cfg.Signer.NewestKey()
	return fsm.Operation{Kind: fsm.OpTrustKey, Number: number, Value: public}, err
}
