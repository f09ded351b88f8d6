package faultfs

import "golang.org/x/sys/unix"

// Flags and calls that only Linux has.
const (
	oPath           = unix.O_PATH
	atEmptyPath     = unix.AT_EMPTY_PATH
	mntDetach       = unix.MNT_DETACH
	renameNoReplace = unix.RENAME_NOREPLACE
	fallocKeepSize  = unix.FALLOC_FL_KEEP_SIZE
	utimeOmit       = unix.UTIME_OMIT
)

var fallocate, mknodat = unix.Fallocate, unix.Mknodat
