// Package lostwrites compares the snapshot of a site that a forced promotion has replaced with the promoted cluster. It lists the
// writes that only the old site has, each with the request that repeats it. It changes nothing, and never quotes a credential.
//
// Invariant: what the cluster has created since the promotion is never reported as deleted or revoked.
//
// The state at the promotion no longer exists, but each row has the index and the time of its last change. The indexes of the new epoch
// are above the snapshot's. So a live row with a lower index was replicated, and if the snapshot lacks it, the old site has deleted it.
// A row of the snapshot is lost if it is newer than the last replicated time, and the live one differs.
//
// Example: the standby has index 40. The old site revokes a token of index 7, and stops at 45. After the promotion, a login gets a token
// at 10¹³+3. The snapshot lacks both tokens, and only the first is reported.
//
// Start at Find. Each feature's manifest.Data.Lost says what its records mean.
package lostwrites

import (
	"context"
	"fmt"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A Fork is the promotion at which the histories separated.
type Fork struct {
	Replicated fsm.LogTime // both have the writes up to this time
	Promoted   fsm.LogTime
	// Shared is the last index that both have, if the live cluster is a restored copy. Its later indexes are the original's too.
	Shared fsm.Revision
}

// A Write is a lost write. Its name and the path of its request include the mount.
type Write struct {
	manifest.LostWrite
	Conflict bool // the cluster has written the same data since
	// Stage repeats a revocation for which no route exists. It may be nil.
	Stage func(*txn.Tx) error
	count int // of the records that it stands for, if they have no names
}

// A state is the data of one site.
type state struct {
	*tokens.Tx
	table *mounts.Table
}

type comparison struct {
	Fork
	ctx       context.Context
	old, live state
	found     []*Write
	counted   map[identity]*Write
	orphans   map[string]bool // the results of leftOrphans
}

// Find lists the lost writes, in an order in which they can be repeated. Both transactions must be read-only, and live must know the
// caller.
func Find(ctx context.Context, old, live *tokens.Tx, fork Fork) (_ []*Write, err error) {
	c := &comparison{Fork: fork, ctx: ctx, old: state{Tx: old}, live: state{Tx: live},
		counted: map[identity]*Write{}, orphans: map[string]bool{}}
	for _, s := range []*state{&c.old, &c.live} {
		if s.table, err = s.Mounts.Table(); err != nil {
			return nil, err
		}
	}
	for _, step := range []func() error{c.checkHistory, c.leases, c.approvalRequests, c.endedPartners, c.mounts, c.disabledMounts} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	return c.found, nil
}

// checkHistory rejects the snapshot of a rival: a node that was promoted to the same epoch as another, whose history this cluster
// continues. Both have used the same indexes, so the other's rows would appear to be deleted.
func (c *comparison) checkHistory() error {
	in := epoch.Of(c.old.View.Index())
	if in == 0 {
		return nil
	}
	var written, shared bool
	for _, table := range []fsm.Table{fsm.Records, fsm.Secrets} {
		err := c.eachRow(c.live, table, nil, func(key fsm.Key, live row) error {
			if shared || epoch.Of(live.revision) != in || c.sincePromotion(live.revision) {
				return nil
			}
			old, err := c.old.row(table, key)
			written, shared = true, old == live
			return err
		})
		if err != nil {
			return err
		}
	}
	if written && !shared {
		return fault.Refuse(conclavev1.Reason_REASON_INVALID,
			fmt.Sprintf("the snapshot shares no write of epoch %d with this cluster, so it may be from another promotion", in), OtherHistoryHint)
	}
	return nil
}

// OtherHistoryHint is the next step for a snapshot that cannot be compared.
const OtherHistoryHint = "use the file that a node of the previous active site saved when it was fenced; " +
	"to read secrets from this one, see 'conclave backup extract'"

// add reports writes below a path. Those without a kind are counted.
func (c *comparison) add(path string, conflict bool, all ...manifest.LostWrite) {
	for _, lost := range all {
		w := &Write{LostWrite: lost, Conflict: conflict && lost.Kind != ""}
		w.Name = path + w.Name
		if w.Repeat != nil {
			w.Repeat.Path = path + w.Repeat.Path
		}
		if first := c.counted[w.identity()]; first != nil {
			first.count++
			continue
		}
		if w.Kind == "" {
			w.count, c.counted[w.identity()] = 1, w
		}
		c.found = append(c.found, w)
	}
}
