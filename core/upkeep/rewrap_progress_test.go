package upkeep_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/fsm"
)

// Operators see a rewrap's progress. The next leader continues the count, and in the end all values are done.
func TestProgressOfSealingAnew(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := coretest.New(t)
		o.RaiseLevel()
		o.StartRewrap(400)
		var last struct {
			Total, Done uint64
			Running     bool
		}
		total, steps := uint64(0), 0
		look := func() {
			t.Helper()
			before := last.Done
			if err := json.Unmarshal([]byte(o.RewrapStatus()), &last); err != nil {
				t.Fatal(err)
			}
			if total == 0 {
				total = last.Total
			}
			if last.Total != total || last.Done < before || last.Done > last.Total {
				t.Errorf("after %d of %d, %d of %d are done", before, total, last.Done, last.Total)
			}
			if last.Done > before {
				steps++
			}
		}
		ctx, stop := context.WithCancel(t.Context())
		entries, trusts := 0, uint64(0)
		o.Ledger.Reject = func(b *fsm.Batch) error {
			for _, op := range b.Operations {
				if op.Kind == fsm.OpTrustOnly {
					trusts = op.Number
				}
			}
			if coretest.HasKind(b, fsm.OpResealVersion) {
				look()
				if entries++; entries == 4 {
					stop()
				}
				<-time.After(6 * time.Second)
			}
			return nil
		}
		for _, ctx := range []context.Context{ctx, t.Context()} {
			if err := duties.New(o.Pipeline, time.Now, slog.New(slog.DiscardHandler)).RewrapAll(ctx); err != nil && !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		}
		look()
		if last.Running || last.Done != last.Total || total < 400 || steps < 5 {
			t.Errorf("it ends with %+v, after %d steps that were seen", last, steps)
		}
		if trusts != 2 {
			t.Errorf("changes are taken from who has key %d, want the newest alone", trusts)
		}
	})
}

// An operator rotates an old data key at the same moment as the leader. Only one new key is created.
func TestDataKeysRotateOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := coretest.New(t)
		o.Must(o.Root, write, "sys/rotate/config", `{"enabled": true, "interval": "48h"}`)
		var ahead atomic.Int64 // of cluster time, which does not advance here
		ahead.Store(int64(49 * time.Hour))
		began, other, met := o.Now(), o.NewNode(), false
		o.Ledger.Reject = func(*fsm.Batch) error {
			if !met {
				met = true
				if _, err := other.Serve(t.Context(), o.Root, core.Request{Verb: write, Path: "sys/rotate"}); err != nil {
					t.Error(err)
				}
				ahead.Store(0) // the new key is young
			}
			return nil
		}
		ctx, stop := context.WithTimeout(t.Context(), 10*time.Second)
		defer stop()
		duties.New(o.Pipeline, func() time.Time { return began.Add(time.Duration(ahead.Load())) }, slog.New(slog.DiscardHandler)).RotateKeys(ctx, time.Second)
		if status := fmt.Sprintf("%s", o.Must(o.Root, read, "sys/key-status", "").Data); !met || !strings.Contains(status, `"term":2,`) {
			t.Errorf("they met: %v, and now there is %s; want key 2", met, status)
		}
	})
}

// A snapshot with old values is restored just as a rewrap completes. The restored values are not counted as done.
func TestRestoreBesideTheEndOfSealingAnew(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.RaiseLevel()
	o.Must(o.Root, write, "secret/data/x", `{"data": {"k": "old"}}`)
	snapshot := o.Snapshot()
	o.Must(o.Root, write, "sys/rotate", "")
	o.Must(o.Root, write, "sys/rewrap", "")
	o.State().Advance(time.Minute) // cluster time does not advance here
	restored := false
	o.Ledger.Reject = func(b *fsm.Batch) error {
		ends := slices.ContainsFunc(b.Operations, func(op fsm.Operation) bool { return bytes.Equal(op.Key, txn.RewrapKey) })
		if !restored && ends && len(o.SealedBefore(2)) == 0 {
			restored = true
			o.Restore(snapshot)
		}
		return nil
	}
	o.RewrapAll()
	if now := o.RewrapStatus(); !restored || len(o.SealedBefore(2)) == 0 || !strings.Contains(now, `"running":true`) {
		t.Errorf("restored %v, and with old values it is told: %s", restored, now)
	}
	o.RewrapAll()
	if now, left := o.RewrapStatus(), o.SealedBefore(2); len(left) > 0 || !strings.Contains(now, `"running":false`) {
		t.Errorf("at the end: %s, %q", now, left)
	}
}
