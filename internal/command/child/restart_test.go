//go:build unix

package child

import (
	"bufio"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A supervised command: a script, its input and output, and its result.
type supervised struct {
	t        *testing.T
	child    *Command
	restarts chan Restart
	out      *os.File
	says     *bufio.Reader // out
	hears    *os.File
	ended    chan syscall.WaitStatus
	vanishes bool // the program does, before it starts again
}

// supervise starts a script whose variable V counts its starts.
func supervise(t *testing.T, grace time.Duration, script string) *supervised {
	t.Helper()
	pipe := func() (r, w *os.File) {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _, _ = r.Close(), w.Close() })
		return r, w
	}
	in, hears := pipe()
	says, out := pipe()
	s := &supervised{t: t, restarts: make(chan Restart), out: says, says: bufio.NewReader(says), hears: hears, ended: make(chan syscall.WaitStatus, 1)}
	starts := ""
	s.child = &Command{Program: "/bin/sh", Argv: []string{"sh", "-c", script}, files: [3]uintptr{in.Fd(), out.Fd(), out.Fd()}, signals: make(chan os.Signal),
		Restarts: s.restarts, Grace: grace, Environment: func() []string {
			starts += "I"
			return append(os.Environ(), "V="+starts)
		}}
	changed := make(chan os.Signal, 1)
	signal.Notify(changed, syscall.SIGCHLD)
	t.Cleanup(func() { signal.Stop(changed) })
	if err := s.child.start(); err != nil {
		t.Fatal(err)
	}
	over := make(chan struct{})
	t.Cleanup(func() {
		select {
		case <-over:
		default: // the test has failed before the script ended
			s.child.signal(syscall.SIGKILL)
		}
	})
	go func() {
		defer close(over)
		status, err := s.child.watch(changed)
		if (exit.Code(err) == exit.CannotRun) != s.vanishes {
			t.Error(err)
		}
		s.ended <- status
	}()
	return s
}

// expect waits for a line of the script.
func (s *supervised) expect(want string) {
	s.t.Helper()
	late := time.AfterFunc(testwait.Timeout, func() { _ = s.out.Close() })
	defer late.Stop()
	line, err := s.says.ReadString('\n')
	if got := strings.TrimSpace(line); got != want || err != nil {
		s.t.Fatalf("it said %q, %v, want %q", got, err, want)
	}
}

func (s *supervised) tells(line string) {
	s.t.Helper()
	if _, err := io.WriteString(s.hears, line+"\n"); err != nil {
		s.t.Fatal(err)
	}
}

func (s *supervised) ends(want int) {
	s.t.Helper()
	if status := <-s.ended; status.ExitStatus() != want {
		s.t.Errorf("it ended with %d, %v, want %d", status.ExitStatus(), status.Signal(), want)
	}
}

// A careful script prints when it is asked to exit, and exits when the test allows it.
const careful = `trap 'trap "" TERM; kill $! 2>/dev/null; echo asked; read x; exit 3' TERM
trap 'echo told' USR2
(echo up $V; exec sleep 60) &
while :; do wait; done`

// A command that is being restarted may take its time to exit. It then starts once, with the latest environment, however many
// restarts were requested, and every requester is notified.
func TestRestart(t *testing.T) {
	s := supervise(t, time.Hour, careful)
	s.expect("up I")
	started := make(chan string, 3)
	s.restarts <- Restart{Started: func() { started <- "first" }}
	s.expect("asked")
	s.restarts <- Restart{Started: func() { started <- "second" }}
	select {
	case who := <-started:
		t.Errorf("the %s one hears of a start before there is one", who)
	default:
	}
	s.tells("end")
	s.expect("up II")
	if one, two := <-started, <-started; one != "first" || two != "second" || len(started) > 0 {
		t.Errorf("%s and %s heard of it, and %d more", one, two, len(started))
	}
	s.restarts <- Restart{Instead: syscall.SIGUSR2}
	s.expect("told")
	s.child.signals <- syscall.SIGTERM
	s.expect("asked")
	s.tells("end")
	s.ends(3)
}

// An interrupt during a restart stops the command for good. Other signals do not.
func TestEndInsteadOfRestart(t *testing.T) {
	for _, c := range []struct {
		signal syscall.Signal
		again  bool
	}{{syscall.SIGTERM, false}, {syscall.SIGINT, false}, {syscall.SIGQUIT, false}, {syscall.SIGUSR1, true}} {
		s := supervise(t, time.Hour, "trap '' INT QUIT USR1\n"+careful)
		s.expect("up I")
		s.restarts <- Restart{Started: func() {}}
		s.expect("asked")
		s.child.signals <- c.signal
		s.tells("end")
		if c.again {
			s.expect("up II")
			s.child.signals <- syscall.SIGTERM
			s.expect("asked")
			s.tells("end")
		}
		s.ends(3)
		if s.child.interrupted != (c.signal == syscall.SIGINT) {
			t.Errorf("%v: interrupted: %v", c.signal, s.child.interrupted)
		}
	}
}

