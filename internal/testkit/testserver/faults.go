package testserver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// Fault injection. Only the goroutine that owns the server may call these methods.

// Hang sends SIGSTOP to the server's processes. The kernel still accepts connections, but nothing responds.
func (s *Server) Hang() error {
	_, err := s.freeze()
	return err
}

// Continue resumes a server after Hang.
func (s *Server) Continue() error {
	pids, err := s.family()
	return errors.Join(err, signal(pids, syscall.SIGCONT))
}

// Kill sends SIGKILL to all of the server's processes, and waits for them to exit. Only data in the page cache survives.
func (s *Server) Kill() error {
	pids, err := s.freeze()
	if err = errors.Join(err, signal(pids, syscall.SIGKILL)); err != nil {
		return err
	}
	<-s.ended // the exit status only reports the kill
	s.process = nil
	// Its session processes hold shared memory, which would block the next server.
	ctx, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
	defer cancel()
	return testwait.Poll(ctx, func(context.Context) error {
		if i := slices.IndexFunc(pids, alive); i >= 0 {
			return fmt.Errorf("process %d of %s is killed and does not end", pids[i], s.name)
		}
		return nil
	})
}

// Restart starts a killed server on its old data, and waits until it accepts logins.
func (s *Server) Restart() error { return s.restart() }

// freeze stops the server and its session processes, and returns their IDs. It stops the parent first, so that it forks no more.
func (s *Server) freeze() (stopped []int, err error) {
	for {
		pids, err := s.family()
		if err != nil {
			return stopped, err
		}
		running := slices.DeleteFunc(pids, func(pid int) bool { return slices.Contains(stopped, pid) })
		if len(running) == 0 {
			return stopped, nil
		}
		if err := signal(running, syscall.SIGSTOP); err != nil {
			return stopped, err
		}
		stopped = append(stopped, running...)
	}
}

// family returns the process IDs of the server and its children.
func (s *Server) family() ([]int, error) {
	if s.process == nil {
		return nil, fmt.Errorf("%s is down", s.name)
	}
	parent := s.process.Process.Pid
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", parent, parent))
	if err != nil {
		return nil, err
	}
	pids := []int{parent}
	for field := range strings.FieldsSeq(string(raw)) {
		pid, err := strconv.Atoi(field)
		if err != nil {
			return nil, err
		}
		pids = append(pids, pid)
	}
	return pids, nil
}

// signal signals processes, some of which may have exited.
func signal(pids []int, what syscall.Signal) error {
	var errs []error
	for _, pid := range pids {
		if err := syscall.Kill(pid, what); err != nil && !errors.Is(err, syscall.ESRCH) {
			errs = append(errs, fmt.Errorf("%v for process %d: %w", what, pid, err))
		}
	}
	return errors.Join(errs...)
}

// alive reports whether a process is running. A zombie is not.
func alive(pid int) bool {
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return false
	}
	_, after, _ := strings.Cut(string(raw), ") ") // the state follows the name
	return !strings.HasPrefix(after, "Z")
}

// LimitCPUShare gives two dozen of the server's session processes together the same share of busy CPUs as all processes under
// test, until stop. Each of PostgreSQL's processes starts a session, and Linux shares the CPUs equally among sessions, so the
// processes under test would otherwise get a twenty-fifth. The server must keep running meanwhile.
func (s *Server) LimitCPUShare() (stop func() error) {
	stopped, result := make(chan struct{}), make(chan error, 1)
	go func() {
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for done := map[int]bool{}; ; {
			pids, err := s.family()
			for _, pid := range pids {
				// A new process is in our own session at first. The write fails if the process has exited, if the kernel has no
				// such groups, and for users other than root if it comes within 100 ms of the last; the next tick tries again.
				if session, err := unix.Getsid(pid); err == nil && session == pid && !done[pid] {
					done[pid] = os.WriteFile(fmt.Sprintf("/proc/%d/autogroup", pid), []byte(sessionNice), 0) == nil
				}
			}
			select {
			case <-tick.C:
				if err == nil {
					continue
				}
			case <-stopped:
			}
			result <- err
			return
		}
	}()
	return func() error {
		close(stopped)
		return <-result
	}
}

// sessionNice gives a session a twenty-third of the normal weight.
const sessionNice = "14"
