//go:build unix

package child

import (
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-secrets/conclave/cli/exit"
)

// A Command runs as a supervised child, for when its output, leases or secrets need watching. Otherwise use Become, which
// replaces this process.
//
// The child leads its own process group, which gets the terminal's foreground if this process had it. So terminal signals reach
// only the child, and each signal sent to this process is forwarded exactly once. When the child is suspended (Ctrl-Z), this
// process stops too, and the shell sees a stopped job. In a pipeline, whose other commands may need the terminal, the child gets
// the foreground only when it uses the terminal.
type Command struct {
	Program  string
	Argv     []string
	files    [3]uintptr
	terminal *os.File // nil without a terminal
	pid      int
	began    time.Time // when that process was started
	signals  chan os.Signal
	// interrupted records a SIGINT sent to this process. It did not come from the terminal, whose signals go to the child.
	interrupted bool
	piped       bool            // it is part of a pipeline, and has not used the terminal yet
	nohup       bool            // this process was started with SIGHUP ignored
	Grace       time.Duration   // how long it may take to exit at a restart
	Environment func() []string // for the next start
	Restarts    <-chan Restart
}

// forwardedSignals are the signals forwarded to the child. SIGTSTP is not among them: once Go has handled it, the process can no longer
// be stopped by it, which Ctrl-Z needs.
var forwardedSignals = []os.Signal{
	syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGUSR2,
	syscall.SIGALRM, syscall.SIGWINCH, syscall.SIGCONT,
}

// Run starts the command and returns its exit status.
func (c *Command) Run() (syscall.WaitStatus, error) {
	// Linux sends the parent-death signal when the thread that started the child exits.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if terminal, err := os.OpenFile("/dev/tty", os.O_RDWR, 0); err == nil {
		c.terminal = terminal
		defer terminal.Close()
	}
	changed := make(chan os.Signal, 1)
	c.signals = make(chan os.Signal, 16)
	c.nohup, c.piped = signal.Ignored(syscall.SIGHUP), c.terminal != nil && (isPipe(os.Stdin) || isPipe(os.Stdout))
	if session, _ := unix.Getsid(0); c.piped && session != syscall.Getpgrp() { // otherwise no shell could resume this process
		signal.Notify(c.signals, syscall.SIGTSTP)
	}
	signal.Notify(changed, syscall.SIGCHLD)
	signal.Notify(c.signals, forwardedSignals...)
	defer signal.Stop(changed)
	defer signal.Stop(c.signals)
	if err := c.start(); err != nil {
		return 0, err
	}
	defer c.takeTerminal()
	return c.watch(changed)
}

func isPipe(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

// start starts the command, in the foreground if this process is in the foreground.
func (c *Command) start() error {
	attributes := Attributes()
	if c.nohup { // the child inherits that. It may still handle the signal, which is therefore forwarded
		signal.Ignore(syscall.SIGHUP)
		defer signal.Notify(c.signals, syscall.SIGHUP)
	}
	if c.ownTerminal() && !c.piped {
		attributes.Foreground, attributes.Ctty = true, int(c.terminal.Fd())
	}
	pid, err := syscall.ForkExec(c.Program, c.Argv, &syscall.ProcAttr{Env: c.Environment(), Files: c.files[:], Sys: attributes})
	if err != nil {
		return cannotRun(c.Argv[0], err)
	}
	c.pid = pid
	c.began = time.Now()
	return nil
}

// status reports whether the child has exited or stopped.
func (c *Command) status() (status syscall.WaitStatus, moved bool) {
	if os.Getpid() == 1 {
		return c.reap()
	}
	pid, _ := syscall.Wait4(c.pid, &status, syscall.WNOHANG|syscall.WUNTRACED, nil) // WNOHANG never blocks, so there is no EINTR
	return status, pid == c.pid
}

// reap replaces status when this process is PID 1, as in a container. PID 1 inherits all orphans, which stay zombies until it
// waits for them.
func (c *Command) reap() (status syscall.WaitStatus, moved bool) {
	for {
		var of syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &of, syscall.WNOHANG|syscall.WUNTRACED, nil)
		switch {
		case err != nil || pid == 0:
			return status, moved
		case pid == c.pid:
			status, moved = of, true
		}
	}
}

// signal signals the child's whole process group, as a terminal does. The group's ID is not reused while it has a
// process.
func (c *Command) signal(s syscall.Signal) { _ = syscall.Kill(-c.pid, s) }

// resume continues a stopped child, in the foreground if this process is in the foreground.
func (c *Command) resume() {
	if c.ownTerminal() && !c.piped {
		c.setForeground(c.pid)
	}
	c.signal(syscall.SIGCONT)
}

// ownTerminal reports whether this process group is in the foreground.
func (c *Command) ownTerminal() bool {
	if c.terminal == nil {
		return false
	}
	group, err := unix.IoctlGetInt(int(c.terminal.Fd()), unix.TIOCGPGRP)
	return err == nil && group == syscall.Getpgrp()
}

// takeTerminal takes the foreground back if the child has it.
func (c *Command) takeTerminal() {
	if c.terminal == nil {
		return
	}
	if group, err := unix.IoctlGetInt(int(c.terminal.Fd()), unix.TIOCGPGRP); err == nil && group == c.pid {
		c.setForeground(syscall.Getpgrp())
	}
}

// setForeground may be called from the background, so it ignores SIGTTOU meanwhile. No child may start during the call, because
// it would inherit the ignored signal.
func (c *Command) setForeground(group int) {
	signal.Ignore(syscall.SIGTTOU)
	defer signal.Reset(syscall.SIGTTOU)
	_ = unix.IoctlSetPointerInt(int(c.terminal.Fd()), unix.TIOCSPGRP, group) // the terminal may be gone
}

// EndLike exits with the child's status, or by the same signal. Shells continue a script after exit code 130 but not after
// SIGINT, which this process group would have received if the child were not in its own group.
func (c *Command) EndLike(status syscall.WaitStatus) error {
	if !status.Signaled() {
		if code := status.ExitStatus(); code != 0 {
			return exit.With(code)
		}
		return nil
	}
	s := status.Signal()
	switch s {
	case syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP:
		to := os.Getpid()
		if s == syscall.SIGINT && c.terminal != nil && !c.interrupted {
			to = 0
		}
		signal.Reset(s)
		_ = syscall.Kill(to, s)   // a process may always signal itself
		<-time.After(time.Second) // wait for the signal's delivery
	}
	return exit.With(128 + int(s))
}

// Become replaces this process with the command (exec). It returns only on failure.
func Become(program string, argv, env []string) error {
	return cannotRun(argv[0], syscall.Exec(program, argv, env))
}

// SignalNamed parses a signal name such as HUP or SIGHUP.
func SignalNamed(name string) (syscall.Signal, error) {
	for _, full := range []string{name, "SIG" + name} {
		if s := unix.SignalNum(full); s != 0 {
			return s, nil
		}
	}
	return 0, exit.UsageError("Use a name such as HUP.", "--signal %q is not a signal", name)
}

// SignalName is the name of a signal, such as SIGHUP.
func SignalName(s syscall.Signal) string { return unix.SignalName(s) }
