//go:build unix

package child

import (
	"bytes"
	"errors"
	"io"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// A taker takes so many writes.
type taker int

func (n *taker) Write(p []byte) (int, error) {
	if *n--; *n < 0 {
		return 0, io.ErrClosedPipe
	}
	return len(p), nil
}

func (*taker) Close() error { return nil }

// A command whose output is no longer read gets a broken pipe, as it would without a filter.
func TestNobodyReadsTheOutput(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	takes := taker(1)
	copied := make(chan error, 1)
	go func() { copied <- copyTo(&takes, r, nil) }()
	for err == nil {
		_, err = w.WriteString("line\n")
	}
	if !errors.Is(err, syscall.EPIPE) || <-copied != io.ErrClosedPipe {
		t.Errorf("got %v", err)
	}
}

type slowReader struct {
	bytes.Buffer
	closed bool
}

func (s *slowReader) Write(p []byte) (int, error) {
	<-time.After(time.Minute)
	return s.Buffer.Write(p)
}

func (s *slowReader) Close() error { s.closed = true; return nil }

// The time that a reader takes does not count against the wait for a background process that keeps the output open.
func TestSlowReaderGetsAllOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		go func() { _, _ = w.Write(make([]byte, 1<<20)) }()
		exited, to := make(chan struct{}), &slowReader{}
		close(exited)
		if err := copyTo(to, r, exited); err != ErrStillOpen || to.Len() != 1<<20 || !to.closed {
			t.Errorf("%d bytes, flushed: %v, %v", to.Len(), to.closed, err)
		}
	})
}

func TestLostOutputIsAnError(t *testing.T) {
	c := &Command{}
	finish, err := c.Outputs(new(taker))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := syscall.Write(int(c.files[1]), []byte("line")); err != nil || !errors.Is(finish(), io.ErrClosedPipe) {
		t.Errorf("the loss was not reported: %v", err)
	}
}
