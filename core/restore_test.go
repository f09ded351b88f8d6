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
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// hasPiece reports whether a batch uploads chunks of a snapshot for a restore.
func hasPiece(b *fsm.Batch) bool {
	return slices.ContainsFunc(b.Operations, func(op fsm.Operation) bool {
		return op.Kind == fsm.OpPutRecord && op.Key[0] == byte(txn.SpaceRestore)
	})
}

// newPast returns a Harness whose secret is "new", and a snapshot in which it is "old".
func newPast(t *testing.T) (o *coretest.Harness, old []byte) {
	t.Helper()
	o, _ = coretest.NewAccounts(t)
	o.RaiseLevel()
	o.Must(o.Root, write, "secret/data/a", `{"data": {"v": "old"}}`)
	old = o.Snapshot()
	o.Must(o.Root, write, "secret/data/a", `{"data": {"v": "new"}}`)
	return o, old
}

// WantValue checks the secret of NewWithSnapshot.
func WantValue(o *coretest.Harness, when, value string) {
	o.T.Helper()
	if got := fmt.Sprint(coretest.Data(o.T, o.Must(o.Root, read, "secret/data/a", ""))["data"]); got != "map[v:"+value+"]" {
		o.T.Errorf("%s: the secret is %s, want %s", when, got, value)
	}
}

// IssuesCredentials reports whether the cluster creates credentials, which it must not during a restore.
func IssuesCredentials(o *coretest.Harness) bool {
	o.T.Helper()
	_, err := o.Send(o.Root, write, "acct/creds/pg", `{"name": "a"}`)
	if err != nil {
		coretest.WantReason(o.T, err, conclavev1.Reason_REASON_UNSAFE)
	}
	return err == nil
}

// A restore that fails halfway, for any reason, changes nothing and says so. External actions work as before, and another restore
// can start immediately.
func TestFailedRestoresChangeNothing(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*coretest.Harness, core.Caller, *fsm.Batch) error{
		"there is no leader": func(_ *coretest.Harness, _ core.Caller, b *fsm.Batch) error {
			if hasPiece(b) {
				return fsm.ErrNotDone
			}
			return nil
		},
		"nobody knows whether a piece was written": func(_ *coretest.Harness, _ core.Caller, b *fsm.Batch) error {
			if hasPiece(b) {
				return fsm.ErrUnknown
			}
			return nil
		},
		"the last entry is not written": func(_ *coretest.Harness, _ core.Caller, b *fsm.Batch) error {
			return coretest.RejectKind(fsm.OpRestore, fsm.ErrNotDone)(b)
		},
		"the disk fills up": func(o *coretest.Harness, _ core.Caller, b *fsm.Batch) error {
			if coretest.HasKind(b, fsm.OpGrantLease) {
				o.DiskErr = fsm.ErrNoRoom
			}
			return nil
		},
		"the token is revoked": func(o *coretest.Harness, c core.Caller, b *fsm.Batch) error {
			if hasPiece(b) && o.TokenValid(c) {
				o.Must(c, write, "auth/token/revoke-self", "")
			}
			return nil
		},
		"it takes too long": func(o *coretest.Harness, _ core.Caller, b *fsm.Batch) error {
			if hasPiece(b) {
				o.State().Advance(2 * time.Minute)
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			o, old := newPast(t)
			c, _ := o.CreateToken(`{"policies": ["root"]}`)
			o.Ledger.Reject = func(b *fsm.Batch) error { return fail(o, c, b) }
			err := o.RestoreAs(c, old)
			o.Ledger.Reject, o.DiskErr = nil, nil
			var told *core.Error
			if !errors.As(err, &told) || told.Outcome != conclavev1.Outcome_OUTCOME_NOT_DONE {
				t.Errorf("it ends with %v, want that it is not done", err)
			}
			WantValue(o, "after it has failed", "new")
			if !IssuesCredentials(o) {
				t.Error("after it has failed, the cluster works outside no more")
			}
			o.Restore(old)
			WantValue(o, "after the next one", "old")
		})
	}
}

