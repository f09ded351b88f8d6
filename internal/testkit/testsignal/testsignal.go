// Package testsignal frees tests from the signal settings that their process has inherited. nohup ignores SIGHUP, a shell
// ignores SIGINT for a background job, and a service manager may block signals. Each child of a test would inherit that too.
package testsignal

import (
	"log"
	"os"
	"os/signal"
)

// Reset makes the children of this process start with no signal ignored or blocked. The process itself still survives the
// signals that it was told to ignore.
//
// Call it first in TestMain, because it may start the test binary again. If that binary also serves as the program under
// test, do not call it in that role.
func Reset() {
	if err := unblock(); err != nil {
		log.Fatalf("unblocking signals: %v", err)
	}
	ignored, err := ignoredSignals()
	if err != nil {
		log.Fatalf("finding the ignored signals: %v", err)
	}
	for _, s := range ignored {
		signal.Notify(make(chan os.Signal, 1), s) // a child inherits that a signal is ignored, but not that it is handled
	}
}
