package core

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/conclave-secrets/conclave/backup/amend"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/restorediff"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/quotas"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// This file restores one of a running cluster's own snapshots. The snapshot is sent through the log in chunks, and one final
// entry makes it the cluster's state (fsm/restore.go). That entry also keeps the data that must not be rolled back
// (backup/amend). It is decided on the state at that moment, so new keys, new shares and revocations from during the upload are
// kept too.
//
// One lease owns the chunks, and the marker that keeps the cluster from touching external systems meanwhile (leases/copied.go).
// So if the node dies, the restore expires and nothing has changed.

// SnapshotPath is the path that a policy must grant for saving or restoring a snapshot.
const SnapshotPath = "sys/storage/raft/snapshot"

const (
	// restoreTime is the TTL of a restore's lease, which is renewed every renewAfter during the upload. If the restoring node dies,
	// the cluster touches no external system and accepts no other restore until the lease expires.
	restoreTime    = 2 * time.Minute
	renewAfter     = 20 * time.Second
	chunkSize      = 256 << 10
	chunksPerBatch = 4
	// wakeUpsPerBatch limits the mounts that are woken after a restore, because a batch has a size limit. The others process their
	// restored data when its next rotation is due.
	wakeUpsPerBatch = 200
)

// Restore replaces this cluster's state with that of old, and returns the index at which that took effect. old is a standalone
// state machine, loaded from a snapshot that was encrypted with this cluster's keys.
func (p *Pipeline) Restore(ctx context.Context, c Caller, old *fsm.Machine) (index uint64, err error) {
	index, _, err = p.RestoreWith(ctx, c, old, RestoreOptions{})
	return index, err
}

// RestoreOptions change what a restore does. DryRun and KeepAccess are for a running cluster.
type RestoreOptions struct {
	DryRun     bool // change nothing
	KeepAccess bool // keep the current auth methods, users, tokens and permissions
	// WaitForShares is for a node that belongs to no cluster. It takes the snapshot's key shares from requests to unseal it.
	WaitForShares bool
}

// RestoreWith is Restore with options. It also lists who may regain access.
func (p *Pipeline) RestoreWith(ctx context.Context, c Caller, old *fsm.Machine,
	o RestoreOptions) (index uint64, changes []*conclavev1.AccessChange, err error) {
	done, err := p.RestoreAndReport(ctx, c, old, o)
	return done.GetIndex(), done.GetAccessChanges(), err
}

// RestoreAndReport is RestoreWith, and also lists what is lost. The caller completes the response with what the snapshot says about
// itself.
func (p *Pipeline) RestoreAndReport(ctx context.Context, c Caller, old *fsm.Machine, o RestoreOptions) (*conclavev1.RestoreSnapshotResponse, error) {
	var index uint64
	var err error
	r := &restoreOp{p: p, caller: c, options: o}
	if o.DryRun {
		index, err = r.step(ctx, "dry run of restore", func(t *tx) error {
			err := r.check(t)
			if err == nil {
				_, err = r.plan(t, old)
			}
			return err
		})
	} else {
		index, err = r.run(ctx, old)
	}
	if err != nil {
		return nil, err
	}
	return &conclavev1.RestoreSnapshotResponse{Index: index, AccessChanges: r.changes.Access, DataChanges: r.changes.Data, SchedulesKept: true}, nil
}

func (r *restoreOp) run(ctx context.Context, old *fsm.Machine) (index uint64, err error) {
	err = r.begin(ctx)
	var pending *Error
	if errors.As(err, &pending) && pending.Outcome == conclavev1.Outcome_OUTCOME_UNKNOWN { // a lease may exist, but the contents are unchanged
		err = errUnanswered()
	}
	if err != nil {
		return 0, err
	}
	defer func() {
		if err != nil {
			_, aerr := r.p.ledger.Propose(context.WithoutCancel(ctx), &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpRevokeLease, Key: r.under}}})
			err = errors.Join(err, aerr)
		}
	}()
	count, err := r.send(ctx, old)
	switch { // uploaded chunks change nothing, so the restore is definitely not done
	case errors.Is(err, fsm.ErrUnknown):
		return 0, errUnanswered()
	case err != nil:
		return 0, fault.Explain(err, false)
	}
	return r.step(ctx, "restore", func(t *tx) error {
		plan, err := r.plan(t, old)
		if err != nil {
			return err
		}
		if err := t.stageRestore(r.under, count, plan); err != nil {
			return err
		}
		for _, write := range r.changes.Writes {
			if err := write(); err != nil {
				return err
			}
		}
		return nil
	})
}

