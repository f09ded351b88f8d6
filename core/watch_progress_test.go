package core_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

func TestWatchAcrossARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := coretest.New(t)
		o.RaiseLevel()
		o.Must(o.Root, engine.VerbWrite, "secret/data/app", `{"data": {"v": "1"}}`)
		image := o.Snapshot()
		o.Must(o.Root, engine.VerbWrite, "secret/data/app", `{"data": {"v": "2"}}`)
		open := o.Watch(o.Root, "secret/data/app", 0)
		known := open.Next().Index
		o.Restore(image)
		resumed := o.Watch(o.Root, "secret/data/app", known)
		<-time.After(time.Second)
		if len(open.Changes) != 1 || len(resumed.Changes) != 1 {
			t.Errorf("an open watch reports %d changes, and a resumed one %d", len(open.Changes), len(resumed.Changes))
		}
		stopWatches(open, resumed)
	})
}

func stopWatches(all ...*coretest.Watcher) {
	for _, w := range all {
		w.Stop()
	}
	<-time.After(time.Minute) // until the poller has stopped
}

// Progress is regular, also for a listing, which is read again each time.
func TestWatchProgress(t *testing.T) {
	for path, verb := range map[string]engine.Verb{"secret/data/app": engine.VerbRead, "sys/policies/acl/": engine.VerbList} {
		synctest.Test(t, func(t *testing.T) {
			o := coretest.New(t)
			var notifications atomic.Int64
			w := o.Listen(func(ctx context.Context, l core.Listener) error {
				l.Progress = func(uint64) error { notifications.Add(1); return nil }
				return o.Pipeline.Watch(ctx, o.Root, core.Request{Verb: verb, Path: path}, 0, l)
			})
			w.Next()
			<-time.After(time.Minute)
			if notifications.Load() < 20 || len(w.Changes) > 0 {
				t.Errorf("%s: %d notifications and %d changes in a minute", path, notifications.Load(), len(w.Changes))
			}
			stopWatches(w)
		})
	}
}

// The client may have read the value in between, which the watch has not seen.
func TestWatchReportsAnUndoneChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := coretest.New(t)
		o.Must(o.Root, engine.VerbWrite, "sys/mounts/old", `{"type": "kv"}`)
		o.Must(o.Root, engine.VerbWrite, "old/app", `{"v": "a"}`)
		w := o.Listen(func(ctx context.Context, l core.Listener) error {
			flip := sync.OnceFunc(func() {
				o.Must(o.Root, engine.VerbWrite, "old/app", `{"v": "b"}`)
				o.Must(o.Root, engine.VerbWrite, "old/app", `{"v": "a"}`)
			})
			l.Progress = func(uint64) error { flip(); return nil }
			return o.Pipeline.Watch(ctx, o.Root, core.Request{Verb: engine.VerbRead, Path: "old/app"}, 0, l)
		})
		<-time.After(time.Minute)
		if len(w.Changes) != 2 {
			t.Errorf("%d events, want 2", len(w.Changes))
		}
		stopWatches(w)
	})
}

func TestWatchOfALease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := coretest.New(t)
		granted, err := core.Send[*conclavev1.GrantLeaseResponse](t.Context(), o.Pipeline, o.Root, &conclavev1.GrantLeaseRequest{Prefix: "jobs", Ttl: durationpb.New(time.Hour)})
		if err != nil {
			t.Fatal(err)
		}
		watch := func(options string) (core.Caller, *coretest.Watcher) {
			c := coretest.CallerOf(o.Must(o.Root, engine.VerbWrite, "auth/token/create", options).Auth)
			return c, o.Listen(func(ctx context.Context, l core.Listener) error {
				return o.Pipeline.WatchMessage(ctx, c, &conclavev1.LookupLeaseRequest{Id: granted.Lease.Id}, 0, l)
			})
		}
		_, w := watch(`{"policies": "none", "no_default_policy": true}`)
		coretest.WantReason(t, w.Wait(), conclavev1.Reason_REASON_DENIED)
		limited, w := watch(`{"policies": "default", "num_uses": 1}`)
		coretest.WantReason(t, w.Wait(), conclavev1.Reason_REASON_INVALID)
		o.Must(limited, engine.VerbRead, "auth/token/lookup-self", "") // it still has its use

		_, w = watch(`{"policies": "default"}`)
		first := w.Next()
		for _, action := range []string{"renew", "revoke"} {
			o.Must(o.Root, engine.VerbWrite, "sys/leases/"+action+"/"+granted.Lease.Id, "")
			<-time.After(4 * time.Second)
		}
		if first.Gone || len(w.Changes) != 1 || !w.Next().Gone {
			t.Error("the watch does not report just the revocation")
		}
		stopWatches(w)
	})
}
