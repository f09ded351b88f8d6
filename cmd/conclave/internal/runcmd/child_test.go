//go:build linux

package runcmd

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A shellOnTerminal is an interactive shell on a pseudo-terminal.
type shellOnTerminal struct {
	t    *testing.T
	pty  *os.File
	seen strings.Builder // output not yet consumed
}

func startShell(t *testing.T, dir string) *shellOnTerminal {
	t.Helper()
	pty, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("no terminal can be made here: %v", err)
	}
	t.Cleanup(func() { _ = pty.Close() })
	if err := unix.IoctlSetPointerInt(int(pty.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetInt(int(pty.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	terminal, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer terminal.Close()
	shell := exec.Command("bash", "--norc", "--noprofile", "--noediting", "-i")
	shell.Dir = dir
	shell.Env = append(os.Environ(), "PS1=READY> ", "LC_ALL=C", "HOME="+dir, "CONCLAVE_ADDR="+nobody(t))
	shell.Stdin, shell.Stdout, shell.Stderr = terminal, terminal, terminal
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := shell.Start(); err != nil {
		t.Skipf("no bash: %v", err)
	}
	t.Cleanup(func() {
		_ = shell.Process.Kill()
		_ = shell.Wait() // it reports that it was killed
	})
	return &shellOnTerminal{t: t, pty: pty}
}

func (s *shellOnTerminal) types(text string) {
	s.t.Helper()
	if _, err := s.pty.WriteString(text); err != nil {
		s.t.Fatal(err)
	}
}

// sees waits for a text, and discards the output before it.
func (s *shellOnTerminal) sees(text string) {
	s.t.Helper()
	late := time.AfterFunc(testwait.Timeout, func() { _ = s.pty.Close() })
	defer late.Stop()
	buffer := make([]byte, 4096)
	for !strings.Contains(s.seen.String(), text) {
		n, err := s.pty.Read(buffer)
		if err != nil {
			s.t.Fatalf("waiting for %q: %v; there is %q", text, err, s.seen.String())
		}
		s.seen.Write(buffer[:n])
	}
	_, rest, _ := strings.Cut(s.seen.String(), text)
	s.seen.Reset()
	s.seen.WriteString(rest)
}

// A supervised command owns the terminal: it can read, Ctrl-Z suspends it until it is resumed, and Ctrl-C ends it and the
// enclosing script.
func TestJobControl(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"conclave.hcl": `env { GREETING = "hello" }`, // no secret, so no server
		"s.sh":         "conclave run --mask -- sh -c 'echo up; exec cat'\necho went on\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := startShell(t, dir)
	s.sees("READY> ")
	s.types("conclave run --mask -- sh -c 'echo $GREETING-there; exec cat'\n")
	s.sees("hello-there")
	s.types("one\n")
	s.sees("one\r\none\r\n") // as it was typed, and as it was read
	s.types("\x1a")
	s.sees("Stopped")
	s.sees("READY> ")
	s.types("fg\n")
	s.sees("exec cat'")
	s.types("two\n")
	s.sees("two\r\ntwo\r\n")
	s.types("\x03")
	s.sees("READY> ")
	s.types("echo code=$?\n")
	s.sees("code=130")
	s.sees("READY> ")
	s.types("conclave run --mask -- sh -c 'echo $GREETING-behind; exec sleep 60' &\n") // in the background, it leaves the terminal alone
	s.sees("hello-behind")
	s.types("echo still=$?\n")
	s.sees("still=0")
	s.types("kill %1; while kill -0 %1; do :; done 2>/dev/null; echo over=$?\n")
	s.sees("over=0")
	s.types("echo again=$?\n")
	s.sees("again=0")
	s.sees("READY> ")
	s.types("bash s.sh\n")
	s.sees("up")
	s.types("\x03")
	s.sees("READY> ")
	s.types("echo after=$?\n")
	s.sees("after=130")
	if strings.Contains(s.seen.String(), "went on") {
		t.Error("the script went on after Ctrl-C")
	}
}

// A pager after the command keeps the terminal, a command in a pipeline can still prompt, and nohup protects it.
func TestPipelinesAndNohup(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "conclave.hcl"), []byte(`env { GREETING = "hello" }`), 0o600); err != nil {
		t.Fatal(err)
	}
	s := startShell(t, dir)
	s.types("conclave run --mask -- sh -c 'echo $GREETING; exec sleep 60' | sh -c 'read g; echo $g-pager; exec cat </dev/tty'\n")
	s.sees("hello-pager")
	s.types("one\n")
	s.sees("one\r\none\r\n")
	s.types("\x1a")
	s.sees("Stopped")
	s.sees("READY> ")
	s.types("fg\n")
	s.sees("/dev/tty'")
	s.types("two\n")
	s.sees("two\r\ntwo\r\n")
	s.types("\x03")
	s.sees("READY> ")
	s.types("conclave run --mask -- sh -c 'echo $GREETING-prompt; read x; echo got-$x' | cat\n")
	s.sees("hello-prompt")
	s.types("three\n")
	s.sees("got-three")
	s.sees("READY> ")
	s.types("nohup conclave run --mask -- sh -c 'kill -HUP $PPID $$; echo $GREETING-survivor' 2>&1 | cat\n")
	s.sees("hello-survivor")
}
