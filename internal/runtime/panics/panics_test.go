package panics_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/internal/runtime/invariant"
	"github.com/conclave-secrets/conclave/internal/runtime/panics"
)

// The error says where the panic happened, and does not quote its value.
func TestCatch(t *testing.T) {
	var missing *int
	for want, work := range map[string]func() (int, error){
		"a panic with a string at panics/panics_test.go:":              func() (int, error) { panic("s3cret") },
		"a panic with a runtime.errorString at panics/panics_test.go:": func() (int, error) { return *missing, nil },
	} {
		_, err := panics.Value(work)
		if !errors.As(err, new(*panics.Error)) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if n, err := panics.Value(func() (int, error) { return 7, io.EOF }); n != 7 || err != io.EOF {
		t.Errorf("without a panic: got %d, %v", n, err)
	}
}

// Otherwise a simulation would pass with a broken invariant in a background job.
func TestBrokenInvariantIsNotCaught(t *testing.T) {
	defer func() {
		if got := recover(); got != invariant.Violation("broken") {
			t.Errorf("recovered %v", got)
		}
	}()
	t.Error("Catch returned", panics.Catch(func() error { panic(invariant.Violation("broken")) }))
}

// A job starts again after each panic, and not after it has returned.
func TestRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		runs, began := 0, time.Now()
		panics.Restart(t.Context(), slog.New(slog.NewTextHandler(&log, nil)), func(context.Context) {
			if runs++; runs < 3 {
				panic("a bug")
			}
		})
		if logged := strings.Count(log.String(), "report this as a bug"); runs != 3 || logged != 2 || time.Since(began) != 20*time.Second {
			t.Errorf("%d runs in %v, and %d are logged; want 3 in 20s, and 2", runs, time.Since(began), logged)
		}
	})
}
