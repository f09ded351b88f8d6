// Package crashfs is a file system in memory that a test may clone, as a power cut would leave it, while a store writes to it.
//
// Pebble's MemFS alone can deadlock then: three of its methods take a read lock twice, and CrashClone may ask for the write lock in
// between.
package crashfs

import (
	"io"
	"sync"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/conclave-secrets/conclave/storage/vfs"
)

// FS is a MemFS whose CrashClone waits for the methods that lock twice.
type FS struct {
	*vfs.MemFS
	mu sync.Mutex
}

// New wraps mem, which must be crashable.
func New(mem *vfs.MemFS) *FS { return &FS{MemFS: mem} }

// CrashClone returns what a power cut would leave now.
func (f *FS) CrashClone(cfg vfs.CrashCloneCfg) *vfs.MemFS {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.MemFS.CrashClone(cfg)
}

// Link implements vfs.FS.
func (f *FS) Link(from, to string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.MemFS.Link(from, to)
}

// Lock implements vfs.FS.
func (f *FS) Lock(name string) (io.Closer, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.MemFS.Lock(name)
}

// ReuseForWrite implements vfs.FS.
func (f *FS) ReuseForWrite(from, to string, category pebblevfs.DiskWriteCategory) (vfs.File, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.MemFS.ReuseForWrite(from, to, category)
}
