package child

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// Attributes puts a child in its own process group, so that Ctrl-C reaches only the parent, and terminates it when the parent
// dies.
func Attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
}

// adoptOrphans makes this process the parent of its orphaned descendants, or stops that. A container may have no other process that
// reaps them, and a process group with a zombie seems to be running.
func adoptOrphans(on bool) {
	var flag uintptr
	if on {
		flag = 1
	}
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, flag, 0, 0, 0) // without it, init reaps them
}
