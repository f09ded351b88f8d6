// Package child runs and supervises a user's command: it forwards signals, passes the terminal, restarts the command on request,
// and exits with the command's status. Start reading at Command. Pacing decides when a requested restart happens.
package child

import (
	"os"
	"syscall"
	"time"
)

// KillDelay is the time between the end of a command's Grace, when its whole process group gets SIGTERM, and SIGKILL.
const KillDelay = 2 * time.Second

// A Restart requests a restart of the command with the current environment.
type Restart struct {
	Started  func()         // called after the restart
	Instead  syscall.Signal // if not 0, send this signal instead of restarting
	Deadline time.Time      // Pacing does not delay the request beyond it; zero: no deadline
}

// isInit reports whether this process is PID 1, as in a container. The kernel does not let a signal's default action end PID 1, and
// Go's runtime then exits with 2. So PID 1 must exit with codeOf the signal instead.
func isInit() bool { return os.Getpid() == 1 }

// codeOf returns the exit code that a shell reports for a process that a signal has ended.
func codeOf(s syscall.Signal) int { return 128 + int(s) }
