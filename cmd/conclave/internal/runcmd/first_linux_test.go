package runcmd

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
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

// As PID 1 of a container, run reaps orphaned processes. Otherwise zombies would accumulate until no process could start.
func TestNoZombies(t *testing.T) {
	probe := exec.CommandContext(t.Context(), "mount", "-t", "proc", "proc", "/proc")
	probe.SysProcAttr = namespaces()
	if out, err := probe.CombinedOutput(); err != nil {
		testenv.Root(t, "create a PID namespace on this machine")
		t.Skipf("no PID namespace can be created here: %v: %s", err, out)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "conclave.hcl"), []byte(`env { A = "x" }`), 0o600); err != nil { // no secret, so no server
		t.Fatal(err)
	}
	for _, flag := range []string{"--mask", "--watch"} {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", `mount -t proc proc /proc && exec conclave run "$0" -- sh -c '
			orphan=$(sh -c "true >/dev/null & echo \$!")
			tries=0
			while test -e /proc/$orphan; do tries=$((tries+1)); test $tries -lt 3000000 || exit 9; done
			exit 5'`, flag)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "HOME="+dir, "CONCLAVE_ADDR="+nobody(t))
		cmd.SysProcAttr = namespaces()
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != 5 {
			t.Errorf("%s: %v, it printed %q", flag, err, out)
		}
	}
}
