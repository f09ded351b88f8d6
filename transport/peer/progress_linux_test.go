package peer

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testnet"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// The links in progress_test.go are in memory, so they lack the kernel's send buffer.
func TestDeadlineIsExtendedWhileTheSendBufferDrains(t *testing.T) {
	l := testnet.Listen(t)
	sender, err := testnet.DialTCP(t.Context(), l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer sender.Close()
	receiver, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer receiver.Close()
	wrapped := &dialled{Conn: tls.Client(sender, nil)}
	written := 0
	testwait.Until(t, "the send buffer fills", func() bool {
		written += writeWhatFits(t, sender)
		return inFlightBytes(wrapped) > 0
	})

	var extended atomic.Bool
	extend := func(time.Time) error {
		extended.Store(true)
		return nil
	}
	_, err = whileMoving(wrapped, 4*time.Millisecond, extend, func() (int, error) {
		testwait.Until(t, "the deadline is extended", func() bool {
			// Draining and filling in turn changes the buffer, whatever it held at the start.
			if written == 0 {
				written = writeWhatFits(t, sender)
				return extended.Load()
			}
			if _, err := io.CopyN(io.Discard, receiver, int64(written)); err != nil {
				t.Fatal(err)
			}
			written = 0
			return extended.Load()
		})
		return 0, nil
	})
	if err != nil {
		t.Error(err)
	}
}

// writeWhatFits writes to a connection whose peer does not read, and returns the number of bytes.
func writeWhatFits(t *testing.T, c net.Conn) int {
	if err := c.SetWriteDeadline(time.Now().Add(10 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	n, err := c.Write(make([]byte, 8<<20))
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal(err)
	}
	return n
}
