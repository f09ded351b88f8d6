// Package child runs and supervises a user's command: it forwards signals, passes the terminal, restarts the command on request,
// and exits with the command's status. Start reading at Command. Pacing decides when a requested restart happens.
package child

import (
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
