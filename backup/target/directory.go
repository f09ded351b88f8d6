package target

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/conclave-secrets/conclave/engine"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// A directory is a local directory on the node that takes the snapshot. It is never created: if a mount were missing, files would
// fill the disk underneath. Its methods block as long as the file system does, so it is always used through detached.
type directory struct {
	path, prefix string
	most         int64  // bytes of all files together; 0: no bound
	dataDir      string // of the node; may be empty
}

func newDirectory(s *storev1.SnapshotTarget, dataDir string) (Target, error) {
	switch {
	case !filepath.IsAbs(s.PathPrefix):
		return nil, engine.Invalid("path_prefix must be an absolute path, such as /var/backups/conclave")
	case s.LocalMaxSpace < 0:
		return nil, engine.Invalid("local_max_space is below 0")
	case s.AwsUseIamRole:
		return nil, engine.Invalid("aws_use_iam_role is for storage_type aws-s3")
	case s.AwsS3Bucket != "":
		return nil, engine.Invalid("aws_s3_bucket is set, but storage_type is local: use aws-s3")
	}
	d := &directory{filepath.Clean(s.PathPrefix), s.FilePrefix, s.LocalMaxSpace, dataDir}
	return &detached{Target: d, path: d.path, check: d.checkLocation}, nil
}

// checkLocation rejects a directory inside the data directory, which belongs to the node and would be lost together with
// the snapshots.
func (d *directory) checkLocation() error {
	if d.dataDir == "" {
		return nil
	}
	own, err := filepath.Abs(d.dataDir)
	if err == nil {
		own, err = filepath.EvalSymlinks(own)
	}
	if err != nil {
		return fmt.Errorf("finding the data directory: %w", err)
	}
	at, err := filepath.EvalSymlinks(d.path)
	if errors.Is(err, fs.ErrNotExist) { // each operation decides what that means
		return nil
	}
	if err != nil {
		return d.explain(err)
	}
	if below, err := filepath.Rel(own, at); err == nil && filepath.IsLocal(below) {
		return &Error{Problem: d.path + " is inside the node's data directory",
			Next: "use a directory on another disk, preferably a shared mount"}
	}
	return nil
}

func (d *directory) part(name string) string { return filepath.Join(d.path, "."+name+".part") }

// Write implements Target.
func (d *directory) Write(ctx context.Context, name string, fill func(io.Writer) error) (err error) {
	room := int64(-1)
	if d.most > 0 {
		has, err := d.Sizes(ctx)
		if err != nil {
			return err
		}
		room = d.most
		for _, size := range has {
			room -= size
		}
	}
	part, err := os.OpenFile(d.part(name), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return d.explain(err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, d.explain(part.Close()), d.explain(os.Remove(part.Name())))
		}
	}()
	if err := fill(&bounded{ctx, part, d, room}); err != nil {
		return err
	}
	if err := part.Sync(); err != nil {
		return d.explain(err)
	}
	forget(part)
	if err := os.Rename(part.Name(), filepath.Join(d.path, name)); err != nil {
		return d.explain(err)
	}
	// The file has its final name now, so it is not removed if one of these fails. Verification shows whether it is intact.
	if cerr := errors.Join(part.Close(), vfs.SyncDir(vfs.Default, d.path)); cerr != nil {
		return errors.Join(d.explain(cerr), d.Remove(ctx, name))
	}
	return nil
}

// bounded writes a file until its context is done or the space limit is reached.
type bounded struct {
	ctx  context.Context
	to   *os.File
	d    *directory
	room int64 // below 0: no bound
}

// Write implements io.Writer.
func (b *bounded) Write(p []byte) (int, error) {
	if b.ctx.Err() != nil {
		return 0, &Error{"writing to " + b.d.path + " took too long", "check its disk or mount", context.Cause(b.ctx)}
	}
	if b.room >= 0 {
		if int64(len(p)) > b.room {
			return 0, &Error{fmt.Sprintf("%s has reached the %d bytes that local_max_space allows", b.d.path, b.d.most), "raise it, or lower retain", nil}
		}
		b.room -= int64(len(p))
	}
	n, err := b.to.Write(p)
	return n, b.d.explain(err)
}

// Read implements Target.
func (d *directory) Read(_ context.Context, name string) (io.ReadCloser, error) {
	f, err := os.Open(filepath.Join(d.path, name))
	if errors.Is(err, fs.ErrNotExist) {
		if _, gone := os.Stat(d.path); gone == nil {
			return nil, ErrMissing
		}
	}
	if err != nil {
		return nil, d.explain(err)
	}
	return f, nil
}

// Remove implements Target.
func (d *directory) Remove(_ context.Context, name string) error {
	for _, path := range []string{d.part(name), filepath.Join(d.path, name)} {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return d.explain(err)
		}
	}
	return nil
}

// Sizes implements Target.
func (d *directory) Sizes(context.Context) (map[string]int64, error) {
	dir, err := os.Open(d.path)
	if err != nil {
		return nil, d.explain(err)
	}
	defer dir.Close()
	entries, err := dir.ReadDir(maxFiles)
	if err != nil && err != io.EOF {
		return nil, d.explain(err)
	}
	if len(entries) == maxFiles {
		return nil, &Error{"the directory " + d.path + " has too many files", "use a directory that holds only backups", nil}
	}
	sizes := map[string]int64{}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), d.prefix) || !e.Type().IsRegular() {
			continue
		}
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			continue // removed since it was listed
		}
		if err != nil {
			return nil, d.explain(err)
		}
		sizes[e.Name()] = info.Size()
	}
	return sizes, nil
}

// URL implements Target.
func (d *directory) URL(name string) string {
	return (&url.URL{Scheme: "file", Path: filepath.Join(d.path, name)}).String()
}

// explain translates a file system error; nil stays nil.
func (d *directory) explain(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist):
		return &Error{"the directory " + d.path + " does not exist", "mount it, or create it for the server's user", err}
	case errors.Is(err, syscall.EROFS):
		return &Error{"the server may not use the directory " + d.path + ", which is read-only",
			"mount it writable; with systemd, add the directory above its mount point to the unit's ReadWritePaths, and restart the node", err}
	case errors.Is(err, fs.ErrPermission):
		return &Error{"the server may not use the directory " + d.path, "make the server's user its owner", err}
	case errors.Is(err, syscall.ENOTDIR):
		return &Error{d.path + " is not a directory", "correct path_prefix", err}
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return &Error{"the disk of " + d.path + " is full", "free up space, or lower retain", err}
	}
	return &Error{"the directory " + d.path + " cannot be used", "see the system's log on the node: " + bare(err), err}
}

// bare returns a file system error without the path, which the message already has.
func bare(err error) string {
	if number, ok := errors.AsType[syscall.Errno](err); ok {
		return number.Error()
	}
	return "it fails"
}
