package devcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
)

// runCommand runs the user's command in the foreground and returns its exit code. It ignores Ctrl-C, which the terminal also
// sends to the command, and forwards SIGTERM. It reports a node that exits meanwhile but continues, because the command may have
// killed it on purpose.
func (d *devCluster) runCommand(argv []string) error {
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env = d.commandEnvironment()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = d.inv.In, d.inv.Out, d.inv.Err

	signals := make(chan os.Signal, 4)
	signal.Notify(signals, stopSignals()...)
	defer signal.Stop(signals)
	if err := cmd.Start(); err != nil {
		code := exit.CannotRun
		if errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist) {
			code = exit.NoCommand
		}
		return exit.Fail(code, fmt.Errorf("running %s: %w", argv[0], err), "Check the command after '--'.")
	}
	running, over := context.WithCancel(context.Background())
	defer over()
	for _, n := range d.nodes {
		go func() {
			if n.exitsBefore(running) {
				exit.Report(d.inv.Err, n.failure("exited while the command ran"), d.inv.Format == show.FormatJSON)
			}
		}()
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for {
		select {
		case err := <-ended:
			return commandResult(argv[0], err)
		case s := <-signals:
			if s == os.Interrupt {
				continue
			}
			if err := cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
				return devFailure("forwarding a signal to "+argv[0], err, "")
			}
		}
	}
}

// commandResult converts the command's exit status to this process's exit code.
func commandResult(name string, err error) error {
	if err == nil {
		return nil
	}
	var ended *exec.ExitError
	if !errors.As(err, &ended) {
		return devFailure("running "+name, err, "")
	}
	if status, ok := ended.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return exit.With(128 + int(status.Signal()))
	}
	return exit.With(ended.ExitCode())
}
