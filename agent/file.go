package agent

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"github.com/conclave-secrets/conclave/internal/command/outfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// maxText limits the size of a template, of a file that it reads, and of its output.
const maxText = 8 << 20

// write replaces the file unless it is already up to date. changed reports whether its contents differed.
func (f File) write(text []byte) (changed bool, err error) {
	if !f.NoFolder {
		if err := os.MkdirAll(filepath.Dir(f.Path), 0o755); err != nil {
			return false, err
		}
	}
	t, err := outfile.At(f.Path)
	if err != nil {
		return false, err
	}
	if !t.Ordinary() { // a pipe would block the agent, and a device would get the secrets every few seconds
		return false, fmt.Errorf("%s is not a regular file", f.Path)
	}
	t.Keep()
	t.Mode = cmp.Or(f.Mode, t.Mode&^0o007)
	if t.UID, t.GID, err = outfile.LookUpOwner(f.Owner, t.UID, t.GID); err != nil || t.Holds(text) {
		return false, err
	}
	before, unread := bounded.Limit(maxText).ReadFile(t.Path)
	if err := t.Write(text); err != nil {
		return false, err
	}
	return unread != nil || !bytes.Equal(before, text), nil
}

// cause strips temporary file names from a file system error, so that a repeated failure has the same text.
func cause(err error) error {
	for {
		inner, wraps := err.(interface{ Unwrap() error })
		if !wraps || inner.Unwrap() == nil {
			return err
		}
		err = inner.Unwrap()
	}
}
