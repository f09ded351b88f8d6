package server

import (
	"context"
	"sync/atomic"
)

// A lateRef refers to a component that is opened after the components that call it. It breaks cycles: the Raft node needs an open
// transport, but the transport asks the Raft node which peers to admit.
type lateRef[T any] struct {
	value  atomic.Pointer[T]
	opened chan struct{}
}

func newLateRef[T any]() *lateRef[T] { return &lateRef[T]{opened: make(chan struct{})} }

// set must be called only once.
func (l *lateRef[T]) set(component *T) {
	l.value.Store(component)
	close(l.opened)
}

// get returns nil until the component is open.
func (l *lateRef[T]) get() *T { return l.value.Load() }

// await returns the component once it is open, or nil if ctx ends first.
func (l *lateRef[T]) await(ctx context.Context) *T {
	select {
	case <-l.opened:
		return l.get()
	case <-ctx.Done():
		return nil
	}
}
