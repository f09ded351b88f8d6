package testserver

import (
	"os/exec"
	"runtime"
	"testing"

	"github.com/conclave-secrets/conclave/internal/command/child"
)

// Background starts a program, which is killed when the test ends.
func Background(t testing.TB, cmd *exec.Cmd) {
	t.Helper()
	stop, err := Spawn(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
}

// Spawn is Background for a program that outlives a test. The caller calls stop once.
func Spawn(cmd *exec.Cmd) (stop func(), err error) {
	cmd.SysProcAttr = child.Attributes()
	started, ended := make(chan error), make(chan struct{})
	go func() {
		// Linux kills the program when the thread that started it exits, and tests with their own network namespace end idle threads.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		started <- cmd.Start()
		<-ended
	}()
	if err := <-started; err != nil {
		close(ended)
		return nil, err
	}
	return func() { Kill(cmd); close(ended) }, nil
}

// Kill kills a program and waits for it. It ignores errors, because the program may have exited.
func Kill(cmd *exec.Cmd) {
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
}
