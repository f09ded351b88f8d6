// Package interrupt defines the signals that stop a command.
package interrupt

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// Context returns a context that SIGINT or SIGTERM cancels. The caller must call stop to restore the signals' default behaviour.
func Context() (ctx context.Context, stop context.CancelFunc) {
	return signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
}
