package runcmd

import (
	"bufio"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// namespaces makes a process PID 1, with its own mounts. A user other than root needs a user namespace for that.
func namespaces() *syscall.SysProcAttr {
	attributes := &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNS, Unshareflags: syscall.CLONE_NEWNS}
	if os.Geteuid() != 0 {
		attributes.Cloneflags |= syscall.CLONE_NEWUSER
		attributes.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
		attributes.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	return attributes
}

// needNamespaces skips a test if no process can become PID 1 here.
func needNamespaces(t *testing.T) {
	t.Helper()
	probe := exec.CommandContext(t.Context(), "mount", "-t", "proc", "proc", "/proc")
	probe.SysProcAttr = namespaces()
	if out, err := probe.CombinedOutput(); err != nil {
		testenv.Root(t, "create a PID namespace on this machine")
		t.Skipf("no PID namespace can be created here: %v: %s", err, out)
	}
}

// As PID 1 of a container, run reaps orphaned processes. Otherwise zombies would accumulate until no process could start.
func TestNoZombies(t *testing.T) {
	needNamespaces(t)
	for _, flag := range []string{"--mask", "--watch"} {
		cmd := withoutServer(t, "sh", "-c", `mount -t proc proc /proc && exec conclave run "$0" -- sh -c '
			orphan=$(sh -c "true >/dev/null & echo \$!")
			tries=0
			while test -e /proc/$orphan; do tries=$((tries+1)); test $tries -lt 3000000 || exit 9; done
			exit 5'`, flag)
		cmd.SysProcAttr = namespaces()
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != 5 {
			t.Errorf("%s: %v, it printed %q", flag, err, out)
		}
	}
}

// startAsInit starts "conclave run" as PID 1, and returns when the script has printed a line. Its further output is not read.
func startAsInit(t *testing.T, flag, script string) *exec.Cmd {
	t.Helper()
	cmd := withoutServer(t, "conclave", "run", flag, "--", "sh", "-c", script)
	cmd.SysProcAttr = namespaces()
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	return cmd
}

// PID 1 cannot be ended by a signal, so it exits with the code that a shell reports for the signal. Go's runtime provides that.
func TestExitCodeAsInit(t *testing.T) {
	needNamespaces(t)
	for signal, want := range map[syscall.Signal]int{syscall.SIGTERM: 143, syscall.SIGINT: 130, syscall.SIGHUP: 129} {
		for _, flag := range []string{"--watch", "--mask"} {
			cmd := startAsInit(t, flag, "echo up; exec sleep 600")
			if err := cmd.Process.Signal(signal); err != nil {
				t.Fatal(err)
			}
			err := cmd.Wait()
			if got := cmd.ProcessState.ExitCode(); got != want {
				t.Errorf("%s, %v: exit code %d (%v), want %d", flag, signal, got, err, want)
			}
		}
	}
}

// The same holds while the command has exited, and its masked output waits for a reader.
func TestExitCodeAsInitWithUnreadOutput(t *testing.T) {
	needNamespaces(t)
	cmd := startAsInit(t, "--mask", "trap '' TERM; echo up; yes & exit 0")
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	testwait.Until(t, "SIGTERM ends conclave", func() bool {
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may have exited
		return len(ended) > 0
	})
	if got := cmd.ProcessState.ExitCode(); got != 143 {
		t.Errorf("exit code %d (%v), want 143", got, <-ended)
	}
}
