package envcmd

import "golang.org/x/sys/unix"

// inMemory reports whether the files of a folder are kept in memory, and not on a disk.
func inMemory(dir string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(dir, &fs) == nil && (uint32(fs.Type) == unix.TMPFS_MAGIC || uint32(fs.Type) == unix.RAMFS_MAGIC)
}
