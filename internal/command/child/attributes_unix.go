//go:build unix && !linux

package child

import "syscall"

// Attributes puts a child in its own process group, so that Ctrl-C reaches only the parent. Without Linux's parent-death signal,
// the child survives a SIGKILL of the parent.
func Attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true}
}

// adoptOrphans does nothing, because init reaps them.
func adoptOrphans(bool) {}
