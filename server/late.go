package server

import (
	"context"
	"sync/atomic"
)

// A late refers to a component that opens after the components that call it. The Raft node, for example, needs the transport, which asks
// the node whom to admit.
type late[T any] struct {
	value  atomic.Pointer[T]
	opened chan struct{}
}

func newLate[T any]() *late[T] { return &late[T]{opened: make(chan struct{})} }

// set must be called only once.
func (l *late[T]) set(component *T) {
	l.value.Store(component)
	close(l.opened)
}

// get returns nil until the component is open.
func (l *late[T]) get() *T { return l.value.Load() }

// await returns the component once it is open, or nil if ctx ends first.
func (l *late[T]) await(ctx context.Context) *T {
	select {
	case <-l.opened:
		return l.get()
	case <-ctx.Done():
		return nil
	}
}