// plan decides which current data is kept, and sets r.changes.
func (r *restoreOp) plan(t *tx, old *fsm.Machine) (plan *amend.Plan, err error) {
	if plan, err = amend.Present(&t.Mounts, old); err != nil {
		return nil, err
	}
	view, err := old.View()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, view.Close()) }()
	then := t.onSnapshot(view, t.Barrier)
	if r.options.KeepAccess {
		err = plan.KeepAccess(&t.Mounts)
	} else {
		err = plan.KeepUsed(&t.Mounts, &then.Mounts)
	}
	defer unguarded.Read(&t.Tx, unguarded.TooMany)()
	if err != nil {
		return nil, err
	}
	if err := plan.KeepSelected(&t.Mounts, &then.Mounts); err != nil {
		return nil, err
	}
	r.changes, err = restorediff.Compare(&t.Tokens, &then.Tokens, plan, r.options.KeepAccess)
	return plan, err
}

// onSnapshot returns a read-only transaction on a snapshot. It has separate caches: they are keyed by revision, which cannot
// distinguish a snapshot's records from current ones.
func (t *tx) onSnapshot(view *fsm.View, barrier *seal.Barrier) *tx {
	return newTx(view, &keys{barrier: barrier, directory: &mounts.Directory{Catalog: t.keys.directory.Catalog},
		people: new(people.Cache), lists: new(rights.Cache), bounds: new(quotas.Cache), tokens: new(tokens.Known)}, t.Rand, false)
}

// errUnanswered returns the error for a timeout in any step before the last.
func errUnanswered() error {
	return fault.Refuse(conclavev1.Reason_REASON_NO_LEADER, "nothing has changed: the cluster did not respond in time",
		"try again in two minutes, when the unfinished restore has expired")
}

// stageRestore stages the entry that makes the chunks stored under a key the cluster's state.
func (t *tx) stageRestore(under fsm.Key, count uint64, plan *amend.Plan) error {
	t.Stage(fsm.Operation{Kind: fsm.OpRestore, Key: under, Number: count, Value: fsm.EncodeStaying(plan.Stay)})
	// The following operations apply to the restored state.
	if err := t.Mounts.PutMounts(plan.Mounts); err != nil {
		return err
	}
	if err := t.Upkeep.RepeatRewrap(); err != nil {
		return err
	}
	if t.View.FeatureLevel() >= levels.RestoreTime {
		if err := t.Put(txn.RestoredKey, nil, nil); err != nil {
			return err
		}
	}
	present, err := t.Mounts.Table()
	woken := 0
	wake := func(id, reason string) {
		if woken++; err == nil && woken <= wakeUpsPerBatch {
			err = t.wakeLater(id, []engine.Wake{{System: engine.WentBack, For: reason}})
		}
	}
	for _, id := range plan.Returned {
		wake(id, engine.WentBack)
	}
	for i := 0; err == nil && i < len(plan.Mounts.Mounts); i++ {
		row := plan.Mounts.Mounts[i]
		if m := present.ByID[row.Id]; m != nil && m.Path != row.Path && m.Manifest.Rewrites() {
			wake(m.ID, movedPrefix+m.Path)
		}
		if m := present.ByID[row.Id]; row.Ending || m != nil && !m.Row.Ending || t.View.FeatureLevel() < levels.Outliving {
			continue
		}
		for _, l := range t.Mounts.Cache.Catalog.Manifest(row).Leftovers {
			if !l.Outlived {
				wake(row.Id, adoptedWake(returnedPrefix+"items", l.Name, "").For)
			}
		}
	}
	return err
}

// restoreOp is a restore in progress.
type restoreOp struct {
	p      *Pipeline
	caller Caller
	under  fsm.Key // the lease that owns the chunks

	options RestoreOptions
	changes restorediff.Changes // from the last call of plan
}

// step commits one step as a request by the caller.
func (r *restoreOp) step(ctx context.Context, name string, change func(*tx) error) (index uint64, err error) {
	shown, options := SnapshotPath, fmt.Appendf(nil, `{"keep_access": %t}`, r.options.KeepAccess) // for the audit log
	if r.options.DryRun {
		shown += "-dry-run"
	}
	answer, err := r.p.submit(ctx, &request{caller: r.caller, name: name, body: options, writes: true, lockKey: SnapshotPath, route: func(t *tx) (*plan, error) {
		t.trail.entry.Request.Clear = []string{"keep_access"}
		return &plan{access: policy.Request{Path: SnapshotPath, Capability: policy.CapabilityUpdate, Sudo: true}, shown: shown,
			handle: func() (reply, error) { return emptyReply(), change(t) }}, nil
	}})
	if err != nil {
		return 0, err
	}
	return answer.(*Reply).Index, nil
}

