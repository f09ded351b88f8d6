package vfs

import (
	"errors"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// allocate has the disk set size bytes aside for an empty file.
func allocate(f *os.File, size int64) error {
	err := unix.Fallocate(int(f.Fd()), 0, 0, size)
	if err != nil && !errors.Is(err, unix.EOPNOTSUPP) {
		return err
	}
	if info, serr := f.Stat(); err == nil && serr == nil && takes(info, size) {
		return nil
	}
	return fill(f, size) // ZFS says yes and sets nothing aside
}

// takes tells whether a file has room on the disk for most of its size.
func takes(info fs.FileInfo, size int64) bool {
	s, ok := info.Sys().(*syscall.Stat_t)
	return !ok || s.Blocks*512 >= size/2
}