// A command that is already stopping for a restart gets no second SIGTERM when this process is asked to exit.
func TestSIGTERMDuringARestartIsNotRepeated(t *testing.T) {
	s := supervise(t, time.Hour, `trap 'echo asked' TERM
trap 'echo told; kill $!; exit 3' XCPU
(echo up; exec sleep 60) &
while :; do wait; done`)
	s.expect("up")
	s.restarts <- Restart{Started: func() { t.Error("it has started again") }}
	s.expect("asked")
	s.child.signals <- syscall.SIGTERM
	s.child.signals <- syscall.SIGXCPU // a shell runs the traps of pending signals in the order of their numbers
	s.expect("told")
	s.ends(3)
}

// A restart fails if the program no longer exists.
func TestProgramThatVanishes(t *testing.T) {
	s := supervise(t, time.Hour, "echo up $V; exec cat")
	s.expect("up I")
	s.child.Program, s.vanishes = filepath.Join(t.TempDir(), "none"), true
	s.restarts <- Restart{Started: func() { t.Error("it has started again") }}
	<-s.ended // supervise checks the error
}

// A command that does not exit for a restart is killed after the grace period. The next one is not.
func TestStubbornCommandIsKilled(t *testing.T) {
	s := supervise(t, 50*time.Millisecond, `trap '' TERM
echo up $V
test $V = I || { sleep 0.2; exit 5; }
while :; do sleep 60 & wait; done`)
	s.expect("up I")
	s.restarts <- Restart{Started: func() {}}
	s.expect("up II")
	s.ends(5)
}

// We exit with the command's exit code, or with the shell's code for the signal that killed it.
func TestEndLike(t *testing.T) {
	for script, want := range map[string]int{"exit 0": 0, "exit 1": 1, "exit 255": 255, "kill -KILL $$": 137, "kill -USR1 $$": 138} {
		s := supervise(t, time.Hour, script)
		if err := s.child.EndLike(<-s.ended); exit.Code(err) != want {
			t.Errorf("%s: exit code %d, want %d", script, exit.Code(err), want)
		}
	}
}

// The worker prints each signal, and exits only when the test allows it.
const worker = `exec 3<&0
sh -c 'trap "echo worker reloads" USR1; trap "echo worker drains; read x <&3; echo worker exits; exit" TERM
(echo up $V; exec sleep 60) & while :; do wait; done' &
`

// A script exits at once, and leaves its server behind. That is stopped and waited for, at a restart and at the end.
func TestRemainingProcessesAreWaitedFor(t *testing.T) {
	s := supervise(t, time.Hour, "trap 'exit 4' TERM\n"+worker+"wait")
	s.expect("up I")
	s.restarts <- Restart{Started: func() {}}
	s.expect("worker drains")
	s.restarts <- Restart{Started: func() {}} // this would stop the next start, if that had happened
	s.tells("end")
	s.expect("worker exits")
	s.expect("up II")
	s.child.signals <- syscall.SIGTERM
	s.expect("worker drains")
	select {
	case s.restarts <- Restart{Started: func() { t.Error("it has started again") }}:
	case <-s.ended:
		t.Fatal("it has ended before its worker")
	}
	s.tells("end")
	s.expect("worker exits")
	s.ends(4)
}

func TestWorkersGetNeitherReloadsNorTheFirstSIGTERM(t *testing.T) {
	s := supervise(t, time.Hour, "trap 'echo reloads' USR1; trap 'echo stops; read x; echo exits; exit 4' TERM\n"+worker+"while :; do wait; done")
	s.expect("up I")
	s.restarts <- Restart{Instead: syscall.SIGUSR1}
	s.expect("reloads")
	s.child.signals <- syscall.SIGUSR1
	s.expect("reloads")
	s.child.signals <- syscall.SIGTERM
	s.expect("stops")
	s.tells("end")
	s.expect("exits")
	s.expect("worker drains")
	s.tells("end")
	s.ends(4)
}

// A shell runs its trap only after its foreground command, which therefore gets SIGTERM before it would be killed.
func TestOverdueGroupGetsSIGTERM(t *testing.T) {
	s := supervise(t, 5*time.Second, `test $V = I || exit 5
trap : TERM
sh -c 'trap "echo asked; exit" TERM; (echo up; exec sleep 60) & wait'`)
	s.expect("up")
	s.restarts <- Restart{Started: func() {}}
	s.expect("asked")
	s.ends(5)
}
