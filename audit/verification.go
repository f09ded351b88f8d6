package audit

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// A Verification is the last result of verifying a log that is being written.
type Verification struct {
	Report  Report
	Began   time.Time // zero: no verification has ended yet
	Failure string    // why the log could not be read to its end
	Running bool      // a newer one is in progress
}

type verifying struct {
	mu    sync.Mutex // guards what follows
	last  Verification
	stale time.Time // on the monotonic clock
	done  chan struct{}
}

// reuseFactor is how many times its own duration a result is reused, so verifying takes at most 1 % of a core.
const reuseFactor = 100

// Verification verifies the log in the background, unless the last result is recent and fresh is false. It waits for the result
// until ctx ends.
func (l *Log) Verification(ctx context.Context, anchors []Head, fresh bool) Verification {
	v := &l.verifying
	v.mu.Lock()
	if v.done == nil && (fresh || !time.Now().Before(v.stale)) {
		v.done = make(chan struct{})
		l.background(func(ctx context.Context) {
			began := time.Now()
			result := l.verify(ctx, anchors)
			v.mu.Lock()
			defer v.mu.Unlock()
			close(v.done)
			v.last, v.stale, v.done = result, time.Now().Add(reuseFactor*time.Since(began)), nil
		})
	}
	done := v.done
	v.mu.Unlock()
	if done != nil {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	result := v.last
	result.Running = v.done != nil
	return result
}

// KnownFaults returns how many faults the last verification has found.
func (l *Log) KnownFaults() int {
	l.verifying.mu.Lock()
	defer l.verifying.mu.Unlock()
	return l.verifying.last.Report.FaultCount
}

// verify repeats a failed verification if the files have changed meanwhile: retention may have removed one, or logrotate renamed it.
func (l *Log) verify(ctx context.Context, anchors []Head) (v Verification) {
	for range 3 {
		v = Verification{Began: l.now().UTC()}
		s, err := l.snapshot()
		if err != nil {
			v.Failure = err.Error()
			return v
		}
		v.Report, err = Verify(ctx, VerifyOptions{FS: s, Files: s.files, Anchors: anchors, Live: true})
		s.close()
		if fault := (*Fault)(nil); err != nil && !errors.As(err, &fault) {
			v.Failure = err.Error()
		}
		if now, unlisted := Files(l.fs, l.path); err == nil || ctx.Err() != nil || unlisted != nil || slices.Equal(now, s.files) {
			break
		}
	}
	return v
}
