// Package mask redacts secrets in a program's output, even if a secret spans several writes.
package mask

import (
	"bytes"
	"io"
	"slices"
	"sync"

	"github.com/conclave-secrets/conclave/client"
)

// concealed replaces a value of any length.
const concealed = "********"

// A Masker holds the values to redact. Several writers can share one.
type Masker struct {
	mu     sync.Mutex
	values index
}

// Add registers a value, and each long line of it, because programs print keys line by line.
func (m *Masker) Add(v client.Value) {
	m.mu.Lock()
	defer m.mu.Unlock()
	whole := v.Reveal()
	if v.Kind() == client.KindJSON && (len(whole) < 4 || slices.Contains([]string{"true", "false", "null"}, string(whole))) {
		return // short numbers are settings, and occur in other numbers
	}
	parts := [][]byte{whole, bytes.TrimSpace(whole)}
	for line := range bytes.Lines(whole) {
		if line = bytes.TrimSpace(line); len(line) >= 8 {
			parts = append(parts, line)
		}
	}
	for _, p := range parts {
		if len(p) > 0 {
			m.values.add(p)
		}
	}
}

// To returns a writer that redacts the values, including those added later. Close flushes it.
func (m *Masker) To(w io.Writer) io.WriteCloser { return &writer{masker: m, to: w} }

// A writer redacts values in a stream, also across writes.
type writer struct {
	masker *Masker
	to     io.Writer
	// Invariant: pending is the buffered output that may be the start of a value. Its first covered bytes belong to a value that was
	// already redacted.
	pending []byte
	covered int
	out     []byte // reused by each write
}

func (w *writer) Write(p []byte) (int, error) {
	w.pending = append(w.pending, p...)
	return len(p), w.pass(false)
}

// Close flushes the buffer. It does not close the underlying writer.
func (w *writer) Close() error { return w.pass(true) }

// pass writes without the lock, because a slow reader must not block the other stream or a new value.
func (w *writer) pass(last bool) error {
	if w.out = w.redact(w.out[:0], last); len(w.out) == 0 {
		return nil
	}
	_, err := w.to.Write(w.out)
	return err
}

// redact moves the pending output that is decided to out.
func (w *writer) redact(out []byte, last bool) []byte {
	w.masker.mu.Lock()
	defer w.masker.mu.Unlock()
	values, at := &w.masker.values, 0
	for ; at < len(w.pending); at++ {
		at += values.skip(w.pending[at:])
		length, open := values.match(w.pending[at:])
		if open && !last {
			break
		}
		if length > 0 {
			if at >= w.covered {
				out = append(append(out, w.pending[w.covered:at]...), concealed...)
			}
			w.covered = max(w.covered, at+length)
		}
	}
	out = append(out, w.pending[min(w.covered, at):at]...)
	w.pending, w.covered = slices.Delete(w.pending, 0, at), max(0, w.covered-at)
	return out
}
