//go:build !linux

package target

// withoutSignals runs an operation. It changes the signal mask only on Linux.
func withoutSignals(operation func() error) error { return operation() }
