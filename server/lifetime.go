package server

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"

	"github.com/conclave-secrets/conclave/internal/runtime/panics"
)

// A shutdownStack collects what a member must close or stop, and does that in the reverse order at shutdown.
type shutdownStack struct {
	logger *slog.Logger
	opened []func() error // the close functions, in the order of opening
}

// closeLater registers the close function of a component that was just opened.
func (l *shutdownStack) closeLater(f func() error) { l.opened = append(l.opened, f) }

// runUntilClosed runs work in a goroutine until the member is closed or stop is called. Both wait for it to return. After a
// panic, work starts again.
func (l *shutdownStack) runUntilClosed(work func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { panics.Restart(ctx, l.logger, work) })
	stop = func() {
		cancel()
		running.Wait()
	}
	l.closeLater(func() error {
		stop()
		return nil
	})
	return stop
}

// close closes the components in reverse order.
func (l *shutdownStack) close() error {
	var errs []error
	for _, v := range slices.Backward(l.opened) {
		errs = append(errs, v())
	}
	l.opened = nil
	return errors.Join(errs...)
}