func (r *restoreOp) check(t *tx) error {
	const hint = "'conclave operator members' shows the feature level of each node"
	switch level := t.View.FeatureLevel(); {
	case level < levels.Present:
		return fault.Refuse(conclavev1.Reason_REASON_UNSAFE,
			"a member runs an earlier release, which cannot restore a snapshot safely in a running cluster: upgrade all nodes first", hint)
	case level < levels.Revocation && r.options.KeepAccess:
		return fault.Refuse(conclavev1.Reason_REASON_UNSAFE,
			"a member runs an earlier release, which cannot keep the current users and permissions: upgrade all nodes first", hint)
	case !r.options.KeepAccess && !r.options.DryRun:
		return safeguard.Refuse(t.Enter(""), safeguard.KeepAccess, safeguard.Cluster,
			"A full restore brings back removed users, permissions and settings: add --keep-access.")
	}
	return nil
}

// begin grants the lease.
func (r *restoreOp) begin(ctx context.Context) error {
	_, err := r.step(ctx, "prepare restore", func(t *tx) error {
		if err := r.check(t); err != nil {
			return err
		}
		err := txn.Each(t.View, fsm.Leases, fsm.Key{byte(txn.SpaceRestore)}, func(fsm.Key) error {
			return fault.Refuse(conclavev1.Reason_REASON_CONFLICT, "another restore is in progress",
				"wait until it finishes, or two minutes if its node has died")
		})
		if err != nil {
			return err
		}
		if r.under, err = t.RandomKey(txn.SpaceRestore); err != nil {
			return err
		}
		t.Stage(fsm.Operation{Kind: fsm.OpGrantLease, Key: r.under, TTL: restoreTime, State: fsm.LeaseActive})
		mark, err := t.Row(leases.CopiedKey)
		if err != nil || mark != nil {
			return err
		}
		return t.Put(leases.CopiedKey, nil, r.under)
	})
	return err
}

// send uploads a snapshot of old through the log, and returns the number of chunks.
func (r *restoreOp) send(ctx context.Context, old *fsm.Machine) (count uint64, err error) {
	snapshot, err := old.Snapshot()
	if err != nil {
		return 0, err
	}
	out, in := io.Pipe()
	written := make(chan error, 1)
	go func() {
		_, err := snapshot.WriteTo(in)
		_ = in.CloseWithError(err) // always nil
		written <- errors.Join(err, snapshot.Close())
	}()
	count, err = r.chunks(ctx, out)
	_ = out.CloseWithError(err) // always nil; this releases the writer
	werr := <-written
	if err == nil {
		err = werr
	}
	return count, err
}

func (r *restoreOp) chunks(ctx context.Context, from io.Reader) (count uint64, err error) {
	generation, renewed := uint64(1), time.Now()
	for {
		batch := &fsm.Batch{Guards: []fsm.Guard{{Kind: fsm.GuardLease, Key: r.under, Number: generation, State: fsm.LeaseActive}}}
		if time.Since(renewed) > renewAfter {
			batch.Operations = append(batch.Operations, fsm.Operation{Kind: fsm.OpRenewLease, Key: r.under})
			generation, renewed = generation+1, time.Now()
		}
		var end error
		for end == nil && len(batch.Operations) < chunksPerBatch {
			chunk := make([]byte, chunkSize)
			var n int
			if n, end = io.ReadFull(from, chunk); n > 0 {
				batch.Operations = append(batch.Operations,
					fsm.Operation{Kind: fsm.OpPutRecord, Key: fsm.PieceKey(r.under, count), Value: chunk[:n], Lease: r.under})
				count++
			}
		}
		if end != nil && !errors.Is(end, io.EOF) && !errors.Is(end, io.ErrUnexpectedEOF) {
			return 0, end
		}
		if len(batch.Operations) > 0 {
			if err := r.p.writable(); err != nil {
				return 0, err
			}
			result, err := r.p.ledger.Propose(ctx, batch)
			if err != nil {
				return 0, err
			}
			if result.Code != fsm.Applied {
				return 0, fault.Refuse(conclavev1.Reason_REASON_CONFLICT, "the restore timed out, or was cancelled", "try again when the load is lower")
			}
		}
		if end != nil {
			return count, nil
		}
	}
}
