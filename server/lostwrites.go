package server

import (
	"context"
	"fmt"
	"io"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// RecoverLostWrites compares a snapshot of the previous active site, or of a copy's original, with the cluster, and repeats the writes
// that r selects. A fenced node cannot authenticate its snapshot, so the key holders who give their shares vouch for the file.
func (n *Node) RecoverLostWrites(ctx context.Context, c core.Caller, r *conclavev1.RecoverLostWritesRequest, snapshot io.Reader,
	permitted func()) (answer *conclavev1.RecoverLostWritesResponse, err error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	p := m.node.LastPromotion()
	if !n.changing.TryLock() {
		return nil, errRestoring()
	}
	defer n.changing.Unlock()
	err = withUpload(ctx, m.services.Pipeline, m.dir, c, snapshot, permitted, func(state *fsm.Machine, taken *unpacked) error {
		return withTemporaryGate(n.cfg.Catalog, func(keys *core.Gate) (err error) {
			if err := unsealGate(keys, taken.cfg, r.GetShares(), c.Address); err != nil {
				return reject(conclavev1.Reason_REASON_INVALID, "the key shares do not unseal the snapshot: "+fault.Explain(err, false).Message,
					fmt.Sprintf("give %d shares of generation %d, which the old site had last", taken.cfg.Threshold(), taken.cfg.Generation))
			}
			old := core.OldSite{State: state, Replicated: p.Replicated, Promoted: p.At}
			if old.Barrier, err = keys.Barrier(); err != nil {
				return err
			}
			answer, err = m.services.Pipeline.RecoverLostWrites(ctx, c, old, r)
			return err
		})
	})
	return answer, explainBadFile(err)
}
