package lostwrites

import (
	"context"
	"errors"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// ForkOfCopy returns where a restored copy has left the history of its original. The mark of the copy is its first own write, and an
// adoption removes that.
func ForkOfCopy(ctx context.Context, live *tokens.Tx) (Fork, error) {
	mark, err := live.View.Record(leases.CopiedKey)
	if err != nil {
		return Fork{}, err
	} else if mark == nil || mark.Lease != nil {
		return Fork{}, fault.Refuse(conclavev1.Reason_REASON_INVALID, "this node knows of no forced promotion, and the cluster is no restored copy that awaits adoption",
			"send the request to the node that was promoted; to read secrets from any snapshot, see 'conclave backup extract'")
	}
	c := &comparison{ctx: ctx, Promoted: mark.Written, Shared: mark.Revision - 1}
	for _, table := range []fsm.Table{fsm.Records, fsm.Secrets} {
		err = errors.Join(err, c.eachRow(state{Tx: live}, table, nil, func(_ fsm.Key, r row) error {
			if r.revision <= c.Shared {
				c.Replicated = max(c.Replicated, r.written)
			}
			return nil
		}))
	}
	return c.Fork, err
}
