package process_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// However "conclave dev" exits, it leaves no process. It leaves files only if it is killed, and the next "dev" removes them.
func TestDevEnds(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name string
		end  func(*testing.T, *devRun)
		code int
		says string
	}{
		{"Ctrl-C", func(t *testing.T, d *devRun) { d.signal(t, -d.cmd.Process.Pid, syscall.SIGINT) }, 0, ""},
		{"SIGTERM", func(t *testing.T, d *devRun) { d.signal(t, d.cmd.Process.Pid, syscall.SIGTERM) }, 0, ""},
		{"SIGHUP", func(t *testing.T, d *devRun) { d.signal(t, d.cmd.Process.Pid, syscall.SIGHUP) }, 0, ""},
		{"a node dies, which comes back", func(t *testing.T, d *devRun) {
			d.signal(t, d.nodes(t)[0], syscall.SIGKILL)
			testwait.For(t, "the node comes back", func(context.Context) error {
				if said := d.errs.String(); !strings.Contains(said, "is back, unsealed") {
					return errors.New(said)
				}
				return nil
			})
			d.signal(t, d.cmd.Process.Pid, syscall.SIGTERM)
		}, 0, "signal: killed"},
		{"a node dies for good", func(t *testing.T, d *devRun) {
			identities, err := filepath.Glob(filepath.Join(d.tmp, "*", "*", "data", "identity.json"))
			if err != nil || len(identities) != 3 {
				t.Fatal(identities, err)
			}
			for _, file := range identities {
				barIdentity(t, file)
			}
			d.signal(t, d.nodes(t)[0], syscall.SIGKILL)
		}, 2, "exited while unsealing"},
	} {
		t.Run(test.name, func(t *testing.T) {
			d := startDev(t, t.TempDir())
			test.end(t, d)
			got := d.wait(t)
			if got.code != test.code || !strings.Contains(got.err, test.says) {
				t.Errorf("exit code %d, want %d\n%s", got.code, test.code, got.err)
			}
			noTrace(t, "dev", got.out+got.err)
			d.nothingLeft(t)
			wantEmpty(t, d.tmp)
		})
	}
	t.Run("kill -9", func(t *testing.T) {
		d := startDev(t, t.TempDir())
		d.signal(t, d.cmd.Process.Pid, syscall.SIGKILL)
		d.wait(t)
		d.nothingLeft(t)
		next := startDev(t, d.tmp)
		next.signal(t, next.cmd.Process.Pid, syscall.SIGTERM)
		next.wait(t)
		wantEmpty(t, d.tmp)
	})
}

// Under nohup, the cluster and its command outlive their terminal.
func TestDevSurvivesAHangupUnderNohup(t *testing.T) {
	t.Parallel()
	const script = `kill -HUP $PPID $$ && "$0" kv put app/db password=x`
	cmd := exec.CommandContext(t.Context(), "nohup", binary, "dev", "--port", "0", "--", "sh", "-c", script, binary)
	cmd.Env = append(withoutSettings(os.Environ()), "TMPDIR="+t.TempDir())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// barIdentity puts a directory where a node keeps its identity. A damaged file would not do:
// a running node writes a new one when it hears of another member.
func barIdentity(t *testing.T, file string) {
	t.Helper()
	for {
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
		err := os.Mkdir(file, 0o700)
		if err == nil {
			return
		}
		if !errors.Is(err, fs.ErrExist) { // the node was faster: once more
			t.Fatal(err)
		}
	}
}

// A devRun is one running "conclave dev".
type devRun struct {
	cmd  *exec.Cmd
	tmp  string
	out  growing
	errs growing

	ended chan struct{} // closed when the process has ended; err is set then
	err   error
}

// growing is what a process has written so far.
type growing struct {
	mu   sync.Mutex
	text bytes.Buffer // guarded by mu
}

func (g *growing) Write(p []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.text.Write(p)
}

func (g *growing) String() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.text.String()
}

// startDev runs "dev" in a process group of its own and waits until it is up.
func startDev(t *testing.T, tmp string) *devRun {
	t.Helper()
	d := &devRun{tmp: tmp, ended: make(chan struct{})}
	d.cmd = exec.Command(binary, "dev", "--port", "0")
	d.cmd.Env = append(withoutSettings(os.Environ()), "TMPDIR="+tmp)
	d.cmd.Stdout, d.cmd.Stderr = &d.out, &d.errs
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	begun := time.Now()
	if err := d.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		d.err = d.cmd.Wait()
		close(d.ended)
	}()
	t.Cleanup(func() {
		_ = d.cmd.Process.Kill() // it has ended, or the test has failed already
		<-d.ended
	})
	err := testwait.Poll(testwait.Context(t), func(context.Context) error {
		if strings.Contains(d.out.String(), "Ctrl-C stops it") {
			return nil
		}
		select {
		case <-d.ended:
			t.Fatalf("the development cluster ended instead of coming up: %v\n%s%s", d.err, &d.out, &d.errs)
		default:
		}
		return errors.New("it is still starting")
	})
	if err != nil {
		t.Fatalf("the development cluster does not come up: %v\n%s%s%s", err, &d.out, &d.errs, d.logs())
	}
	t.Logf("up after %v", time.Since(begun).Round(10*time.Millisecond))
	return d
}

// logs returns the ends of the nodes' logs.
func (d *devRun) logs() string {
	files, err := filepath.Glob(filepath.Join(d.tmp, "*", "*", "log"))
	if err != nil {
		return err.Error()
	}
	var all strings.Builder
	for _, file := range files {
		raw, err := os.ReadFile(file)
		if err != nil {
			raw = []byte(err.Error())
		}
		fmt.Fprintf(&all, "--- %s\n%s\n", file, raw[max(0, len(raw)-4000):])
	}
	return all.String()
}

func (d *devRun) signal(t *testing.T, pid int, s syscall.Signal) {
	t.Helper()
	if err := syscall.Kill(pid, s); err != nil {
		t.Fatal(err)
	}
}

// wait waits for its end. Whoever starts "dev" and has ended it must not wait
// forever for it.
func (d *devRun) wait(t *testing.T) said {
	t.Helper()
	select {
	case <-d.ended:
	case <-testwait.Context(t).Done():
		t.Fatalf("conclave dev does not end:\n%s%s", &d.out, &d.errs)
	}
	var ended *exec.ExitError
	if d.err != nil && !errors.As(d.err, &ended) {
		t.Fatal(d.err)
	}
	return said{d.cmd.ProcessState.ExitCode(), d.out.String(), d.errs.String()}
}

// nodes are the process ids of its children.
func (d *devRun) nodes(t *testing.T) (pids []int) {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		line, err := os.ReadFile(file)
		if err != nil || !bytes.Contains(line, []byte("--data-dir\x00"+d.tmp)) {
			continue // ended meanwhile, or someone else's
		}
		var pid int
		if _, err := fmt.Sscanf(file, "/proc/%d/", &pid); err != nil {
			t.Fatal(err)
		}
		pids = append(pids, pid)
	}
	return pids
}

// nothingLeft waits for the last process to go: after kill -9 the system tells
// them, and they stop in their own time.
func (d *devRun) nothingLeft(t *testing.T) {
	t.Helper()
	testwait.For(t, "all processes end", func(context.Context) error {
		if left := d.nodes(t); len(left) > 0 {
			return fmt.Errorf("processes %v are left", left)
		}
		return nil
	})
}

func wantEmpty(t *testing.T, dir string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		t.Errorf("%s is left", e.Name())
	}
}
