package agent

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"time"

	"github.com/conclave-secrets/conclave/internal/command/child"
)

// runCommand runs a template's command until it exits or times out.
func (a *agent) runCommand(ctx context.Context, t Template) error {
	argv, timeout := t.Command, cmp.Or(t.Timeout, DefaultCommandTimeout)
	if len(argv) == 1 {
		argv = shell(argv[0])
	}
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("it was killed after %v", timeout))
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = a.Env, a.Out, a.Out, child.Attributes()
	cmd.Cancel, cmd.WaitDelay = func() error { return killAll(cmd.Process) }, time.Second
	err := cmd.Run()
	if cmd.ProcessState == nil || !cmd.ProcessState.Success() { // its background processes may keep its output open
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}
