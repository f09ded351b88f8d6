package testhost

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A Terminal is a shell of the user admin. Its variables and background jobs last from one command to the next.
type Terminal struct {
	machine *Machine
	keys    io.Writer
	codes   *os.File // the shell prints the exit code of each command here
	lines   *bufio.Reader
}

// commandTimeout limits one command, which may be a loop that reboots several machines.
const commandTimeout = 3 * testwait.Timeout

// Terminal logs admin in.
func (m *Machine) Terminal() *Terminal {
	t := m.t
	t.Helper()
	cmd, err := m.command(t.Context(), "setpriv", "--reuid=admin", "--regid=admin", "--init-groups",
		"env", "--chdir=/home/admin", "HOME=/home/admin", "bash", "-o", "pipefail")
	if err != nil {
		t.Fatal(err)
	}
	keys, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	codes, codesWriter, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer codesWriter.Close()
	cmd.Stdout = codesWriter
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Wait() // the end of the test's context has killed it
		_ = codes.Close()
	})
	return &Terminal{m, keys, codes, bufio.NewReader(codes)}
}

// Type runs a command with some standard input, and returns its output and its exit code.
func (s *Terminal) Type(command, input string) (output string, code int) {
	t := s.machine.t
	t.Helper()
	const outputFile = "/home/admin/.output"
	_, err := fmt.Fprintf(s.keys, "rm -f %s; eval %s <<<%s >%[1]s 2>&1; echo $?\n", outputFile, show.ShellWord(command), show.ShellWord(input))
	if err != nil {
		t.Fatal(err)
	}
	if err := s.codes.SetReadDeadline(time.Now().Add(commandTimeout)); err != nil {
		t.Fatal(err)
	}
	_, errCode := fmt.Fscanln(s.lines, &code)
	printed, errOutput := os.ReadFile(s.machine.Path(outputFile))
	if errCode != nil || errOutput != nil {
		t.Fatalf("$ %s\n%s\nits exit code: %v; its output: %v", command, printed, errCode, errOutput)
	}
	return string(printed), code
}

// Run runs a command that must succeed, and returns its output without the last newline.
func (s *Terminal) Run(command string) string {
	t := s.machine.t
	t.Helper()
	output, code := s.Type(command, "")
	if code != 0 {
		t.Fatalf("$ %s\n%sexit code %d", command, output, code)
	}
	return strings.TrimSuffix(output, "\n")
}

// Await repeats a command until it succeeds.
func (s *Terminal) Await(command string) {
	t := s.machine.t
	t.Helper()
	testwait.For(t, command, func(context.Context) error {
		if output, code := s.Type(command, ""); code != 0 {
			return fmt.Errorf("exit code %d: %s", code, output)
		}
		return nil
	})
}
