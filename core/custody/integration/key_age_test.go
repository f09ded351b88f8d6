package integration_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/duties"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A data key that is too old is rotated once, and only if automatic rotation is configured.
func TestDataKeysRotateByAge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := coretest.New(t)
		var ahead atomic.Int64 // of cluster time, which does not advance here
		now := func() time.Time {
			v, err := o.Ledger.View()
			if err != nil {
				t.Error(err)
				return time.Time{}
			}
			defer func() {
				if err := v.Close(); err != nil {
					t.Error(err)
				}
			}()
			return v.Time().Time().Add(time.Duration(ahead.Load()))
		}
		ctx, stop := context.WithCancel(context.Background())
		done := make(chan struct{})
		go func() {
			defer close(done)
			duties.New(o.Pipeline, now, slog.New(slog.NewTextHandler(io.Discard, nil))).RotateKeys(ctx, time.Second)
		}()
		defer func() { stop(); <-done }()
		has := func(key int) bool {
			status := fmt.Sprintf("%s", o.Must(o.Root, read, "sys/key-status", "").Data)
			return strings.Contains(status, fmt.Sprintf(`"term":%d,`, key))
		}
		wantKey := func(when string, key int) {
			t.Helper()
			<-time.After(time.Minute) // of the bubble, like all times here
			if !has(key) {
				t.Errorf("%s: the data key is not %d", when, key)
			}
		}
		ahead.Store(int64(1000 * time.Hour))
		wantKey("nobody has asked", 1)
		ahead.Store(0)
		o.Must(o.Root, write, "sys/rotate/config", `{"enabled": true, "interval": "48h"}`)
		wantKey("young", 1)
		if got := fmt.Sprintf("%s", o.Must(o.Root, read, "sys/rotate/config", "").Data); !strings.Contains(got, `"interval":172800`) {
			t.Errorf("the setting is %s", got)
		}
		ahead.Store(int64(49 * time.Hour))
		for deadline := time.Now().Add(time.Minute); !has(2) && time.Now().Before(deadline); {
			<-time.After(100 * time.Millisecond)
		}
		ahead.Store(0) // the new key is young, and the next check is most of a second away
		wantKey("old", 2)
		o.Must(o.Root, write, "sys/rotate/config", `{"enabled": false}`)
		ahead.Store(int64(1000 * time.Hour))
		wantKey("nobody wants it any more", 2)

		for _, bad := range []string{`{"enabled": true}`, `{"interval": "1h"}`, `{"interval": "48h", "max_operations": 5}`} {
			_, err := o.Send(o.Root, write, "sys/rotate/config", bad)
			coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
		}
	})
}

// A data key is too old at exactly its maximum age. The shortest allowed age is a day.
func TestAgeOfDataKeys(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	_, err := o.Send(o.Root, write, "sys/rotate/config", `{"enabled": true, "interval": "86399s"}`)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
	o.Must(o.Root, write, "sys/rotate/config", `{"enabled": true, "interval": "24h"}`)
	_, since, err := o.Pipeline.DataKey(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for age, want := range map[time.Duration]bool{0: false, 24*time.Hour - 1: false, 24 * time.Hour: true, 1000 * time.Hour: true} {
		err := o.Pipeline.Look(t.Context(), func(t *upkeep.Tx) error {
			if due, err := t.RotationDue(since.Add(age)); err != nil || due != want {
				return fmt.Errorf("at the age of %v it is due: %v, want %v: %v", age, due, want, err)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	}
}
