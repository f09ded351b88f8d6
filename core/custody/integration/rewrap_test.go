package integration_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
)

// replaceKey rotates the data key and rewraps all values.
func replaceKey(o *coretest.Harness) {
	o.T.Helper()
	o.Must(o.Root, write, "sys/rotate", "")
	o.Must(o.Root, write, "sys/rewrap", "")
	o.RewrapAll()
}

// An operator rotates and rewraps through a lagging node, which has not yet applied its own rotation. All values still get the
// new key, whether or not they were rewrapped before.
func TestRewrapThroughANodeThatIsBehind(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.RaiseLevel()
	for key := uint32(2); key <= 3; key++ {
		old, err := o.Ledger.View()
		if err != nil {
			t.Fatal(err)
		}
		o.Must(o.Root, write, "sys/rotate", "")
		o.State().Stale(old) // the receiver closes it
		answer := o.Must(o.Root, write, "sys/rewrap", "")
		if told := fmt.Sprintf("%s", answer.Data); !strings.Contains(told, fmt.Sprintf(`"key":%d`, key)) {
			t.Errorf("it is to have key %d, and the answer is %s", key, told)
		}
		o.RewrapAll()
		if now := o.RewrapStatus(); !strings.Contains(now, fmt.Sprintf(`"key":%d,`, key)) || !strings.Contains(now, `"running":false`) {
			t.Errorf("after key %d was made: %s", key, now)
		}
		if left := o.SealedBefore(key); len(left) > 0 {
			t.Errorf("still there: %q", left)
		}
	}
}

// A write waits on a partitioned node until all values are rewrapped. It was encrypted with the old key, so it is not stored as
// it is.
func TestNothingIsStoredUnderAReplacedKey(t *testing.T) {
	t.Parallel()
	for name, request := range map[string]struct{ path, body string }{
		"a secret":      {"secret/data/late", `{"data": {"k": "v"}}`},
		"a policy":      {"sys/policies/acl/late", `{"policy": "path \"x\" { capabilities = [\"read\"] }"}`},
		"a token":       {"auth/token/create", `{"policies": ["default"]}`},
		"a mount":       {"sys/mounts/late", `{"type": "kv"}`},
		"a quota":       {"sys/quotas/rate-limit/late", `{"rate": 1000}`},
		"a credential":  {"acct/creds/db1", ""},
		"a person":      {"auth/people/users/ann", `{"password": "long enough for ann"}`},
		"a secret id":   {"auth/machines/role/late/secret-id", ""},
		"a wrapped one": {"sys/wrapping/wrap", `{"k": "v"}`},
	} {
		t.Run(name, func(t *testing.T) {
			o, _ := coretest.NewAccounts(t)
			o.RaiseLevel()
			o.Must(o.Root, write, "sys/auth/people", `{"type": "userpass"}`)
			o.Must(o.Root, write, "sys/auth/machines", `{"type": "approle"}`)
			o.Must(o.Root, write, "auth/machines/role/late", `{"policies": ["default"]}`)
			rows := o.Rows()
			waited := false
			o.Ledger.Reject = func(b *fsm.Batch) error {
				if !waited && slices.ContainsFunc(b.Operations, func(op fsm.Operation) bool { return len(op.Value) > 0 }) {
					waited = true
					replaceKey(o)
				}
				return nil
			}
			wrap := time.Duration(0)
			if name == "a wrapped one" {
				wrap = time.Minute
			}
			if _, err := o.SendOnceTo(o.Pipeline, "late", wrap, o.Root, write, request.path, request.body); err != nil {
				t.Fatal(err)
			}
			if !waited || o.Rows() <= rows {
				t.Errorf("the write waited: %v, and there are %d rows, %d before", waited, o.Rows(), rows)
			}
			if left := o.SealedBefore(2); len(left) > 0 {
				t.Errorf("stored after all had the new key: %q", left)
			}
		})
	}
}

