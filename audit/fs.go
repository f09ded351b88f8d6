package audit

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// FS is the file system of a log. It is an interface so that tests can simulate a power failure or a failing fsync. storage/vfs
// does not fit: it has no truncate or append, cannot report whether an open file was deleted, and is in a layer that this package
// may not import. Errors wrap those of io/fs and the operating system.
type FS interface {
	// Open opens a file. A file made by ModeCreate has mode 0600 and did not exist.
	Open(name string, mode Mode) (File, error)
	// Stat looks at a file without opening it.
	Stat(name string) (Info, error)
	// Rename replaces to, if it exists. It is durable after SyncDir.
	Rename(from, to string) error
	// Remove deletes a file. It is durable after SyncDir.
	Remove(name string) error
	// List returns the names in a directory, without the directory's.
	List(dir string) ([]string, error)
	// SyncDir makes renames and deletions in dir durable.
	SyncDir(dir string) error
}

// Mode is what a file is opened for.
type Mode int

// The modes.
const (
	ModeRead   Mode = iota // reading
	ModeAppend             // reading, and appending to what is there
	ModeCreate             // reading, and appending to a new, empty file
)

// File is an open file. Write appends. The bytes are durable when Sync
// returned nil; after an error of either the file's end is unknown.
type File interface {
	io.Writer
	io.ReaderAt
	io.Closer
	Truncate(size int64) error
	Sync() error
	Stat() (Info, error)
}

// Info is the file metadata that a log needs.
type Info struct {
	Size    int64
	Unnamed bool // deleted, but still open
	ID      any  // comparable identity of the file, independent of name and descriptor
}

// Disk is the operating system's file system.
var Disk FS = disk{}

type disk struct{}

func (disk) Open(name string, mode Mode) (File, error) {
	flags := os.O_RDONLY
	switch mode {
	case ModeAppend:
		flags = os.O_RDWR | os.O_APPEND
	case ModeCreate:
		flags = os.O_RDWR | os.O_APPEND | os.O_CREATE | os.O_EXCL
	}
	f, err := os.OpenFile(name, flags, 0o600)
	if err != nil {
		return nil, err
	}
	return diskFile{f}, nil
}

func (disk) Stat(name string) (Info, error) {
	found, err := os.Stat(name)
	if err != nil {
		return Info{}, err
	}
	return describe(name, found)
}

func (disk) Rename(from, to string) error { return os.Rename(from, to) }
func (disk) Remove(name string) error     { return os.Remove(name) }

func (disk) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, nil
}

func (disk) SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

type diskFile struct{ *os.File }

func (f diskFile) Stat() (Info, error) {
	found, err := f.File.Stat()
	if err != nil {
		return Info{}, err
	}
	return describe(f.Name(), found)
}

// errNoFile is returned by Stat for a device, pipe or directory.
var errNoFile = errors.New("not a regular file")

func describe(name string, found fs.FileInfo) (Info, error) {
	if !found.Mode().IsRegular() {
		return Info{}, fmt.Errorf("checking %s: %w", name, errNoFile)
	}
	unnamed, id := identity(found)
	return Info{Size: found.Size(), Unnamed: unnamed, ID: id}, nil
}

// remove deletes a file that may not exist.
func remove(fsys FS, name string) error {
	if err := fsys.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func exists(fsys FS, name string) (bool, error) {
	names, err := fsys.List(filepath.Dir(name))
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(names, func(other string) bool { return sameFile(other, filepath.Base(name)) }), nil
}
