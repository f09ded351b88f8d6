//go:build unix

package vfs

import (
	"errors"
	"os"
	"syscall"
)

// Lock waits until this process alone holds the lock of an open file or directory. The lock ends when that is closed.
func Lock(f *os.File) error { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX) }

// TryLock is Lock, but fails if somebody holds the lock.
func TryLock(f *os.File) error { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) }

// Locked tells whether somebody holds the lock of a file. If not, nobody can take it until f is closed.
func Locked(f *os.File) bool {
	return syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) != nil
}

// SameDisk tells whether two files lie on one file system.
func SameDisk(a, b string) (bool, error) {
	var of [2]syscall.Stat_t
	err := errors.Join(syscall.Stat(a, &of[0]), syscall.Stat(b, &of[1]))
	return err == nil && of[0].Dev == of[1].Dev, err
}

// MayWrite says why this process cannot make files in a directory; nil: it can.
func MayWrite(dir string) error {
	const writeAndSearch = 0x2 | 0x1
	return syscall.Access(dir, writeAndSearch)
}

// MaxOpenFiles is how many files the process may have open.
func MaxOpenFiles() (uint64, error) {
	var limit syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit)
	return uint64(limit.Cur), err
}
