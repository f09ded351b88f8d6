package reload

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/cli/clitest"
)

func TestTheCommandGetsItsArgumentsButNotTheToken(t *testing.T) {
	const token = "cAnArY"
	t.Setenv("CONCLAVE_TOKEN", token)
	t.Setenv("COPY", token)
	t.Setenv("OTHER", "kept")
	inv, out, stderr := clitest.World(t, "", map[string]string{"CONCLAVE_TOKEN": token})
	err := Run(t.Context(), inv, []string{"sh", "-c", `echo "$CONCLAVE_TOKEN$COPY$OTHER"; echo "$0" >&2`, "$OTHER; x"})
	if err != nil || out.String() != "kept\n" || stderr.String() != "$OTHER; x\n" {
		t.Errorf("got %q, %q, %v", out, stderr, err)
	}
}

func TestFailuresAreReported(t *testing.T) {
	inv, _, _ := clitest.World(t, "", nil)
	if failed, ok := errors.AsType[*exec.ExitError](Run(t.Context(), inv, []string{"sh", "-c", "exit 3"})); !ok || failed.ExitCode() != 3 {
		t.Errorf("got %v, want the exit status 3", failed)
	}
	if err := Run(t.Context(), inv, []string{"no-such-program"}); !errors.Is(err, exec.ErrNotFound) {
		t.Errorf("got %v, want %v", err, exec.ErrNotFound)
	}
}

func TestACommandThatHangsIsKilled(t *testing.T) {
	inv, _, _ := clitest.World(t, "", nil)
	err := runWithin(t.Context(), inv, []string{"tail", "-f", os.DevNull}, 10*time.Millisecond)
	if err == nil || err.Error() != "it was killed after 10ms" {
		t.Errorf("got %v", err)
	}
}

// onOutput calls a function at each write.
type onOutput func()

func (f onOutput) Write(p []byte) (int, error) { f(); return len(p), nil }

func TestCancellingKillsARunningCommand(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	inv, _, _ := clitest.World(t, "", nil)
	inv.Out = onOutput(cancel)
	if err := Run(ctx, inv, []string{"sh", "-c", "echo started; exec tail -f /dev/null"}); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestAStartedServerMayKeepTheOutputOpen(t *testing.T) {
	inv, out, _ := clitest.World(t, "", nil)
	if err := Run(t.Context(), inv, []string{"sh", "-c", "tail -f /dev/null & echo $!"}); err != nil {
		t.Error(err)
	}
	id, err := strconv.Atoi(strings.TrimSpace(out.String()))
	if err != nil {
		t.Fatal(err)
	}
	server, err := os.FindProcess(id)
	if err == nil {
		err = server.Kill()
	}
	if err != nil && !errors.Is(err, os.ErrProcessDone) { // some versions of tail end when their output is closed
		t.Error(err)
	}
}
