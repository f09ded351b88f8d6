package testsignal

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// With this variable, the test binary sends itself SIGHUP, and then lets a child print its status. If the value is
// "reset", it calls Reset first.
const roleVariable = "CONCLAVE_TESTSIGNAL_ROLE"

func TestMain(m *testing.M) {
	role := os.Getenv(roleVariable)
	if role != "inherit" {
		Reset()
	}
	if role == "" {
		os.Exit(m.Run())
	}
	if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
		log.Fatal(err)
	}
	child := exec.Command("cat", "/proc/self/status")
	child.Stdout = os.Stdout
	if err := child.Run(); err != nil {
		log.Fatal(err)
	}
}

func TestChildrenStartWithDefaultSignals(t *testing.T) {
	runtime.LockOSThread() // the thread ends with the test, and its mask with it
	var blocked unix.Sigset_t
	blocked.Val[0] = 1 << (syscall.SIGUSR1 - 1)
	if err := unix.PthreadSigmask(unix.SIG_BLOCK, &blocked, nil); err != nil {
		t.Fatal(err)
	}
	for role, want := range map[string]uint64{
		"inherit": bits(syscall.SIGUSR1, syscall.SIGHUP, syscall.SIGINT, syscall.SIGTSTP), // Go itself handles SIGQUIT
		"reset":   0,
	} {
		cmd := exec.Command("bash", "-c", `trap "" HUP INT QUIT TSTP; exec "$0"`, os.Args[0]) // dash would clear the mask
		cmd.Env = append(os.Environ(), roleVariable+"="+role)
		status, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", role, err, status)
		}
		if got := unusualSignals(t, string(status)); got != want {
			t.Errorf("%s: the child blocks or ignores the signals %#x, want %#x", role, got, want)
		}
	}
}

func bits(signals ...syscall.Signal) (set uint64) {
	for _, s := range signals {
		set |= 1 << (s - 1)
	}
	return set
}

// unusualSignals returns the standard signals that a process blocks or ignores. The C library reserves some of the others.
func unusualSignals(t *testing.T, status string) uint64 {
	t.Helper()
	_, rest, _ := strings.Cut(status, "\nSigBlk:")
	var blocked, ignored uint64
	if _, err := fmt.Sscanf(rest, "%x\nSigIgn: %x", &blocked, &ignored); err != nil {
		t.Fatalf("%v in\n%s", err, status)
	}
	const standard = 1<<31 - 1
	return (blocked | ignored) & standard
}