// A rewrap to a newer key is requested while one is running. The end of the first does not complete the second.
func TestRewrapEndsForItsOwnKey(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.RaiseLevel()
	o.Must(o.Root, write, "secret/data/x", `{"data": {"k": "v"}}`)
	o.Must(o.Root, write, "sys/rotate", "")
	o.Must(o.Root, write, "sys/rewrap", "")
	ends := func(b *fsm.Batch) bool { // nothing else is left to do
		return len(o.SealedBefore(2)) == 0 && slices.ContainsFunc(b.Operations, func(op fsm.Operation) bool { return bytes.Equal(op.Key, txn.RewrapKey) })
	}
	asked, other := false, o.NewNode()
	o.Ledger.Reject = func(b *fsm.Batch) error {
		if asked || !ends(b) {
			return nil
		}
		asked = true
		_, err := other.Serve(t.Context(), o.Root, core.Request{Verb: write, Path: "sys/rotate"})
		if err == nil {
			_, err = other.Serve(t.Context(), o.Root, core.Request{Verb: write, Path: "sys/rewrap"})
		}
		return err
	}
	o.RewrapAll()
	if now := o.RewrapStatus(); !asked || !strings.Contains(now, `"key":3,`) || !strings.Contains(now, `"running":true`) {
		t.Fatalf("somebody asked for key 3: %v, and it is told: %s", asked, now)
	}
	o.RewrapAll()
	if now, left := o.RewrapStatus(), o.SealedBefore(3); !strings.Contains(now, `"running":false`) || len(left) > 0 {
		t.Errorf("it goes on: %s, %q", now, left)
	}
}

// A credential's lease was removed while its machine was suspended, and the data key was replaced. The credential's revocation
// data is stored under the new key.
func TestLeasesOfSleepersHaveTheNewKey(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewPausedNode(t)
	o.RaiseLevel()
	sleep := w.BeforeCreate
	w.BeforeCreate = func() {
		sleep()
		replaceKey(o)
		w.SetDown("pg", true) // so the lease stays
	}
	if made, err := o.Send(o.Root, write, "acct/creds/pg", `{"name": "a"}`); err == nil {
		t.Errorf("answered %+v for a lease that has ended", made)
	}
	o.AwaitLeases(1)
	if left := o.SealedBefore(2); len(left) > 0 {
		t.Errorf("stored after all had the new key: %q", left)
	}
	w.SetDown("pg", false)
	w.AwaitAccounts(t)
}

// A data key can forge batch tokens, so a rewrap invalidates the batch tokens of older keys. A rotation alone does not.
func TestBatchTokensEndWithTheirKey(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.RaiseLevel()
	batch := func() core.Caller {
		return coretest.CallerOf(o.Must(o.Root, write, "auth/token/create", `{"policies": ["default"], "type": "batch"}`).Auth)
	}
	first := batch()
	o.Must(o.Root, write, "sys/rotate", "")
	second := batch()
	if !o.TokenValid(first) || !o.TokenValid(second) {
		t.Error("a rotation ends batch tokens")
	}
	o.Must(o.Root, write, "sys/rewrap", "")
	if o.TokenValid(first) || !o.TokenValid(second) || !o.TokenValid(batch()) {
		t.Errorf("made with the old key: %v, with the new one: %v", o.TokenValid(first), o.TokenValid(second))
	}
	o.RewrapAll()
	if o.TokenValid(first) || !o.TokenValid(second) {
		t.Error("the end of it changes that")
	}
}

// A snapshot from before a rewrap restores values under the old key. They are rewrapped too.
func TestRestoredValuesAreSealedAnew(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.RaiseLevel()
	o.Must(o.Root, write, "secret/data/x", `{"data": {"k": "old"}}`)
	snapshot := o.Snapshot()
	replaceKey(o)
	o.Restore(snapshot)
	if now := o.RewrapStatus(); len(o.SealedBefore(2)) == 0 || !strings.Contains(now, `"running":true`) {
		t.Errorf("with old values it is told: %s", now)
	}
	o.RewrapAll()
	if now, left := o.RewrapStatus(), o.SealedBefore(2); len(left) > 0 || !strings.Contains(now, `"running":false`) {
		t.Errorf("at the end: %s, %q", now, left)
	}
}

// A data key that is created during a restore is not lost: it encrypts later writes.
func TestRestoreLosesNoDataKey(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.RaiseLevel()
	snapshot := o.Snapshot()
	rotated := false
	o.Ledger.Reject = func(b *fsm.Batch) error {
		if !rotated && slices.ContainsFunc(b.Operations, func(op fsm.Operation) bool { return op.Kind == fsm.OpRestore }) {
			rotated = true
			o.Must(o.Root, write, "sys/rotate", "")
		}
		return nil
	}
	o.Restore(snapshot)
	o.Must(o.Root, write, "secret/data/x", `{"data": {"k": "new"}}`)
	o.Pipeline = o.NewNode() // which has only the keys of the ledger
	if got := fmt.Sprintf("%s", o.Must(o.Root, read, "secret/data/x", "").Data); !rotated || !strings.Contains(got, "new") {
		t.Errorf("a node that was restarted reads %s", got)
	}
}

