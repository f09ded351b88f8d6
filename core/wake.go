package core

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/panics"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A wake-up (engine.Wake) is a scheduled call of a backend, stored as a lease that expires when the call is due. The undoer then
// wakes the backend, just as it revokes the credentials of other leases. So the leader finds due work without a scan, a system
// that is down does not delay others, and a new leader continues where the last one stopped.
//
// Invariant: a wake-up is removed in the batch that commits the backend's work. If two nodes wake a backend at the same time, the
// state machine accepts only one of the batches.

// movedPrefix begins the reason of a wake-up after a restore has changed a mount's path. The former path follows.
const movedPrefix = "moved from "

// wakeLater stages wake-ups of the backend of a mount.
func (t *tx) wakeLater(mount string, all []engine.Wake) error {
	t.Dated = t.Dated || len(all) > 0
	for _, w := range all {
		key, err := t.RandomKey(txn.SpaceWake)
		if err != nil {
			return err
		}
		value, err := t.Leases.SealLease(key, &storev1.LeaseData{Mount: mount, Wake: w.For})
		if err != nil {
			return err
		}
		t.Stage(fsm.Operation{Kind: fsm.OpGrantLease, Key: key, TTL: min(max(w.In, 1), fsm.MaxTTL), State: fsm.LeaseActive,
			Effect: leases.SystemKey(mount, w.System), Groups: []fsm.Key{mounts.Group(mount)}, Value: value})
	}
	return nil
}

// EndLease implements duties.EffectCluster.
func (p *Pipeline) EndLease(ctx context.Context, lease fsm.Key) error {
	_, err := p.ledger.Propose(ctx, &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpEndLease, Key: lease}}})
	return err
}

// Wake implements duties.EffectCluster. The backend call is a request by the cluster itself, and is audited like any other.
func (p *Pipeline) Wake(ctx context.Context, key fsm.Key, data *storev1.LeaseData) error {
	request := func(run func(engine.Waker, *engine.Call, string) error, ends bool) error {
		_, err := p.submit(ctx, &request{name: "wake", writes: true, lockKey: data.Mount + "/" + data.Wake,
			route: func(t *tx) (*plan, error) { return t.planWake(ctx, key, run, ends) }})
		return err
	}
	err := request(engine.Waker.Wake, true)
	var pending *Error
	if errors.As(err, &pending) && (slices.Contains(reportedReasons, pending.Reason) || errors.As(err, new(*panics.Error))) {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) { // a system that hangs has used up the time; the request has its own limit
			ctx = context.WithoutCancel(ctx)
		}
		err = errors.Join(err, request(func(w engine.Waker, c *engine.Call, reason string) error {
			return w.WakeFailed(c, reason, pending.Message)
		}, false))
	}
	return err
}

// reportedReasons are the errors of failed wake-ups that users should see, because only they can fix the cause. They see
// a panic too, because it is repeated at each attempt.
var reportedReasons = []conclavev1.Reason{conclavev1.Reason_REASON_OUTSIDE, conclavev1.Reason_REASON_INVALID, conclavev1.Reason_REASON_NOT_FOUND,
	conclavev1.Reason_REASON_VERSION_DELETED, conclavev1.Reason_REASON_VERSION_DESTROYED}

// planWake routes a wake-up to its backend. If ends is true, the wake-up is removed in the same commit as the changes that run
// stages.
func (t *tx) planWake(ctx context.Context, key fsm.Key, run func(engine.Waker, *engine.Call, string) error, ends bool) (*plan, error) {
	t.trail.bySystem()
	out := &plan{open: true, free: true, access: policy.Request{Capability: policy.CapabilityUpdate},
		handle: func() (reply, error) { return emptyReply(), nil }}
	l, _, err := t.View.Lease(key)
	if err != nil || l == nil || l.State != fsm.LeaseRevoking { // another leader has done it
		return out, err
	}
	data, err := t.Leases.LeaseData(key, l)
	if err != nil {
		return nil, err
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, err
	}
	end := func() {
		if ends {
			t.Stage(fsm.Operation{Kind: fsm.OpEndLease, Key: key})
		}
	}
	m, examines := table.ByID[data.Mount], strings.HasPrefix(data.Wake, adoptedPrefix)
	if m == nil || m.Row.Ending && (examines || !(ends && m.Manifest.Retires())) { // the mount is gone, so there is nothing to do
		out.handle = func() (reply, error) { end(); return emptyReply(), nil }
		return out, nil
	}
	waker := m.Manifest.Waker
	if examines {
		waker = examiner{t, m, key}
	} else if waker == nil {
		return nil, leases.ErrNoUndo
	}
	if from, moved := strings.CutPrefix(data.Wake, movedPrefix); moved {
		run = func(_ engine.Waker, c *engine.Call, _ string) error {
			return m.Manifest.Rewrite(c, manifest.Change{MountID: m.ID, From: from, To: m.Path})
		}
	} else if m.Row.Ending {
		run = func(_ engine.Waker, c *engine.Call, reason string) error { return m.Manifest.Retire(c, reason) }
	}
	out.mount, out.access.Path = m, m.Path+data.Wake
	out.handle = func() (reply, error) {
		call := t.Mounts.Call(ctx, m)
		call.Path, call.Continued = out.access.Path, t.continued
		answer, err := call.Run(func() (any, error) {
			return nil, panics.Catch(func() error { return run(waker, call, data.Wake) })
		})
		if err != nil {
			return reply{}, err
		}
		t.First, t.Dated = append(t.First, answer.Before...), t.Dated || answer.Timely
		if err := t.wakeLater(m.ID, answer.Wakes); err != nil {
			return reply{}, err
		}
		if answer.Again {
			return reply{again: true}, nil
		}
		end()
		return emptyReply(), nil
	}
	return out, nil
}

// emptyReply returns a response without data.
func emptyReply() reply {
	r := &Reply{}
	return reply{value: r, finish: func(c engine.Commit) { r.Index = c.Index }}
}
