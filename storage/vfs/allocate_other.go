//go:build !linux

package vfs

import (
	"io/fs"
	"os"
)

// allocate has the disk set size bytes aside for an empty file.
func allocate(f *os.File, size int64) error { return fill(f, size) }

// takes tells whether a file has room on the disk for its size, as far as that is known.
func takes(fs.FileInfo, int64) bool { return true }
