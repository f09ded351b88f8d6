//go:build unix

package child

import (
	"os"
	"syscall"
	"time"
)

// A reload signal and the first SIGTERM go only to the command, because a server such as nginx stops its workers in its own order.
// A shell script or npm exits without doing that. So the processes that remain in its group get SIGTERM next, and are waited for:
// they may still have the port that the next start needs.

// groupPoll is how often the remaining processes are checked. They need not be children of this one, so no signal reports their exit.
const groupPoll = 20 * time.Millisecond

// An instance is one start of the command.
type instance struct {
	*Command
	exit       *syscall.WaitStatus // nil while the command itself runs
	terminated bool                // it has got SIGTERM
	ending     bool                // this process was asked to exit, so there is no restart
	suspended  bool
	abandoned  bool     // its remaining processes are no longer waited for
	started    []func() // of the restarts that were requested

	resumeAt, overdueAt, killAt, abandonAt, pollAt <-chan time.Time
}

// watch supervises the started command until it exits without a restart.
func (c *Command) watch(changed <-chan os.Signal) (syscall.WaitStatus, error) {
	for {
		i := &instance{Command: c}
		i.await(changed)
		if i.ending || i.started == nil {
			return *i.exit, nil
		}
		c.takeTerminal()
		if err := c.start(); err != nil {
			return 0, err
		}
		for _, started := range i.started {
			started()
		}
	}
}

func (i *instance) await(changed <-chan os.Signal) {
	defer adoptOrphans(false)
	for i.exit == nil || i.terminated && !i.abandoned && i.groupRuns() {
		select {
		case <-changed:
			i.update()
		case s := <-i.signals:
			i.forward(s.(syscall.Signal))
		case r := <-i.Restarts:
			i.restart(r)
		case <-i.resumeAt:
			i.resume()
		case <-i.overdueAt: // a script may be waiting for a server to which it has passed no signal
			i.signal(syscall.SIGTERM)
			i.killAt = time.After(i.Grace / 5)
		case <-i.killAt:
			i.signal(syscall.SIGKILL)
			i.abandonAt = time.After(i.Grace) // a process of another user cannot be killed
		case <-i.abandonAt:
			i.abandoned = true
		case <-i.pollAt:
		}
	}
}

// update handles the command's exit or stop.
func (i *instance) update() {
	status, moved := i.status()
	switch {
	case !moved:
	case !status.Stopped():
		i.exit, i.pollAt = &status, time.Tick(groupPoll)
		if i.terminated || status.Signaled() && !toGroup(status.Signal()) {
			i.signal(syscall.SIGTERM)
		}
	case i.suspended:
	case i.piped && i.ownTerminal() && (status.StopSignal() == syscall.SIGTTIN || status.StopSignal() == syscall.SIGTTOU):
		i.piped = false
		i.resume()
	default:
		i.takeTerminal()
		_ = syscall.Kill(0, syscall.SIGTSTP) // stop the whole process group, as the terminal would
		// Without a job-control shell this process does not stop, so resume the child too.
		i.resumeAt = time.After(time.Second)
	}
}

// groupRuns reaps the adopted processes of the command's group, and reports whether others remain.
func (i *instance) groupRuns() bool {
	for {
		if pid, _ := syscall.Wait4(-i.pid, nil, syscall.WNOHANG, nil); pid <= 0 {
			return syscall.Kill(-i.pid, 0) != syscall.ESRCH
		}
	}
}

// toGroup reports whether a terminal sends this signal to a whole process group.
func toGroup(s syscall.Signal) bool {
	return s == syscall.SIGINT || s == syscall.SIGQUIT || s == syscall.SIGWINCH
}

func (i *instance) forward(s syscall.Signal) {
	again := i.ending
	if s == syscall.SIGTERM || s == syscall.SIGINT || s == syscall.SIGQUIT {
		i.ending, i.abandoned, i.interrupted = true, again && i.exit != nil, i.interrupted || s == syscall.SIGINT
	}
	switch {
	case s == syscall.SIGTSTP:
		i.suspended = true
		i.signal(s)
		_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	case s == syscall.SIGCONT:
		i.suspended = false
		i.resume()
	case toGroup(s), s == syscall.SIGTERM && again:
		i.signal(s)
	case s == syscall.SIGTERM:
		i.terminate()
	default:
		i.signalCommand(s)
	}
}

func (i *instance) restart(r Restart) {
	if r.Instead != 0 {
		i.signalCommand(r.Instead)
		return
	}
	i.started = append(i.started, r.Started)
	if !i.terminated {
		i.ending = false // the command has handled an interrupt without exiting
		i.terminate()
		i.signal(syscall.SIGCONT)
		i.overdueAt = time.After(i.Grace)
	}
}

func (i *instance) terminate() {
	i.terminated = true
	adoptOrphans(true)
	i.signalCommand(syscall.SIGTERM)
}

func (i *instance) signalCommand(s syscall.Signal) {
	if i.exit == nil { // it has not been reaped, so its PID cannot have been reused
		_ = syscall.Kill(i.pid, s)
	}
}
