//go:build !linux

package testsignal

import (
	"os"
	"os/signal"
	"slices"
	"syscall"
)

// unblock keeps the signal mask, because Go can change it only on Linux.
func unblock() error { return nil }

func ignoredSignals() ([]os.Signal, error) {
	inheritable := []os.Signal{syscall.SIGHUP, syscall.SIGINT}
	return slices.DeleteFunc(inheritable, func(s os.Signal) bool { return !signal.Ignored(s) }), nil
}
