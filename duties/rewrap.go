package duties

import (
	"bytes"
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// A new data key encrypts only what is written from then on. Someone with an old key could still decrypt old values on a stolen
// disk or snapshot. So an operator can have all values re-encrypted with the newest key. The leader does that a few values at a
// time, and pauses for as long as it works.
//
// Invariant: a value is replaced only by the same plaintext. The state machine replaces it only if the row has not changed since
// it was decrypted (fsm/reseal.go), so no write is lost. When a pass finds nothing to do, every value that existed at its start
// has the new key, and so has everything written since: a batch with a value under an older key does not commit (txn.Tx.Seal).

const (
	// rewrapBatch and rewrapBytes limit how much one entry re-encrypts.
	rewrapBatch = 64
	rewrapBytes = 1 << 20
	// rewrapScanRows bounds how many rows are read before a pause.
	rewrapScanRows = 4096
	// rewrapSaveInterval is how often the progress is stored.
	rewrapSaveInterval = 5 * time.Second
)

// Rewrap re-encrypts old values with the newest data key whenever that is requested.
func (d *Duties) Rewrap(ctx context.Context, pace time.Duration) {
	d.runner().RunOne(ctx, jobs.Rewrap.At(pace), jobs.Plain(d.RewrapAll))
}

// RewrapAll scans all values until none has an older key.
func (d *Duties) RewrapAll(ctx context.Context) error {
	var s upkeep.RewrapStatus
	err := d.cluster.Look(ctx, func(t *upkeep.Tx) (err error) {
		s, err = t.RewrapStatus()
		return err
	})
	if err != nil || s.Key == 0 || !s.Ended.IsZero() {
		return err
	}
	if s.Total == 0 {
		count := &rewrapPass{Duties: d, key: s.Key}
		if err := count.pass(ctx); err != nil {
			return err
		}
		s.Total = count.found
		d.logger.Info("re-encrypting old values", "key", s.Key, "values", s.Total)
	}
	for {
		w := &rewrapPass{Duties: d, key: s.Key, seals: true, status: s, noted: time.Now()}
		if err := w.pass(ctx); err != nil {
			return err
		}
		s = w.status
		if w.found > 0 { // others may have changed some of these rows meanwhile
			if w.waits {
				backoff.Sleep(ctx, time.Second)
			}
			continue
		}
		s.Done = s.Total
		if err := d.saveRewrapProgress(ctx, s, true); err != nil {
			return err
		}
		d.logger.Info("all values are re-encrypted", "key", s.Key)
		return nil
	}
}

// saveRewrapProgress stores the progress. It does nothing if a rewrap with another key was requested meanwhile, or if a restore
// has restarted the rewrap, because the restored data has not been scanned.
func (d *Duties) saveRewrapProgress(ctx context.Context, s upkeep.RewrapStatus, ended bool) error {
	return d.cluster.Step(ctx, "rewrap", "sys/rewrap", func(t *upkeep.Tx) error {
		var row storev1.Rewrap
		if _, err := t.Message(txn.RewrapKey, &row); err != nil || row.Key != s.Key || !row.BeganAt.AsTime().Equal(s.Began) {
			return err
		}
		row.Total, row.Done = s.Total, min(s.Done, s.Total)
		if ended {
			row.EndedAt = timestamppb.New(t.Now())
			if err := trustNewest(t); err != nil {
				return err
			}
		}
		return t.PutMessage(txn.RewrapKey, &row, nil)
	})
}

// trustNewest makes replicas accept only changes signed with the newest data key's signing key. Otherwise whoever has an older
// key could sign changes until the next rotation.
func trustNewest(t *upkeep.Tx) error {
	if t.View.FeatureLevel() < levels.TrustOnly {
		return nil
	}
	number, public, err := t.Barrier.SigningKey()
	if err == nil {
		t.Stage(fsm.Operation{Kind: fsm.OpTrustOnly, Number: uint64(number), Value: public})
	}
	return err
}

// A rewrapPass is one pass over all values.
type rewrapPass struct {
	*Duties
	key    uint32
	seals  bool // false: it only counts them
	status upkeep.RewrapStatus
	noted  time.Time

	found uint64 // values with an older key
	waits bool   // one of them cannot be handled yet
	bytes int    // re-encrypted in this batch
}

func (w *rewrapPass) pass(ctx context.Context) error {
	for _, table := range []fsm.Table{fsm.Records, fsm.Secrets, fsm.Leases} {
		for from := (fsm.Key{}); from != nil; {
			began := time.Now()
			var err error
			if from, err = w.some(ctx, table, from); err != nil {
				return err
			}
			backoff.Sleep(ctx, time.Since(began)) // pause for as long as the work took
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
		}
	}
	return nil
}

// some handles the next rows of a table. It returns where to continue, or nil at the end.
func (w *rewrapPass) some(ctx context.Context, table fsm.Table, from fsm.Key) (next fsm.Key, err error) {
	var done int
	err = w.cluster.Commit(ctx, func(t *upkeep.Tx) error {
		w.bytes = 0
		keys, err := t.View.Keys(table, nil)
		if err != nil {
			return err
		}
		more := keys.Seek(from)
		for n := 0; more && n < rewrapScanRows && len(t.Batch.Operations) < rewrapBatch && w.bytes < rewrapBytes; n++ {
			if err := w.row(t, table, keys.Key()); err != nil {
				return errors.Join(err, keys.Close())
			}
			more = keys.Next()
		}
		if more {
			next = keys.Key()
		}
		done = len(t.Batch.Operations)
		return keys.Close()
	})
	if err != nil || done == 0 {
		return next, err
	}
	w.status.Done += uint64(done)
	if time.Since(w.noted) < rewrapSaveInterval {
		return next, nil
	}
	w.noted = time.Now()
	return next, w.saveRewrapProgress(ctx, w.status, false)
}

// row handles what is stored under one key.
func (w *rewrapPass) row(t *upkeep.Tx, table fsm.Table, key fsm.Key) error {
	switch table {
	case fsm.Records:
		r, err := t.View.Record(key)
		if err != nil || r == nil || txn.Legible(key) {
			return err
		}
		if bytes.Equal(key, txn.HandoverKey) {
			return w.handover(t, r)
		}
		return w.value(t, seal.TableRecord, fsm.Operation{Kind: fsm.OpResealRecord, Key: key, Number: r.Revision}, 0, r.Value)
	case fsm.Leases:
		l, _, err := t.View.Lease(key)
		if err != nil || l == nil {
			return err
		}
		return w.value(t, seal.TableLease, fsm.Operation{Kind: fsm.OpResealLease, Key: key, Number: l.Revision}, 0, l.Value)
	}
	h, err := t.View.Head(key)
	if err != nil || h == nil || h.Oldest == 0 {
		return err
	}
	for n := h.Oldest; n <= h.Current; n++ {
		if len(t.Batch.Operations) >= rewrapBatch { // the rest is for the next pass
			return nil
		}
		v, err := t.View.Version(key, n)
		if err != nil || v == nil {
			return err
		}
		err = w.value(t, seal.TableVersion, fsm.Operation{Kind: fsm.OpResealVersion, Key: key, Number: n, Numbers: []uint64{v.Revision}}, n, v.Value)
		if err != nil {
			return err
		}
	}
	return nil
}

// followTime is how long unsealed nodes get to adopt a rekey when the data key is rotated right after it. They poll every second.
const followTime = 10 * time.Second

// handover removes a rekey's stored root key if it is encrypted with an older data key. Re-encrypting it would be useless: a node
// that has not adopted the rekey could not decrypt it, because the new data key is in the keyring that this root key protects.
func (w *rewrapPass) handover(t *upkeep.Tx, r *fsm.Record) error {
	if has, err := seal.KeyVersion(r.Value); err != nil || has >= w.key {
		return err
	}
	w.found++
	switch {
	case !w.seals:
	case w.now().Sub(r.Written.Time()) < followTime:
		w.waits = true
	default:
		t.Stage(fsm.Operation{Kind: fsm.OpRevokeLease, Key: r.Lease})
	}
	return nil
}

// value re-encrypts a value if it has an older key.
func (w *rewrapPass) value(t *upkeep.Tx, table seal.Table, op fsm.Operation, number uint64, sealed []byte) error {
	if len(sealed) == 0 {
		return nil
	}
	if has, err := seal.KeyVersion(sealed); err != nil || has >= w.key {
		return err
	}
	w.found++
	if !w.seals {
		return nil
	}
	plain, err := t.OpenSealed(table, op.Key, number, sealed)
	if err != nil {
		return err
	}
	if op.Value, err = t.Seal(table, op.Key, number, plain); err != nil {
		return err
	}
	w.bytes += len(op.Value)
	t.Stage(op)
	return nil
}
