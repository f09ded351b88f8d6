// Package outfile writes files that a user names. It replaces a regular file atomically, and writes in place to anything else: a
// device such as /dev/null, a pipe, or /dev/stdout, even if that is redirected to a file. It follows symbolic links and keeps
// them.
//
// Every command that replaces a file uses this package. A command that removes a file checks Target.Ordinary first.
package outfile

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// A Target is a resolved path, with the mode and owner that the file will get. The fields may be changed before writing.
type Target struct {
	Path string      // with symbolic links resolved
	Info fs.FileInfo // of the existing file, or nil

	// The mode and owner that a regular file gets.
	Mode     fs.FileMode
	UID, GID int // -1 keeps the default

	// descriptor is set if the path names an open file descriptor: its number in this process, or -1 for another process.
	descriptor *int
}

// At resolves a path. By default the file belongs to the current user, and only that user can read it.
func At(path string) (Target, error) {
	t := Target{Path: path, Mode: 0o600, UID: -1, GID: -1}
	// Let the kernel resolve the path first, so that its protection against other users' symbolic links in /tmp applies.
	info, err := os.Stat(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return t, err
	}
	if err == nil {
		t.Info = info
	}
	return t, t.follow()
}

// Keep preserves the existing file's owner and mode.
func (t *Target) Keep() {
	if t.Info == nil {
		return
	}
	t.Mode = t.Info.Mode().Perm()
	t.UID, t.GID = ownerOf(t.Info)
}

// Ordinary reports whether the target is a regular file or does not exist, and so can be replaced or removed.
func (t *Target) Ordinary() bool {
	return t.descriptor == nil && (t.Info == nil || t.Info.Mode().IsRegular())
}

// Holds reports whether the file already has this content, mode and owner.
func (t *Target) Holds(text []byte) bool {
	if t.Info == nil || !t.Ordinary() || t.Info.Mode().Perm() != t.Mode || t.Info.Size() != int64(len(text)) {
		return false
	}
	uid, gid := ownerOf(t.Info)
	there, err := bounded.Limit(len(text)).ReadFile(t.Path)
	return err == nil && uid == t.UID && gid == t.GID && bytes.Equal(there, text)
}

// descriptors matches the directories that list a process's file descriptors.
var descriptors = lazyregexp.New(`^(?:/dev/fd|/proc/([0-9]+)(?:/task/[0-9]+)?/fd)$`)

// maxLinks is the kernel's limit on symbolic links in one lookup.
const maxLinks = 40

func (t *Target) follow() error {
	for range maxLinks {
		dir, err := filepath.EvalSymlinks(filepath.Dir(t.Path))
		if err != nil {
			return err
		}
		if dir, err = filepath.Abs(dir); err != nil {
			return err
		}
		name := filepath.Base(t.Path)
		if process := descriptors.FindStringSubmatch(dir); process != nil {
			number, err := strconv.Atoi(name)
			if err != nil || process[1] != "" && process[1] != strconv.Itoa(os.Getpid()) {
				number = -1
			}
			t.descriptor = &number
			return nil
		}
		t.Path = filepath.Join(dir, name)
		to, err := os.Readlink(t.Path)
		if err != nil {
			return nil // not a symbolic link
		}
		if !filepath.IsAbs(to) {
			to = filepath.Join(dir, to)
		}
		t.Path = to
	}
	return &fs.PathError{Op: "open", Path: t.Path, Err: syscall.ELOOP}
}
