// Package panics turns a panic in background work into an error, so that a bug fails one item and not the node. The next leader would
// repeat the item, so a panic that stopped one node would stop them all.
//
// The state machine, the Raft log and the store never use it: a replica that cannot apply an entry must stop.
package panics

import (
	"context"
	"fmt"
	"log/slog"
	"path"
	"runtime"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/runtime/invariant"
)

// An Error is a recovered panic. It has the type of the panic's value and the innermost calls, but neither the value nor any argument,
// because those may hold a secret.
type Error struct{ kind, calls string }

func (e *Error) Error() string {
	return fmt.Sprintf("internal error: a panic with a %s at %s", e.kind, e.calls)
}

// Catch calls work and returns its error, or an *Error if it panics. A broken invariant, which only test builds check, still panics.
func Catch(work func() error) (err error) {
	defer func() {
		switch value := recover().(type) {
		case nil:
		case invariant.Violation:
			panic(value)
		default:
			err = &Error{fmt.Sprintf("%T", value), innermostCalls()}
		}
	}()
	return work()
}

// Value is Catch for work that has a result. After a panic the result is zero.
func Value[T any](work func() (T, error)) (result T, err error) {
	err = Catch(func() (err error) {
		result, err = work()
		return err
	})
	return result, err
}

// Wrap returns a function that calls Catch with work, for an errgroup.Group.
func Wrap(work func() error) func() error { return func() error { return Catch(work) } }

// Log calls work, and logs a panic. It reports whether there was one.
func Log(logger *slog.Logger, work func()) (panicked bool) {
	err := Catch(func() error {
		work()
		return nil
	})
	if err != nil {
		logger.Error("a background job panicked, and the node keeps running; report this as a bug, with the file from 'conclave operator debug'",
			"error", err)
	}
	return err != nil
}

// restartDelay keeps a job that panics at once from filling the log.
const restartDelay = 10 * time.Second

// Restart calls job. After a panic it logs that and calls job again, unless ctx is done.
func Restart(ctx context.Context, logger *slog.Logger, job func(context.Context)) {
	for ctx.Err() == nil && Log(logger, func() { job(ctx) }) {
		backoff.Sleep(ctx, restartDelay)
	}
}

const maxCalls = 5

// innermostCalls runs in Catch's deferred function, where the stack still has the calls that panicked.
func innermostCalls() string {
	var counters [32]uintptr
	frames := runtime.CallersFrames(counters[:runtime.Callers(3, counters[:])])
	var calls []string
	for more := true; more && len(calls) < maxCalls; {
		var f runtime.Frame
		if f, more = frames.Next(); !strings.HasPrefix(f.Function, "runtime.") {
			calls = append(calls, fmt.Sprintf("%s/%s:%d", path.Base(path.Dir(f.File)), path.Base(f.File), f.Line))
		}
	}
	return strings.Join(calls, ", ")
}
