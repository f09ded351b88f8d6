// Package testwait is how tests wait for something that must happen, in real time or in the virtual time of
// testing/synctest. Its one timeout only bounds a hang, so no result depends on the machine's speed.
//
// Start at For.
package testwait

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// Timeout is long enough for a busy machine. Only a failing test waits that long.
const Timeout = 5 * time.Minute

// The pause between two checks is a tenth of the time waited so far, within these limits.
const (
	minPause = time.Millisecond
	maxPause = 100 * time.Millisecond
)

// Context returns the context for an operation that must end. Unlike t.Context, it also works in a cleanup function.
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	t.Cleanup(cancel)
	return ctx
}

// For repeats check on the caller's goroutine until it returns nil. After Timeout, the test fails with the last error.
func For(t testing.TB, what string, check func(context.Context) error) {
	t.Helper()
	if err := Poll(Context(t), check); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

// Until waits until holds returns true.
func Until(t testing.TB, what string, holds func() bool) {
	t.Helper()
	Equal(t, what, true, holds)
}

// Equal waits until get returns want.
func Equal[T comparable](t testing.TB, what string, want T, get func() T) {
	t.Helper()
	For(t, what, func(context.Context) error {
		if got := get(); got != want {
			return fmt.Errorf("got %v, want %v", got, want)
		}
		return nil
	})
}

// Contains waits until the text from get contains want, and returns that text.
func Contains(t testing.TB, what, want string, get func() string) (text string) {
	t.Helper()
	For(t, what, func(context.Context) error {
		text = get()
		if !strings.Contains(text, want) {
			return fmt.Errorf("got %s, want it to contain %s", text, want)
		}
		return nil
	})
	return text
}

// Receive waits until a channel has a value or is closed.
func Receive[T any](t testing.TB, what string, from <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-from:
	case <-time.After(Timeout):
		t.Fatalf("%s: nothing was received in %v", what, Timeout)
	}
	return value
}

// Poll repeats check until it returns nil or a Permanent error, or ctx ends. It is for code that cannot fail a test.
func Poll(ctx context.Context, check func(context.Context) error) error {
	began := time.Now()
	var last error
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		if final, ok := errors.AsType[permanentError](err); ok {
			return final.error
		}
		// A check that the deadline interrupted says less about the cause than the one before it.
		if last == nil || ctx.Err() == nil {
			last = err
		}
		pause := min(max(time.Since(began)/10, minPause), maxPause)
		if backoff.Sleep(ctx, pause) != nil {
			return fmt.Errorf("%w; the last error was: %w", context.Cause(ctx), last)
		}
	}
}

// Permanent marks the result of a check as final, so that the wait ends with it immediately.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return permanentError{err}
}

type permanentError struct{ error }
