package target

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/internal/runtime/panics"
)

const (
	// grace is how long an operation may take to clean up after its context has ended.
	grace = 2 * time.Second
	// maxAbandoned limits the abandoned operations on one directory, because each blocks a thread.
	maxAbandoned = 64
	// mountStallTimeout is how long an operation may wait for the file system without transferring data. It allows for
	// the sync of a large file on a slow share.
	mountStallTimeout = 5 * time.Minute
)

// A detached target runs each operation of a directory in a goroutine, and abandons it when it stalls or its context ends. A system call
// on a dead mount may never return, and cannot be interrupted. The goroutines exchange data with the caller through pipes,
// so an abandoned one uses nothing of the caller's.
type detached struct {
	Target
	path  string
	check func() error // precedes each operation
}

// abandoned counts the operations that are still blocked, by directory. It belongs to the process, as their threads do.
var abandoned = counts{byPath: map[string]int{}}

type counts struct {
	mu     sync.Mutex
	byPath map[string]int
}

// add returns the new count.
func (c *counts) add(path string, n int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	n += c.byPath[path]
	c.byPath[path] = n
	if n == 0 {
		delete(c.byPath, path)
	}
	return n
}

func (d *detached) unresponsive(cause error) error {
	return &Error{"using the directory " + d.path + " took too long", "check its disk or mount", cause}
}

// errStalled ends an operation that has made no progress.
var errStalled = errors.New("the file system does not respond")

// A stallWatch ends an operation that stays in the file system for mountStallTimeout.
type stallWatch struct{ timer *time.Timer }

// exchange reads or writes the caller's pipe. That is progress, and the time that the caller takes does not count.
func (s stallWatch) exchange(transfer func([]byte) (int, error), p []byte) (int, error) {
	s.timer.Stop()
	defer s.timer.Reset(mountStallTimeout)
	return transfer(p)
}

type watchedReader struct {
	pipe  *io.PipeReader
	watch stallWatch
}

// Read implements io.Reader.
func (r watchedReader) Read(p []byte) (int, error) { return r.watch.exchange(r.pipe.Read, p) }

type watchedWriter struct {
	pipe  *io.PipeWriter
	watch stallWatch
}

// Write implements io.Writer.
func (w watchedWriter) Write(p []byte) (int, error) { return w.watch.exchange(w.pipe.Write, p) }

// run returns the result of an operation, unless it abandons it.
func (d *detached) run(ctx context.Context, operation func(context.Context, stallWatch) error) error {
	if abandoned.add(d.path, 0) >= maxAbandoned {
		return &Error{Problem: "the directory " + d.path + " does not respond",
			Next: "repair its mount; if backups still fail then, restart the node"}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch := stallWatch{time.AfterFunc(mountStallTimeout, func() { cancel(errStalled) })}
	defer watch.timer.Stop()
	done := make(chan error, 1)
	checked := func() error {
		if err := d.check(); err != nil {
			return err
		}
		return operation(ctx, watch)
	}
	go func() { done <- withoutSignals(panics.Wrap(checked)) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-time.After(grace):
	}
	abandoned.add(d.path, 1)
	go func() {
		<-done
		abandoned.add(d.path, -1)
	}()
	return d.unresponsive(context.Cause(ctx))
}

// Write implements Target. It calls fill only once the file is open.
func (d *detached) Write(ctx context.Context, name string, fill func(io.Writer) error) error {
	r, w := io.Pipe()
	defer w.CloseWithError(errors.New("the write was abandoned")) // unless fill has returned
	opened, done := make(chan struct{}), make(chan error, 1)
	go func() {
		err := d.run(ctx, func(ctx context.Context, watch stallWatch) error {
			return d.Target.Write(ctx, name, func(file io.Writer) error {
				close(opened)
				_, err := io.Copy(file, watchedReader{r, watch})
				return err
			})
		})
		r.CloseWithError(err)
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-opened:
	}
	w.CloseWithError(fill(w))
	return <-done
}

// Read implements Target.
func (d *detached) Read(ctx context.Context, name string) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancel(ctx)
	r, w := io.Pipe()
	opened, done := make(chan struct{}), make(chan error, 1)
	go func() {
		err := d.run(ctx, func(ctx context.Context, watch stallWatch) error {
			file, err := d.Target.Read(ctx, name)
			if err != nil {
				return err
			}
			defer file.Close() // nothing was written
			close(opened)
			_, err = io.Copy(watchedWriter{w, watch}, file)
			return err
		})
		w.CloseWithError(err)
		done <- err
	}()
	select {
	case err := <-done:
		if err != nil {
			cancel()
			return nil, err
		}
	case <-opened:
	}
	return &detachedFile{r, cancel}, nil
}

// A detachedFile is the caller's end of a file that a goroutine reads.
type detachedFile struct {
	*io.PipeReader
	cancel func()
}

// Close implements io.Closer. It does not wait for the file system.
func (f *detachedFile) Close() error {
	f.cancel()
	return f.PipeReader.Close()
}

// Remove implements Target.
func (d *detached) Remove(ctx context.Context, name string) error {
	return d.run(ctx, func(ctx context.Context, _ stallWatch) error { return d.Target.Remove(ctx, name) })
}

// Sizes implements Target.
func (d *detached) Sizes(ctx context.Context) (map[string]int64, error) {
	var sizes map[string]int64
	err := d.run(ctx, func(ctx context.Context, _ stallWatch) (err error) {
		sizes, err = d.Target.Sizes(ctx)
		return err
	})
	if err != nil {
		return nil, err
	}
	return sizes, nil
}
