// Package bounded reads files and standard input up to a limit, so that a huge file, a device or an endless pipe causes an error
// instead of exhausting the memory. docs/reference/limits.md states the limits. Input that may be larger must be streamed.
package bounded

import (
	"fmt"
	"io"
	"io/fs"
	"os"
)

// A Limit is the size of the largest input that is accepted, in bytes.
type Limit int64

// The limits for each kind of input.
const (
	Credential Limit = 64 << 10  // a token or password
	Config     Limit = 1 << 20   // settings, policies, rules, key shares
	PEM        Limit = 4 << 20   // certificates and keys
	Data       Limit = 32 << 20  // the fields of a request, templates, lists
	Bulk       Limit = 128 << 20 // many secrets or findings in one file
)

// Stdin is the name of standard input in errors.
const Stdin = "standard input"

func (l Limit) String() string {
	if l%(1<<20) == 0 {
		return fmt.Sprintf("%d MiB", l>>20)
	}
	return fmt.Sprintf("%d KiB", l>>10)
}

// A TooLargeError means that an input exceeds its limit.
type TooLargeError struct {
	Name  string
	Limit Limit
}

func (e *TooLargeError) Error() string {
	next := "check that it is the right input"
	if e.Limit >= Data {
		next += ", or split it"
	}
	return fmt.Sprintf("%s is larger than the limit of %v: %s", e.Name, e.Limit, next)
}

// ReadFile is os.ReadFile with a limit. The file may be a pipe or a device.
func (l Limit) ReadFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Size() > int64(l) {
		return nil, &TooLargeError{name, l}
	}
	return l.Read(f, name)
}

// Read is io.ReadAll with a limit. name is for the error.
func (l Limit) Read(r io.Reader, name string) ([]byte, error) {
	all, err := io.ReadAll(l.Reader(r, name))
	if err != nil {
		return nil, err
	}
	return all, nil
}

// Check is for a file that a library reads without a limit. It returns a TooLargeError or nil, and leaves other faults to the
// library. It cannot check a pipe, because that can be read only once.
func (l Limit) Check(name string) error {
	info, err := os.Stat(name)
	if err != nil || info.Mode()&fs.ModeNamedPipe != 0 {
		return nil
	}
	if _, err := l.ReadFile(name); err != nil {
		if large, ok := err.(*TooLargeError); ok {
			return large
		}
	}
	return nil
}

// Reader returns a reader that fails with a TooLargeError after the limit, if r has more.
func (l Limit) Reader(r io.Reader, name string) io.Reader {
	return &reader{io.LimitedReader{R: r, N: int64(l) + 1}, TooLargeError{name, l}}
}

type reader struct {
	from     io.LimitedReader
	exceeded TooLargeError
}

func (r *reader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	if r.from.N == 0 {
		return max(n-1, 0), &r.exceeded
	}
	return n, err
}
