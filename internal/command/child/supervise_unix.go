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

// abandonDelay is how long processes are waited for after SIGKILL. A process of another user cannot be killed.
const abandonDelay = 10 * time.Second

// An instance is one start of the command.
type instance struct {
	*Command
	exit       *syscall.WaitStatus // nil while the command itself runs
	terminated bool                // it has got SIGTERM
	ending     bool                // this process was asked to exit, so there is no restart
	suspended  bool
	bySystemd  bool     // systemd has sent SIGTERM to all its processes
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
			i.killAt = time.After(KillDelay)
		case <-i.killAt:
			i.signal(syscall.SIGKILL)
			i.abandonAt = time.After(abandonDelay)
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
			i.terminateRemaining()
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
		i.bySystemd = terminatedBySystemd(i.runningPID(), i.began)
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

// terminate sends the command SIGTERM, unless it already has one from a restart or from systemd.
func (i *instance) terminate() {
	if i.terminated {
		return
	}
	i.terminated = true
	adoptOrphans(true)
	if !i.bySystemd {
		i.signalCommand(syscall.SIGTERM)
	}
}

// terminateRemaining sends SIGTERM to the processes that the command has left behind, unless they have one from systemd.
func (i *instance) terminateRemaining() {
	if !i.terminated { // the command's exit may be noticed before the signal that systemd has sent to this process
		i.bySystemd = terminatedBySystemd(i.runningPID(), i.began)
	}
	if !i.bySystemd {
		i.signal(syscall.SIGTERM)
	}
}

// runningPID returns the command's PID, or 0 once it has been reaped, because the PID can then be reused.
func (i *instance) runningPID() int {
	if i.exit != nil {
		return 0
	}
	return i.pid
}

func (i *instance) signalCommand(s syscall.Signal) {
	if pid := i.runningPID(); pid != 0 {
		_ = syscall.Kill(pid, s)
	}
}