// During a restore no other can start, and the cluster makes no external changes. If its node dies, this ends after two minutes.
func TestOneRestoreAtATime(t *testing.T) {
	t.Parallel()
	o, old := newPast(t)
	tried := false
	o.Ledger.Reject = func(b *fsm.Batch) error {
		if !hasPiece(b) || tried {
			return nil
		}
		tried = true
		coretest.WantReason(t, o.RestoreAs(o.Root, old), conclavev1.Reason_REASON_CONFLICT)
		if IssuesCredentials(o) {
			t.Error("the cluster makes credentials while it goes back")
		}
		return nil
	}
	o.Restore(old)
	WantValue(o, "after the first", "old")
	if !tried || !IssuesCredentials(o) {
		t.Errorf("a second restore was tried: %v, and afterwards the cluster works outside: %v", tried, IssuesCredentials(o))
	}

	o.Ledger.Reject = func(b *fsm.Batch) error { // the node goes silent at the first chunk
		if hasPiece(b) || coretest.HasKind(b, fsm.OpRevokeLease) {
			return fsm.ErrNotDone
		}
		return nil
	}
	if err := o.RestoreAs(o.Root, old); err == nil {
		t.Fatal("there was a restore without a piece")
	}
	o.Ledger.Reject = nil
	o.State().Advance(2*time.Minute - 1)
	coretest.WantReason(t, o.RestoreAs(o.Root, old), conclavev1.Reason_REASON_CONFLICT)
	if IssuesCredentials(o) {
		t.Error("the cluster makes credentials, and a restore may be under way")
	}
	o.State().Advance(1)
	if !IssuesCredentials(o) {
		t.Error("two minutes after its node has died, a restore keeps the cluster from working outside")
	}
	o.Restore(old)
}

// A restore needs sudo, and support by every member.
func TestWhoMayRestore(t *testing.T) {
	t.Parallel()
	o, _ := coretest.NewAccounts(t)
	old := o.Snapshot()
	coretest.WantReason(t, o.RestoreAs(o.Root, old), conclavev1.Reason_REASON_UNSAFE)
	o.RaiseLevel()
	for capabilities, good := range map[string]bool{`"read", "sudo"`: false, `"update"`: false, `"update", "sudo"`: true} {
		c := o.CallerWith("snapshots", `path "`+core.SnapshotPath+`" { capabilities = [`+capabilities+`] }`)
		err := o.RestoreAs(c, old)
		if good && err != nil {
			t.Errorf("with %s: %v", capabilities, err)
		}
		if !good {
			coretest.WantReason(t, err, conclavev1.Reason_REASON_DENIED)
		}
	}
}

// A copy of another cluster is still a copy after a restore.
func TestCopiesStayCopies(t *testing.T) {
	t.Parallel()
	o, old := newPast(t)
	core.MarkCopied(t, o.Pipeline)
	o.Restore(old)
	WantValue(o, "back", "old")
	if IssuesCredentials(o) {
		t.Error("a copy works outside because it has gone back")
	}
	o.State().Advance(time.Hour)
	if IssuesCredentials(o) {
		t.Error("an hour later, it does")
	}
}

// A large snapshot may take longer than the TTL of its restore's lease.
func TestLongRestoresGoOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o, _ := newPast(t)
		value := make([]byte, 200<<10)
		for i := range 32 {
			if _, err := rand.Read(value); err != nil {
				t.Fatal(err)
			}
			o.Must(o.Root, write, fmt.Sprintf("secret/data/large/%d", i), `{"data": {"v": "`+hex.EncodeToString(value)+`"}}`)
		}
		large := o.Snapshot()
		o.Must(o.Root, write, "secret/data/a", `{"data": {"v": "newer"}}`)
		var took time.Duration
		o.Ledger.Reject = func(b *fsm.Batch) error {
			if hasPiece(b) {
				took += 25 * time.Second
				<-time.After(25 * time.Second)
				o.State().Advance(25 * time.Second)
			}
			return nil
		}
		o.Restore(large)
		WantValue(o, "back", "new")
		if took < 3*time.Minute {
			t.Errorf("it took %v, so nothing was tried", took)
		}
	})
}
