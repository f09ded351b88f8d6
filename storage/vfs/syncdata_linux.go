package vfs

import (
	"errors"
	"os"
	"syscall"
)

// SyncData makes what was written to f durable, without the time of its last change.
func SyncData(f *os.File) error {
	for {
		if err := syscall.Fdatasync(int(f.Fd())); !errors.Is(err, syscall.EINTR) {
			return os.NewSyscallError("fdatasync", err)
		}
	}
}
