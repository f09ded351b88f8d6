package core

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/telemetry/span"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A synchronous revocation commits like any other, and the leader removes its credentials. The request only waits for that, on this
// node's replica, and without a lock.
//
// Invariant: it responds without a warning only if it has seen that nothing is left. Nothing here fails a request, because the
// revocation is committed. The outcome is not part of the idempotency record, so a retry waits again.

const (
	// defaultRemovalWait is shorter than the timeouts of clients, and than the time that a stopping node gives its requests.
	defaultRemovalWait = 5 * time.Second
	// The pauses between two looks at the replica grow from the first to the second of these.
	firstRemovalPause, longestRemovalPause = 2 * time.Millisecond, 50 * time.Millisecond
)

// AwaitRemoval delays the response until the revocation of a lease or a prefix is complete in external systems, or adds a warning if
// that takes too long. The handler calls it after it has staged the revocation.
func (c *Call) AwaitRemoval(id string, prefix bool) error {
	if c.running.removal == nil {
		c.running.removal = &leases.Removal{}
	}
	return c.running.removal.Follow(&c.Leases, id, prefix)
}

// awaitRemoval completes the response of a request that has called AwaitRemoval.
func (x *execution) awaitRemoval(ctx context.Context, done stepResult) {
	if reply, ok := done.value.(*Reply); ok && reply.Waits { // it needs an approval, and has revoked nothing
		return
	}
	x.releaseLocks()
	x.trail.leave() // no audit record comes until the wait ends
	defer x.trail.enter()
	step := span.Step(ctx, "wait for external systems")
	warning, err := x.watchRemoval(ctx, done.index)
	step.End(err != nil)
	if err != nil {
		warning = "the revocation is committed, but this node cannot check that its credentials are removed (" +
			fault.Explain(err, false).Message + "): send the request again"
	}
	switch response := done.value.(type) {
	case *Reply:
		if warning != "" {
			response.Warnings = append(response.Warnings, warning)
		}
	case *conclavev1.RevokeLeaseResponse:
		response.Removed = warning == ""
		if warning != "" {
			response.Warnings = append(response.Warnings, warning)
		}
	}
}

// watchRemoval returns "" once nothing is left of the revocation at index, and otherwise a warning.
func (x *execution) watchRemoval(ctx context.Context, index uint64) (warning string, _ error) {
	limit := x.p.removalWait
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)*3/4) // the warning must arrive before the caller gives up
	}
	end := time.Now().Add(limit)
	applied, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	if err := x.p.ledger.WaitApplied(applied, index); err != nil {
		return "", err
	}
	for pause := firstRemovalPause; ; pause = min(2*pause, longestRemovalPause) {
		left, err := x.lookAtRemoval(index)
		if err != nil {
			return "", err
		}
		if left.group == "" || !time.Now().Before(end) || !x.p.budget.admit(&x.r.budget, left.group) {
			return left.warning, nil
		}
		if backoff.Sleep(ctx, min(pause, time.Until(end))) != nil { // the caller has disconnected
			return left.warning, nil
		}
	}
}

// A remainder is what is left of a revocation. Its zero value means that nothing is.
type remainder struct {
	warning string
	group   string // in the burst budget, for a request that waits for it; "": waiting would not help
}

// queueWaiters is the group of the requests that wait for the state machine to reach their leases.
const queueWaiters = "revocation queue"

func (x *execution) lookAtRemoval(index uint64) (_ remainder, err error) {
	view, err := x.p.views.local()
	if err != nil {
		return remainder{}, err
	}
	defer closeView(view, &err)
	l, err := x.r.removal.Next(view, index)
	switch {
	case err != nil:
		return remainder{}, err
	case l == nil && x.r.removal.Partial:
		return remainder{warning: "the tokens are revoked, but they own too many leases to check that all their credentials are removed: " +
			"'conclave lease list MOUNT' shows the remaining ones as revoking"}, nil
	case l == nil:
		return remainder{}, nil
	case l.Effect == nil:
		return remainder{group: queueWaiters,
			warning: "some of the leases are still valid, because there are many: the cluster continues, and the same request waits again"}, nil
	}
	return x.remainingCredential(view, l)
}

func (x *execution) remainingCredential(view *fsm.View, l *fsm.Lease) (remainder, error) {
	copied, err := leases.CopiedAt(view)
	if err != nil {
		return remainder{}, err
	}
	table, err := x.newTx(view).Mounts.Table()
	if err != nil {
		return remainder{}, err
	}
	mount, hint := "a disabled mount", ""
	for _, m := range table.ByPath {
		if bytes.HasPrefix(l.Effect, mounts.Effects(m.ID)) {
			mount = m.Path
			hint = fmt.Sprintf("; 'conclave lease list %s' shows its lease until it is removed", strings.TrimSuffix(m.Path, "/"))
		}
	}
	report := issued.Report{OnCopy: !copied.IsZero()}
	left := remainder{warning: fmt.Sprintf("a revoked credential of %s is still valid, because its external system has not removed it yet (%s)%s",
		mount, report.PendingAdvice(), hint)}
	if !report.OnCopy && (x.p.jobsStopped == nil || x.p.jobsStopped() == "") {
		left.group = string(l.Effect)
	}
	return left, nil
}
