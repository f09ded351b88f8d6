package state

import (
	"fmt"
	"strings"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/conclave-secrets/conclave/storage/vfs"
)

// mapFS is the file system given to Pebble. It adds three guarantees.
//
// A new file's name is durable before a marker points to it. Pebble writes and syncs a manifest, then creates the marker file
// that names it, and only then syncs the directory, once for both names. A file system that loses the first name and keeps the
// second leaves a map that does not open. Journaling file systems keep the order but do not guarantee it, and the sync is cheap:
// markers move when a map is opened and when its manifest has grown large.
//
// A failed write fails the store and does not return to Pebble, unless it was to a table, which Pebble rewrites under another
// name. For its log and for directories Pebble would panic. It writes all other files while opening; an error there makes it
// clean up under an already started compaction, which then panics (pebble.Open, after the replay's flush). See failstop.go.
//
// Every change passes the store's fence, except writes to a table that is already open: no manifest will name that table.
type mapFS struct {
	vfs.FS
	store *Store
}

const (
	markerPrefix = "marker."
	tableSuffix  = ".sst"
	blobSuffix   = ".blob"
)

// Create implements vfs.FS.
func (f mapFS) Create(name string, category pebblevfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasPrefix(f.PathBase(name), markerPrefix) {
		if err := vfs.SyncDir(f.FS, f.PathDir(name)); err != nil {
			return nil, err
		}
	}
	return f.create(name, func() (vfs.File, error) { return f.FS.Create(name, category) })
}

// ReuseForWrite implements vfs.FS.
func (f mapFS) ReuseForWrite(old, name string, category pebblevfs.DiskWriteCategory) (vfs.File, error) {
	return f.create(name, func() (vfs.File, error) { return f.FS.ReuseForWrite(old, name, category) })
}

// Rename implements vfs.FS.
func (f mapFS) Rename(from, to string) error {
	err := f.store.fence.pass(func() error { return f.FS.Rename(from, to) })
	f.store.halt("renaming to", to, err)
	return nil
}

// Remove implements vfs.FS.
func (f mapFS) Remove(name string) error {
	return f.store.fence.pass(func() error { return f.FS.Remove(name) })
}

// OpenDir implements vfs.FS.
func (f mapFS) OpenDir(name string) (vfs.File, error) {
	d, err := f.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return watchedFile{d, name, f.store}, nil
}

func (f mapFS) create(name string, open func() (vfs.File, error)) (file vfs.File, err error) {
	err = f.store.fence.pass(func() error {
		file, err = open()
		return err
	})
	if strings.HasSuffix(name, tableSuffix) || strings.HasSuffix(name, blobSuffix) {
		return file, err
	}
	f.store.halt("creating", name, err)
	return watchedFile{file, name, f.store}, nil
}

// watchedFile is a file whose write, sync and close either succeed or never return.
type watchedFile struct {
	vfs.File
	name  string
	store *Store
}

// Write implements vfs.File.
func (w watchedFile) Write(p []byte) (n int, err error) {
	err = w.store.fence.pass(func() error {
		n, err = w.File.Write(p)
		return err
	})
	w.store.halt("writing", w.name, err)
	return n, nil
}

// Sync implements vfs.File.
func (w watchedFile) Sync() error {
	w.store.halt("syncing", w.name, w.File.Sync())
	return nil
}

// SyncData implements vfs.File.
func (w watchedFile) SyncData() error {
	w.store.halt("syncing", w.name, w.File.SyncData())
	return nil
}

// SyncTo implements vfs.File.
func (w watchedFile) SyncTo(length int64) (full bool, err error) {
	full, err = w.File.SyncTo(length)
	w.store.halt("syncing", w.name, err)
	return full, nil
}

// Preallocate implements vfs.File, and does nothing. Pebble would reserve a whole memtable's size for each of up to four logs.
// That only makes syncs cheaper, and commits are not synced here.
func (w watchedFile) Preallocate(int64, int64) error { return nil }

// Close implements vfs.File.
func (w watchedFile) Close() error {
	w.store.halt("closing", w.name, w.File.Close())
	return nil
}

// halt, if err is not nil, fails the store and blocks the goroutine forever.
func (s *Store) halt(doing, name string, err error) {
	if err == nil {
		return
	}
	_ = s.fail(fmt.Errorf("%s %s: %w", doing, name, err)) // recorded in the store; there is no caller to return it to
	select {}
}
