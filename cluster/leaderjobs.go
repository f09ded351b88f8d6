package cluster

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// expireBatchSize is how many leases one batch expires; the state machine limits the resulting cascades itself. Other writers
// wait while such a batch is applied. With 256, a mass expiry finishes in half the time, but their p99 latency doubles.
const expireBatchSize = 64

// runLeaderJobs runs the leader's background jobs. It returns when ctx has ended and all of them have stopped.
func (n *Node) runLeaderJobs(ctx context.Context, o *leaderTerm) {
	var duties sync.WaitGroup
	duties.Go(func() { n.jobs.expireLeases(ctx, o) })
	duties.Go(func() { n.cfg.everyInterval(ctx, n.manager.preferUnsealed) })
	duties.Go(func() { n.cfg.everyInterval(ctx, n.jobs.raiseLevel) })
	duties.Go(func() { n.cfg.everyInterval(ctx, n.jobs.renewKey) })
	duties.Go(func() { n.cfg.everyInterval(ctx, n.manager.preferFreeDisk) })
	duties.Go(func() { n.cfg.everyInterval(ctx, n.manager.preferFastDisk) })
	duties.Go(func() { n.manager.preferReachable(ctx) })
	if !n.cfg.NoPromotion {
		duties.Go(func() { n.cfg.everyInterval(ctx, newAutopilot(n.manager).round) })
	}
	watch := newDeadServerCleanup(n.manager)
	duties.Go(func() { n.cfg.everyInterval(ctx, watch.round) })
	if n.cfg.Lead != nil {
		duties.Go(func() {
			// A site that returns after another was promoted must learn that before it changes an external system.
			// The poll also returns when the term ends, and then it has proved nothing.
			n.sites.poll(ctx, n.sites.lasting())
			if ctx.Err() == nil && !n.epochs.fenced() {
				n.cfg.Lead(ctx)
			}
		})
	}
	<-ctx.Done()
	duties.Wait()
}

// leaderJobs proposes the entries that a leader writes on its own initiative: lease expiries, feature levels and signing keys.
type leaderJobs struct {
	cfg      *Config
	applier  *applier
	members  *membership
	poller   *statusPoller
	proposer *proposer
}

// expireLeases proposes expiring the leases whose time has passed, and continues unfinished cascades. The state machine decides
// whether a lease has really expired when it applies the entry, so a leader that wakes from a stall cannot expire a lease that
// was renewed meanwhile.
func (up *leaderJobs) expireLeases(ctx context.Context, o *leaderTerm) {
	const (
		pace = 10 * time.Millisecond // minimum time between two checks under load
		rest = 10 * time.Millisecond // maximum pause between two batches
		idle = time.Second
	)
	for ctx.Err() == nil {
		if !up.expiryDue(o) {
			sleep := idle
			if next, ok := up.cfg.Machine.NextExpiry(); ok && !o.provisional.Load() {
				sleep = min(idle, max(pace, time.Duration(next-o.clock.Now())))
			}
			waitMoved(ctx, up.applier.moved, sleep)
			backoff.Sleep(ctx, pace)
			continue
		}
		began := up.cfg.Clock.Monotonic()
		_, err := up.proposer.submit(ctx, &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpExpireLeases, Number: expireBatchSize}}})
		if err != nil && ctx.Err() == nil {
			up.cfg.Logger.Warn("expiring leases failed, retrying; if this persists, run 'conclave operator diagnose'", "error", err)
			if errors.Is(err, ErrNoRoom) {
				backoff.Sleep(ctx, diskFullPause)
			}
			backoff.Sleep(ctx, retryPause)
			continue
		}
		// An expired lease is already unusable, so client requests take priority: pause for as long as the batch took, up to rest.
		backoff.Sleep(ctx, min(rest, up.cfg.Clock.Monotonic()-began))
	}
}

func (up *leaderJobs) expiryDue(o *leaderTerm) bool {
	if o.provisional.Load() {
		return false
	}
	if up.cfg.Machine.Unfinished() {
		return true
	}
	next, ok := up.cfg.Machine.NextExpiry()
	return ok && next <= o.clock.Now()
}

// waitMoved sleeps for d, or until the state changes or ctx ends.
func waitMoved(ctx context.Context, moved <-chan struct{}, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-moved:
	case <-ctx.Done():
	}
}
