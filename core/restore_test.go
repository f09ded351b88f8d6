package core_test

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// hasPiece tells whether a batch has pieces of a snapshot on its way to be restored.
func hasPiece(b *fsm.Batch) bool {
	return slices.ContainsFunc(b.Operations, func(op fsm.Operation) bool {
		return op.Kind == fsm.OpPutRecord && op.Key[0] == byte(txn.SpaceRestore)
	})
}

func hasKind(b *fsm.Batch, kind fsm.OperationKind) bool {
	return refuseKind(kind, errors.New("it has"))(b) != nil
}

// newPast is an office that can go back to when its secret was "old", and now is "new".
func newPast(t *testing.T) (o *office, old []byte) {
	t.Helper()
	o, _ = newAgency(t)
	o.raise()
	o.must(o.root, write, "secret/data/a", `{"data": {"v": "old"}}`)
	old = o.image()
	o.must(o.root, write, "secret/data/a", `{"data": {"v": "new"}}`)
	return o, old
}

// isAt fails unless the secret has a value.
func (o *office) isAt(when, value string) {
	o.t.Helper()
	if got := fmt.Sprint(data(o.t, o.must(o.root, read, "secret/data/a", ""))["data"]); got != "map[v:"+value+"]" {
		o.t.Errorf("%s: the secret is %s, want %s", when, got, value)
	}
}

// worksOutside tells whether the cluster makes credentials. It must not while it goes back.
func (o *office) worksOutside() bool {
	o.t.Helper()
	_, err := o.do(o.root, write, "acct/creds/pg", `{"name": "a"}`)
	if err != nil {
		wants(o.t, err, conclavev1.Reason_REASON_UNSAFE)
	}
	return err == nil
}

// A restore that fails half way, for whatever reason, has changed nothing and says so. The cluster works outside as before, and
// can go back at once.
func TestFailedRestoresChangeNothing(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*office, core.Caller, *fsm.Batch) error{
		"there is no leader": func(_ *office, _ core.Caller, b *fsm.Batch) error {
			if hasPiece(b) {
				return fsm.ErrNotDone
			}
			return nil
		},
		"nobody knows whether a piece was written": func(_ *office, _ core.Caller, b *fsm.Batch) error {
			if hasPiece(b) {
				return fsm.ErrUnknown
			}
			return nil
		},
		"the last entry is not written": func(_ *office, _ core.Caller, b *fsm.Batch) error {
			return refuseKind(fsm.OpRestore, fsm.ErrNotDone)(b)
		},
		"the disk fills up": func(o *office, _ core.Caller, b *fsm.Batch) error {
			if hasKind(b, fsm.OpGrantLease) {
				o.full = fsm.ErrNoRoom
			}
			return nil
		},
		"the token is revoked": func(o *office, c core.Caller, b *fsm.Batch) error {
			if hasPiece(b) && o.lives(c) {
				o.must(c, write, "auth/token/revoke-self", "")
			}
			return nil
		},
		"it takes too long": func(o *office, _ core.Caller, b *fsm.Batch) error {
			if hasPiece(b) {
				o.single().Advance(2 * time.Minute)
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			o, old := newPast(t)
			c, _ := o.token(`{"policies": ["root"]}`)
			o.ledger.refuse = func(b *fsm.Batch) error { return fail(o, c, b) }
			err := o.goBackAs(c, old)
			o.ledger.refuse, o.full = nil, nil
			var told *core.Error
			if !errors.As(err, &told) || told.Outcome != conclavev1.Outcome_OUTCOME_NOT_DONE {
				t.Errorf("it ends with %v, want that it is not done", err)
			}
			o.isAt("after it has failed", "new")
			if !o.worksOutside() {
				t.Error("after it has failed, the cluster works outside no more")
			}
			o.goBack(old)
			o.isAt("after the next one", "old")
		})
	}
}

