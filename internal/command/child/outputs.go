package child

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// Outputs connects the child to this process's standard output and error, or to a filter for each. A single filter gets
// both through one pipe, which keeps their order. The returned function waits until the output is delivered, however slowly it is
// read, and fails if some was lost.
func (c *Command) Outputs(filters ...io.WriteCloser) (finish func() error, err error) {
	c.files = [3]uintptr{os.Stdin.Fd(), os.Stdout.Fd(), os.Stderr.Fd()}
	var ends []*os.File
	copied, exited := make(chan error, len(filters)), make(chan struct{})
	for i, to := range filters {
		r, w, err := os.Pipe()
		if err != nil {
			return nil, fmt.Errorf("creating a pipe for the output: %w", err)
		}
		c.files[i+1] = w.Fd()
		ends = append(ends, w)
		go func() { copied <- copyTo(to, r, exited) }()
	}
	if len(filters) == 1 {
		c.files[2] = c.files[1]
	}
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a reader that has left must not end this process before the command
	return func() (lost error) {
		for _, w := range ends {
			_ = w.Close() // this process never writes to it
		}
		close(exited)
		if ends != nil {
			signal.Reset(os.Interrupt, syscall.SIGTERM) // the reader may never continue
		}
		for range ends {
			if err := <-copied; err != nil && !errors.Is(err, syscall.EPIPE) && (lost == nil || err != ErrStillOpen) {
				lost = fmt.Errorf("writing the command's output: %w", err)
			}
		}
		return lost
	}, nil
}

// A background process of the command may keep its output open indefinitely. These limit how long that is waited for after the command
// has exited, and how much is copied. The second is more than a pipe holds, so the command's own output is complete.
const (
	maxLateWait  = time.Second
	maxLateBytes = 16 << 20
)

// ErrStillOpen reports that one of them was reached.
var ErrStillOpen = errors.New("a background process still has it open, and what that prints from now on is lost, and may end it with SIGPIPE")

// copyTo copies until EOF, a write error, or one of those limits. After a write error the command gets SIGPIPE, as it would without
// the filter.
func copyTo(to io.WriteCloser, from io.ReadCloser, exited <-chan struct{}) error {
	defer from.Close()
	buffer, read := make([]byte, 64<<10), make(chan int, 1)
	for wait, late := maxLateWait, 0; late < maxLateBytes; {
		go func() {
			n, _ := from.Read(buffer) // a pipe fails only at its end
			read <- n
		}()
		var n int
		select {
		case n = <-read:
		case <-exited:
			began := time.Now()
			select {
			case n = <-read:
			case <-time.After(wait):
				return cmp.Or(to.Close(), ErrStillOpen)
			}
			wait, late = wait-time.Since(began), late+n
		}
		if n == 0 {
			return to.Close()
		}
		if _, err := to.Write(buffer[:n]); err != nil {
			return err
		}
	}
	return cmp.Or(to.Close(), ErrStillOpen)
}
