package devcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/internal/command/child"
)

// Timeouts for stopping a node: first SIGTERM, then SIGKILL.
const (
	termTimeout = 12 * time.Second
	killTimeout = 5 * time.Second
)

// A devNode is one child process that runs a node.
type devNode struct {
	name    string // node-1, …
	ports   devPorts
	dataDir string
	logPath string
	logKept bool // the log is kept after exit

	log     *os.File
	process *exec.Cmd     // nil until started
	exited  chan struct{} // closed after the process exits and exitErr is set
	exitErr error
}

func newDevNode(home *devHome, index int, ports devPorts) *devNode {
	name := fmt.Sprintf("node-%d", index+1)
	return &devNode{
		name: name, ports: ports,
		dataDir: filepath.Join(home.dir, name, "data"), logPath: filepath.Join(home.dir, name, "log"), logKept: !home.temporary,
		exited: make(chan struct{}),
	}
}

func (n *devNode) caFile() string { return filepath.Join(n.dataDir, "ca.pem") }

// arguments returns the node's command line. promoteAfter is short, because a loopback network is stable.
func (n *devNode) arguments(joinAddress string) []string {
	args := []string{
		"server", "--data-dir", n.dataDir, "--node-name", n.name,
		"--api-address", n.ports.api(), "--peer-address", n.ports.peer(), "--gossip-address", n.ports.gossip(), "--http-address", n.ports.http(),
		"--pki-address", n.ports.pki(), "--raft-promote-after", "100ms",
	}
	if joinAddress != "" {
		args = append(args, "--join", joinAddress)
	}
	return args
}

// A launcher starts children from one locked OS thread. Linux signals a child when the thread that started it exits
// (PR_SET_PDEATHSIG), so the nodes die with this process even after SIGKILL. The Go runtime may end unlocked threads at any time.
type launcher struct{ requests chan launch }

type launch struct {
	cmd  *exec.Cmd
	done chan error
}

func newLauncher() *launcher {
	l := &launcher{make(chan launch)}
	go func() {
		runtime.LockOSThread()
		for r := range l.requests {
			r.done <- r.cmd.Start()
		}
	}()
	return l
}

func (l *launcher) start(cmd *exec.Cmd) error {
	r := launch{cmd, make(chan error, 1)}
	l.requests <- r
	return <-r.done
}

// start runs the node. The join token travels in the environment, because
// arguments show in process lists.
func (n *devNode) start(l *launcher, joinAddress, joinToken string, alsoTo io.Writer) error {
	self, err := os.Executable()
	if err != nil {
		return devFailure("finding this program", err, "")
	}
	if err := os.MkdirAll(n.dataDir, 0o700); err != nil {
		return devFailure("creating the directory of "+n.name, err, "")
	}
	if n.log, err = os.OpenFile(n.logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600); err != nil {
		return devFailure("opening the log of "+n.name, err, "")
	}
	cmd := exec.Command(self, n.arguments(joinAddress)...)
	cmd.Env = childEnvironment(os.Environ(), joinToken)
	cmd.Stdout, cmd.Stderr = n.log, n.log
	if alsoTo != nil {
		both := io.MultiWriter(n.log, &prefixWriter{name: n.name, to: alsoTo})
		cmd.Stdout, cmd.Stderr = both, both
		cmd.WaitDelay = time.Second
	}
	cmd.SysProcAttr = child.Attributes()
	if err := l.start(cmd); err != nil {
		return devFailure("starting "+n.name, err, "")
	}
	n.process = cmd
	go func() {
		n.exitErr = errors.Join(cmd.Wait(), n.log.Close())
		close(n.exited)
	}()
	return nil
}

// childEnvironment returns this process's environment without server settings and client credentials.
func childEnvironment(ours []string, joinToken string) []string {
	var out []string
	for _, v := range ours {
		if !strings.HasPrefix(v, "CONCLAVE_") {
			out = append(out, v)
		}
	}
	if joinToken != "" {
		out = append(out, "CONCLAVE_JOIN_TOKEN="+joinToken)
	}
	return out
}

// exitsBefore waits until the process exits or ctx is done, and reports whether the process exited first.
func (n *devNode) exitsBefore(ctx context.Context) bool {
	select {
	case <-n.exited:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

func (n *devNode) running() bool {
	select {
	case <-n.exited:
		return false
	default:
		return n.process != nil
	}
}

// stop sends SIGTERM, and SIGKILL if the process does not exit in time.
func (n *devNode) stop() error {
	if n.process == nil {
		if n.log != nil {
			return n.log.Close()
		}
		return nil
	}
	for _, step := range []struct {
		signal syscall.Signal
		wait   time.Duration
	}{{syscall.SIGTERM, termTimeout}, {syscall.SIGKILL, killTimeout}} {
		if err := n.process.Process.Signal(step.signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
			return devFailure("stopping "+n.name, err, "")
		}
		select {
		case <-n.exited:
			return nil
		case <-time.After(step.wait):
		}
	}
	return devFailure("stopping "+n.name, errors.New("the process does not exit"), fmt.Sprintf("Look at process %d.", n.process.Process.Pid))
}

// failure describes what happened to a node, with the relevant lines of its log.
func (n *devNode) failure(what string) *exit.Failure {
	text := n.name + " " + what
	if !n.running() && n.exitErr != nil {
		text += " (" + n.exitErr.Error() + ")"
	}
	if told := exitExplanation(lastBytes(n.logPath)); len(told) > 0 {
		text += "; its log ends with:\n" + strings.Join(told, "\n")
	}
	hint := "With --dir DIR the logs of the nodes are kept; with --verbose they are shown."
	if n.logKept {
		hint = "Its whole log is " + n.logPath + "."
	}
	return exit.Fail(exit.Server, errors.New(text), hint)
}