// Many values, many versions and large values are rewrapped in small entries, during concurrent writes. In the end all have the
// new key, and each has its last written value.
func TestManyValuesAreSealedAnew(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.RaiseLevel()
	o.Must(o.Root, write, "secret/metadata/versions", `{"max_versions": 150}`)
	for i := range 150 {
		o.Must(o.Root, write, "secret/data/versions", fmt.Sprintf(`{"data": {"k": "%d"}}`, i+1))
		o.Must(o.Root, write, fmt.Sprintf("secret/data/many/%d", i), `{"data": {"k": "old"}}`)
	}
	for i := range 4 {
		o.Must(o.Root, write, fmt.Sprintf("secret/data/large/%d", i), `{"data": {"k": "`+strings.Repeat("x", 700<<10)+`"}}`)
	}
	o.Must(o.Root, write, "sys/rotate", "")
	o.Must(o.Root, write, "sys/rewrap", "")
	entries, resealed := 0, map[fsm.OperationKind]int{}
	o.Ledger.Reject = func(b *fsm.Batch) error {
		values, size := 0, 0
		for _, op := range b.Operations {
			if op.Kind == fsm.OpResealRecord || op.Kind == fsm.OpResealVersion || op.Kind == fsm.OpResealLease {
				values, size = values+1, size+len(op.Value)
				resealed[op.Kind]++
			}
		}
		if values == 0 {
			return nil
		}
		entries++
		if values > 64 || size > 2<<20 {
			t.Errorf("one entry has %d values of %d bytes, want 64 and 2 MiB at most", values, size)
		}
		path := fmt.Sprintf("secret/data/many/%d", entries)
		if entries < 5 {
			if _, err := o.NewNode().Serve(t.Context(), o.Root,
				core.Request{Verb: write, Path: path, Input: engine.Input{Body: engine.Object{"data": []byte(`{"k": "new"}`)}}}); err != nil {
				t.Error(err)
			}
		}
		return nil
	}
	o.RewrapAll()
	o.Ledger.Reject = nil
	if now, left := o.RewrapStatus(), o.SealedBefore(2); !strings.Contains(now, `"running":false`) || len(left) > 0 {
		t.Errorf("it ends with %s, and %d values with the old key: %q", now, len(left), left)
	}
	if entries < 8 || resealed[fsm.OpResealVersion] < 300 || resealed[fsm.OpResealRecord] == 0 {
		t.Errorf("%d entries have %v, so little was tried", entries, resealed)
	}
	for path, want := range map[string]string{"many/1": "new", "many/4": "new", "many/5": "old", "many/149": "old", "versions": "150"} {
		if got := coretest.Data(t, o.Must(o.Root, read, "secret/data/"+path, ""))["data"]; fmt.Sprint(got) != "map[k:"+want+"]" {
			t.Errorf("%s is %v, want %s", path, got, want)
		}
	}
}

// The rewrap job pauses for as long as it works. It stops as soon as its node loses leadership, and the next leader continues.
func TestSealingAnewLeavesRoomForOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := coretest.New(t)
		o.RaiseLevel()
		o.StartRewrap(200)
		leader := duties.New(o.Pipeline, time.Now, slog.New(slog.DiscardHandler))
		ctx, stop := context.WithCancel(t.Context())
		entries := 0
		o.Ledger.Reject = func(b *fsm.Batch) error {
			if coretest.HasKind(b, fsm.OpResealVersion) {
				if entries++; entries == 2 {
					stop()
				}
				<-time.After(time.Second)
			}
			return nil
		}
		if err := leader.RewrapAll(ctx); !errors.Is(err, context.Canceled) || entries != 2 {
			t.Errorf("after its node has ceased to lead, there are %d entries, want 2: %v", entries, err)
		}
		if now := o.RewrapStatus(); !strings.Contains(now, `"running":true`) || len(o.SealedBefore(2)) == 0 {
			t.Errorf("it has not ended, and is told: %s", now)
		}
		began := time.Now()
		entries = 10
		if err := leader.RewrapAll(t.Context()); err != nil {
			t.Error(err)
		}
		if took, worked := time.Since(began), time.Duration(entries-10)*time.Second; worked == 0 || took < 2*worked {
			t.Errorf("it worked for %v, and took %v, want twice as long", worked, took)
		}
		if left := o.SealedBefore(2); len(left) > 0 {
			t.Errorf("left over: %q", left)
		}
	})
}
