package testhost

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// isolatedVariable is set in the copy of the test binary that runs in its own namespaces.
const isolatedVariable = "CONCLAVE_TEST_ISOLATED"

// programs are those that this package and its machines need.
var programs = []string{"systemd-nspawn", "unshare", "nsenter", "ip", "dpkg", "apt-get", "adduser", "sshd", "ssh", "sudo"}

// Isolated reports whether this process is the copy that Isolate has started.
func Isolated() bool { return os.Getenv(isolatedVariable) != "" }

// Possible reports whether this machine can run the containers. If not, NewNetwork skips the test and says why.
func Possible() bool {
	for _, name := range programs {
		if _, found := testenv.Find(name); !found {
			return false
		}
	}
	return os.Geteuid() == 0
}

// Isolate runs the test binary again in new namespaces, with more environment variables, and returns its exit code. Call it from
// TestMain unless Isolated is true. The copy has no network, so build what it needs first.
func Isolate(env ...string) (int, error) {
	namespaces := []string{"--mount", "--net", "--pid", "--fork", "--mount-proc", "--kill-child"}
	// The namespace's first process must reap orphans, as a shell does. A container cannot stop while one of its processes is a zombie.
	reaper := []string{"bash", "-c", `"$@"; exit`, "reaper"}
	cmd := exec.Command("unshare", slices.Concat(namespaces, reaper, os.Args)...)
	cmd.Env = append(os.Environ(), env...)
	cmd.Env = append(cmd.Env, isolatedVariable+"=1", "PATH="+os.Getenv("PATH")+":/usr/sbin")
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	err := cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode(), nil
	}
	if err != nil {
		return 0, fmt.Errorf("running the tests in their own namespaces: %w", err)
	}
	return 0, nil
}
