//go:build unix

package project

import (
	"os"
	"syscall"
)

// owner returns the ID of a file's owner, or -1 if unknown.
func owner(path string) int {
	info, err := os.Stat(path)
	if err != nil {
		return -1
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(stat.Uid)
	}
	return -1
}
