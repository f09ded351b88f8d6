package target

import (
	"errors"
	"runtime"

	"golang.org/x/sys/unix"
)

// withoutSignals runs an operation on a thread that does not accept the signals which control the node. The kernel may
// assign a signal to a thread that waits for a dead mount, and no other thread would then handle it.
func withoutSignals(operation func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var blocked, before unix.Sigset_t
	for _, signal := range []unix.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM} {
		blocked.Val[0] |= 1 << (signal - 1)
	}
	if err := unix.PthreadSigmask(unix.SIG_BLOCK, &blocked, &before); err != nil {
		return err
	}
	result := operation()
	if err := unix.PthreadSigmask(unix.SIG_SETMASK, &before, nil); err != nil {
		return errors.Join(result, err)
	}
	return result
}
