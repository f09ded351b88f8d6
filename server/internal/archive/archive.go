// Package archive copies a node's files to a backup target, so that the node can delete its own.
package archive

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/conclave-secrets/conclave/backup/target"
)

const timeout = 30 * time.Minute

var errDiffers = errors.New("differs from the node's file: check what else uses this location, and move that copy aside")

// Copy returns nil once it has read the content back from the target. It never replaces a file, and can be repeated after a crash.
func Copy(ctx context.Context, to target.Target, name string, content *io.SectionReader) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	fill := func(w io.Writer) error {
		_, err := io.Copy(w, io.NewSectionReader(content, 0, content.Size()))
		return err
	}
	verify := func() error {
		stored, err := to.Read(ctx, name)
		if err != nil {
			return err
		}
		got, want := sha256.New(), sha256.New()
		_, err = io.Copy(got, io.LimitReader(stored, content.Size()+1))
		if err := errors.Join(err, stored.Close(), fill(want)); err != nil || bytes.Equal(got.Sum(nil), want.Sum(nil)) {
			return err
		}
		return fmt.Errorf("%s %w", to.URL(name), errDiffers)
	}
	if err := verify(); !errors.Is(err, target.ErrMissing) {
		return err
	}
	if err := to.Remove(ctx, name); err != nil { // an interrupted attempt may have left a part
		return err
	}
	if err := to.Write(ctx, name, fill); err != nil {
		return err
	}
	return verify()
}
