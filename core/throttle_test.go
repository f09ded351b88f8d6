package core

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

func TestClassesOfWrites(t *testing.T) {
	t.Parallel()
	large := &conclavev1.PutSecretRequest{Path: string(make([]byte, largeWriteBytes))}
	for _, c := range []struct {
		route engine.Route
		q     Request
		want  string
	}{
		{engine.Route{Writes: true}, Request{Raw: []byte("{}")}, ""},
		{engine.Route{Open: true}, Request{}, ""},
		{engine.Route{Writes: true, Open: true}, Request{}, "unauthenticated"},
		{engine.Route{Writes: true, Parallel: true}, Request{}, "issuing"},
		{engine.Route{Writes: true}, Request{typed: typed{message: large}}, "large"},
		{engine.Route{Writes: true}, Request{Raw: make([]byte, 1<<20)}, "very large"},
	} {
		if got := classOf(&c.route, manifest.Issues, &c.q); got.name != c.want {
			t.Errorf("got %q, want %q", got.name, c.want)
		}
	}
}

// While a class is full, its writes wait and are then rejected with a retry hint, and other writes pass. A write that waits for an
// external system holds no slot.
func TestThrottledWritesDelayNoOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := newHouse(t)
		one := writeClass{"one", 1}
		send := func(class writeClass, handle func(*tx) (reply, error)) error {
			r := h.request(handle)
			r.class, r.lockKey = class, ""
			_, err := h.pipeline.submit(t.Context(), r)
			return err
		}
		quick := func(*tx) (reply, error) { return emptyReply(), nil }
		proceed, done := make(chan struct{}), make(chan error)
		for _, c := range []struct {
			slow      func(*tx) (reply, error)
			holdsSlot bool
		}{
			{func(*tx) (reply, error) { <-proceed; return emptyReply(), nil }, true},
			{func(t *tx) (reply, error) {
				t.First = append(t.First, func(context.Context) error { <-proceed; return nil })
				return emptyReply(), nil
			}, false},
		} {
			go func() { done <- send(one, c.slow) }()
			synctest.Wait()
			began := time.Now()
			if err := send(writeClass{}, quick); err != nil || time.Since(began) > 0 {
				t.Errorf("a write of no class took %v: %v", time.Since(began), err)
			}
			err := send(one, quick)
			e, rejected := errors.AsType[*Error](err)
			if rejected != c.holdsSlot || rejected && (e.Reason != conclavev1.Reason_REASON_OVERLOADED || e.RetryAfter != queueTimeout/2) {
				t.Errorf("the other write holds a slot: %v; got %#v", c.holdsSlot, err)
			}
			proceed <- struct{}{}
			if err := errors.Join(<-done, send(one, quick)); err != nil {
				t.Error(err)
			}
		}
		if left := h.pipeline.throttles.bySystem; len(left) > 0 {
			t.Errorf("slots are still held: %v", left)
		}
	})
}

func TestRequestOfADisconnectedCallerIsNotEvaluated(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	r := h.request(func(*tx) (reply, error) {
		t.Error("the handler has run")
		return emptyReply(), nil
	})
	r.class, r.lockKey = writeClass{name: "issuing"}, ""
	if _, err := h.pipeline.submit(ctx, r); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	if left := h.pipeline.throttles.bySystem; len(left) > 0 {
		t.Errorf("slots are still held: %v", left)
	}
}
