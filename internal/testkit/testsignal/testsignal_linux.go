package testsignal

import (
	"os"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// unblock starts this program again with an empty signal mask, unless it has one. Each thread has its own mask, and the
// runtime gives new threads the one that the process started with.
func unblock() error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var none, inherited unix.Sigset_t
	if err := unix.PthreadSigmask(unix.SIG_SETMASK, &none, &inherited); err != nil {
		return err
	}
	if inherited == none {
		return nil
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	return syscall.Exec(program, os.Args, os.Environ())
}

// ignoredSignals asks the kernel, because signal.Ignored does not know of the signals for job control.
func ignoredSignals() ([]os.Signal, error) {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return nil, err
	}
	_, rest, _ := strings.Cut(string(status), "\nSigIgn:\t")
	digits, _, _ := strings.Cut(rest, "\n")
	bits, err := strconv.ParseUint(digits, 16, 64)
	if err != nil {
		return nil, err
	}
	var ignored []os.Signal
	for i := range 64 {
		if bits&(1<<i) != 0 {
			ignored = append(ignored, syscall.Signal(i+1))
		}
	}
	return ignored, nil
}
