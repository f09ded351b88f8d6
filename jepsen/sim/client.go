package sim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
	"github.com/conclave-secrets/conclave/jepsen/history"
	"github.com/conclave-secrets/conclave/jepsen/model"
	"github.com/conclave-secrets/conclave/jepsen/workload"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// sender sends a client's requests to the simulated nodes.
type sender struct {
	run     *run
	timeout time.Duration // timeout of one attempt, in virtual time
}

func (r *run) newClient(id int, patience time.Duration) *workload.Client {
	return r.world.NewClient(id, newRand(r.options.Seed, uint64(100+id)), &sender{run: r, timeout: r.options.slow(patience)})
}

func pause(ctx context.Context, d time.Duration) { workload.Pause(ctx, d) }

// Nodes implements workload.Cluster.
func (c *sender) Nodes() int { return len(c.run.sim.Nodes()) }

// Send implements workload.Cluster.
func (c *sender) Send(o *history.Op, node int, key string) *workload.Answer {
	a := &workload.Answer{Node: node, Outcome: history.NotDone}
	o.Sent++
	r := c.run.sim.Nodes()[node]
	p := r.Process()
	if p == nil || r.TriesImage() {
		return a
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.timeout)
	defer cancel()
	ctx, leave, ok := p.Enter(ctx)
	if !ok {
		return a
	}
	a.Life = p.Life
	done := c.run.nemesis.track(node)
	known := p.Node.LastPromotion().Epoch()
	in := epoch.Of(p.Node.Stats().Applied)
	err := c.call(ctx, p, o, key, a)
	if c.run.options.Standbys > 0 && in == epoch.Of(p.Node.Stats().Applied) {
		a.Epoch = &in
	}
	done()
	// A retry may get the stored response of an earlier epoch.
	if err == nil && key == "" && a.Index > 0 && epoch.Of(a.Index) < known {
		c.run.report("served by an epoch that had ended, which node %d knew: %v at index %d", node, o, a.Index)
	}
	if !leave() { // the process died before it could respond
		*a = workload.Answer{Node: node, Life: p.Life}
		err = &workload.Failure{Unknown: true}
	}
	if err := a.Conclude(o, err); err != nil {
		c.run.report("%v", err)
	}
	return a
}

// failure converts core's error to a workload failure. Other errors are returned unchanged.
func (c *sender) failure(p *testcluster.Process, o *history.Op, err error) error {
	var e *core.Error
	if !errors.As(err, &e) {
		return err
	}
	f := &workload.Failure{Reason: e.Reason, Unknown: e.Outcome != conclavev1.Outcome_OUTCOME_NOT_DONE, Current: e.CurrentVersion,
		Cause: fmt.Errorf("%w (%v)", e, e.Unwrap())}
	if e.Reason == conclavev1.Reason_REASON_INTERNAL && p.Doomed() {
		// The node has halted and would be exiting, so any error is acceptable.
		f.Excused = true
		return f
	}
	if f.Unknown != (e.Reason == conclavev1.Reason_REASON_UNKNOWN_OUTCOME) {
		c.run.report("reason and outcome disagree: %v: %v, %v", o, e.Reason, e.Outcome)
	}
	return f
}

// call sends o to p and stores the result in a.
func (c *sender) call(ctx context.Context, p *testcluster.Process, o *history.Op, key string, a *workload.Answer) error {
	switch o.Kind {
	case history.Put, history.Get, history.Delete, history.Undelete, history.Destroy:
		return c.failure(p, o, c.callSecrets(ctx, p, o, key, a))
	}
	if o.Kind == history.Transfer || o.Kind == history.Balances {
		return c.callBank(ctx, p, o, a)
	}
	if !model.IsAccess(o.Kind) {
		return c.failure(p, o, c.callLeases(ctx, p, o, key, a))
	}
	return c.run.world.ByPath(o, a, func(q workload.Request) (*workload.Reply, error) {
		reply, err := c.serve(ctx, p, o, q)
		if p.Dead() { // so that no client uses a token from a response that never arrived
			return nil, &workload.Failure{Unknown: true}
		}
		return reply, c.failure(p, o, err)
	})
}

// watch is the workload's view of a run.
type watch struct{ *run }

// Now implements workload.Watch.
func (w watch) Now() time.Duration { return w.now() }

// timeStands is how far cluster time may lag while no entry can be written, as with full disks. Beyond that, readers use the
// current time.
const timeStands = 3 * time.Second

// LogTime implements workload.Watch.
func (w watch) LogTime() time.Time {
	at, now := w.sim.Witness.Now(), time.Now()
	if now.Sub(at) >= timeStands {
		return now
	}
	return at
}

// Disturbed implements workload.Watch.
func (w watch) Disturbed(since time.Duration) bool { return w.nemesis.disturbedSince(since) }

// Report implements workload.Watch.
func (w watch) Report(format string, args ...any) { w.report(format, args...) }
