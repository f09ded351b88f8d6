package state

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime"

	"github.com/cockroachdb/pebble/v2"
)

// ErrFailed is wrapped, together with the cause, by every error of a Store that hit an unrecoverable error. The map in memory can
// no longer be trusted; the one on disk is consistent, as after a crash.
var ErrFailed = errors.New("state store has failed")

// errDamaged means that Pebble found corrupt files.
var errDamaged = errors.New("its files are damaged")

// Damaged reports whether err means that the map's files are corrupt, as opposed to inaccessible.
func Damaged(err error) bool { return errors.Is(err, errDamaged) || pebble.IsCorruptionError(err) }

// When Pebble cannot write its log, its manifest or a directory, it calls Logger.Fatalf or panics, and expects the process to
// exit. Returning from Fatalf would acknowledge the failed commit, or write more to a file whose last sync failed. Some of the
// panics unlock a mutex that is not held and cannot be recovered, and a stack trace does not help an operator. Instead:
//
//  1. the store is marked as failed, and makes no further calls into Pebble;
//  2. Options.Fatal is called, and stops the process;
//  3. the goroutine does not continue. Fatalf exits it, and its deferred calls release what it holds. Errors that would cause a
//     panic are caught earlier, in the file system (mapFS), where the goroutine blocks forever because its locks are unknown;
//  4. our calls that wait for such a goroutine are released (guardWait).

// fail marks the store as failed. Only the first cause is kept.
func (s *Store) fail(cause error) error {
	err := fmt.Errorf("%w: %w", ErrFailed, cause)
	if !s.failed.CompareAndSwap(nil, &err) {
		return *s.failed.Load()
	}
	close(s.stop)
	if !s.opening.Load() {
		s.opts.Logger.Error("the state store has failed, and the node stops; check the disk of the data directory, then start the node again", "error", cause)
		s.opts.Fatal(err)
	}
	return err
}

// Failed returns what stopped the store, or nil.
func (s *Store) Failed() error {
	if p := s.failed.Load(); p != nil {
		return *p
	}
	return nil
}

// guard runs a short call into Pebble. It returns the store's failure if the store failed before or during the call.
func (s *Store) guard(call func() error) error {
	if err := s.Failed(); err != nil {
		return err
	}
	if err := call(); err != nil {
		return s.classify(err)
	}
	return s.Failed()
}

// classify fails the store if err means corruption. Pebble reports most corruption to its event listener, but some only to the
// reader.
func (s *Store) classify(err error) error {
	if pebble.IsCorruptionError(err) {
		return s.fail(err)
	}
	return err
}

// guardWait is guard for calls that write or that wait for a Pebble goroutine: open, close, flush and commit. They run on their
// own goroutine, which is abandoned if the store fails.
func (s *Store) guardWait(call func() error) error {
	done := make(chan error, 1)
	go func() { done <- s.guard(call) }()
	select {
	case err := <-done:
		return err
	case <-s.stop:
		return s.Failed()
	}
}

// logger hands Pebble's messages to slog. Pebble's informational messages are
// about files, never about keys or values.
type logger struct {
	log   *slog.Logger
	store *Store
}

func (l logger) Infof(format string, args ...any) { l.log.Debug(fmt.Sprintf(format, args...)) }
func (l logger) Errorf(format string, args ...any) {
	l.log.Error(fmt.Sprintf(format, args...), "next", "if this recurs, check the disk of the data directory")
}

// Fatalf does not return.
func (l logger) Fatalf(format string, args ...any) {
	_ = l.store.fail(fmt.Errorf(format, args...)) // recorded in the store; there is no caller to return it to
	runtime.Goexit()
}

// maxRetries limits Pebble's consecutive failures to flush or compact. Pebble retries immediately and forever, so a bad disk
// would keep a core busy and, once the memtables are full, block the next commit indefinitely.
const maxRetries = 8

// backgroundError is called on the goroutine that flushes or compacts. What it
// could not write is still in memory and in the Raft log.
func (s *Store) backgroundError(err error) {
	s.opts.Logger.Error("state store background error; check the disk of the data directory", "error", err)
	if s.retries.Add(1) >= maxRetries {
		_ = s.fail(fmt.Errorf("writing in the background: %w", err)) // recorded; there is no caller to return it to
		runtime.Goexit()
	}
}

func (s *Store) backgroundSuccess(err error) {
	if err == nil {
		s.retries.Store(0)
	}
}

func events(s *Store) *pebble.EventListener {
	return &pebble.EventListener{
		BackgroundError: s.backgroundError,
		FlushEnd:        func(info pebble.FlushInfo) { s.backgroundSuccess(info.Err) },
		CompactionEnd:   func(info pebble.CompactionInfo) { s.backgroundSuccess(info.Err) },
		DataCorruption: func(info pebble.DataCorruptionInfo) {
			// The read that found it returns an error too, but other rows may also be corrupt.
			_ = s.fail(fmt.Errorf("%s is damaged: %w", info.Path, info.Details))
		},
	}
}