// While a restore is under way nobody begins another one, and the cluster touches nothing outside. If its node dies, this is over
// after two minutes.
func TestOneRestoreAtATime(t *testing.T) {
	t.Parallel()
	o, old := newPast(t)
	tried := false
	o.ledger.refuse = func(b *fsm.Batch) error {
		if !hasPiece(b) || tried {
			return nil
		}
		tried = true
		wants(t, o.goBackAs(o.root, old), conclavev1.Reason_REASON_CONFLICT)
		if o.worksOutside() {
			t.Error("the cluster makes credentials while it goes back")
		}
		return nil
	}
	o.goBack(old)
	if o.isAt("after the first", "old"); !tried || !o.worksOutside() {
		t.Errorf("a second restore was tried: %v, and afterwards the cluster works outside: %v", tried, o.worksOutside())
	}

	o.ledger.refuse = func(b *fsm.Batch) error { // from the first piece on, nothing is heard of the node
		if hasPiece(b) || hasKind(b, fsm.OpRevokeLease) {
			return fsm.ErrNotDone
		}
		return nil
	}
	if err := o.goBackAs(o.root, old); err == nil {
		t.Fatal("there was a restore without a piece")
	}
	o.ledger.refuse = nil
	o.single().Advance(2*time.Minute - 1)
	wants(t, o.goBackAs(o.root, old), conclavev1.Reason_REASON_CONFLICT)
	if o.worksOutside() {
		t.Error("the cluster makes credentials, and a restore may be under way")
	}
	o.single().Advance(1)
	if !o.worksOutside() {
		t.Error("two minutes after its node has died, a restore keeps the cluster from working outside")
	}
	o.goBack(old)
}

// It takes sudo to have the cluster go back, and every member must know how.
func TestWhoMayRestore(t *testing.T) {
	t.Parallel()
	o, _ := newAgency(t)
	old := o.image()
	wants(t, o.goBackAs(o.root, old), conclavev1.Reason_REASON_UNSAFE)
	o.raise()
	for capabilities, good := range map[string]bool{`"read", "sudo"`: false, `"update"`: false, `"update", "sudo"`: true} {
		c := o.with("snapshots", `path "`+core.SnapshotPath+`" { capabilities = [`+capabilities+`] }`)
		err := o.goBackAs(c, old)
		if good && err != nil {
			t.Errorf("with %s: %v", capabilities, err)
		}
		if !good {
			wants(t, err, conclavev1.Reason_REASON_DENIED)
		}
	}
}

// A copy of another cluster stays one when it goes back.
func TestCopiesStayCopies(t *testing.T) {
	t.Parallel()
	o, old := newPast(t)
	core.MarkCopied(t, o.pipeline)
	o.goBack(old)
	if o.isAt("back", "old"); o.worksOutside() {
		t.Error("a copy works outside because it has gone back")
	}
	o.single().Advance(time.Hour)
	if o.worksOutside() {
		t.Error("an hour later, it does")
	}
}

// A large snapshot may need longer than the lease of its restore lasts.
func TestLongRestoresGoOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o, _ := newPast(t)
		value := make([]byte, 200<<10)
		for i := range 32 {
			if _, err := rand.Read(value); err != nil {
				t.Fatal(err)
			}
			o.must(o.root, write, fmt.Sprintf("secret/data/large/%d", i), `{"data": {"v": "`+hex.EncodeToString(value)+`"}}`)
		}
		large := o.image()
		o.must(o.root, write, "secret/data/a", `{"data": {"v": "newer"}}`)
		var took time.Duration
		o.ledger.refuse = func(b *fsm.Batch) error {
			if hasPiece(b) {
				took += 25 * time.Second
				<-time.After(25 * time.Second)
				o.single().Advance(25 * time.Second)
			}
			return nil
		}
		o.goBack(large)
		if o.isAt("back", "new"); took < 3*time.Minute {
			t.Errorf("it took %v, so nothing was tried", took)
		}
	})
}
