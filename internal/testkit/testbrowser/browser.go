//go:build unix

// Package testbrowser drives Chromium in tests by the visible names of links, buttons and fields. It implements the few DevTools
// protocol commands that this needs, over a pipe, because a full library takes longer to compile than the tests take to run.
//
// Start at Tab.
package testbrowser

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// ErrMissing reports that Chromium is not installed.
var ErrMissing = errors.New("chromium is not installed: scripts/test-deps installs it")

// A Browser is one process of Chromium. It is safe for concurrent use.
type Browser struct {
	process *exec.Cmd
	to      *os.File

	mu      sync.Mutex
	last    int
	waiting map[int]chan message
	tabs    map[string]*Tab // by session
}

type message struct {
	ID      int             `json:"id,omitempty"`
	Session string          `json:"sessionId,omitempty"`
	Method  string          `json:"method,omitempty"`
	Params  json.RawMessage `json:"params,omitempty"`
	Result  json.RawMessage `json:"result,omitempty"`
	Error   *struct {
		Message string `json:"message"`
	} `json:"error,omitempty"`
}

type object = map[string]any

// Start starts a browser that keeps its files in dir. It can reach only 127.0.0.1.
func Start(dir string) (*Browser, error) {
	program, err := exec.LookPath("chromium")
	if err != nil {
		return nil, ErrMissing
	}
	theirIn, to, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	from, theirOut, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(program, "--headless", "--disable-gpu", "--no-first-run", "--remote-debugging-pipe", "--user-data-dir="+dir,
		"--disable-background-networking", "--disable-component-update", "--disable-extensions", "--no-proxy-server", "--hide-scrollbars",
		// Each window would load the address bar's two pop-ups as pages, and each page would start a spare process.
		"--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,SpareRendererForSitePerProcess",
		"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost", "--ignore-certificate-errors", "about:blank")
	if os.Geteuid() == 0 { // Chromium does not start its sandbox as root
		cmd.Args = append(cmd.Args, "--no-sandbox")
	}
	cmd.ExtraFiles, cmd.SysProcAttr = []*os.File{theirIn, theirOut}, &syscall.SysProcAttr{Setpgid: true}
	if err := errors.Join(cmd.Start(), theirIn.Close(), theirOut.Close()); err != nil {
		return nil, err
	}
	b := &Browser{process: cmd, to: to, waiting: map[int]chan message{}, tabs: map[string]*Tab{}}
	go b.listen(from)
	return b, nil
}

// Close kills the browser and its child processes.
func (b *Browser) Close() error {
	err := errors.Join(b.to.Close(), syscall.Kill(-b.process.Process.Pid, syscall.SIGKILL))
	_ = b.process.Wait() // the error only reports the kill
	return err
}

func (b *Browser) listen(from *os.File) {
	defer from.Close()
	for lines := bufio.NewReader(from); ; {
		raw, err := lines.ReadBytes(0)
		var m message
		if err != nil || json.Unmarshal(raw[:len(raw)-1], &m) != nil {
			return // pending calls time out
		}
		b.mu.Lock()
		answer, tab := b.waiting[m.ID], b.tabs[m.Session]
		delete(b.waiting, m.ID)
		b.mu.Unlock()
		if answer != nil {
			answer <- m
		} else if tab != nil {
			tab.handleEvent(m)
		}
	}
}

// call sends a command to a tab's session, or with "" to the browser. out may be nil.
func (b *Browser) call(session, method string, params object, out any) error {
	answer := make(chan message, 1)
	b.mu.Lock()
	b.last++
	b.waiting[b.last] = answer
	command := object{"id": b.last, "method": method, "params": params}
	if session != "" {
		command["sessionId"] = session
	}
	raw, err := json.Marshal(command)
	if err == nil {
		_, err = b.to.Write(append(raw, 0))
	}
	b.mu.Unlock()
	if err != nil {
		return fmt.Errorf("%s: %w", method, err)
	}
	select {
	case m := <-answer:
		if m.Error != nil {
			return fmt.Errorf("%s: %s", method, m.Error.Message)
		}
		if out == nil {
			return nil
		}
		return json.Unmarshal(m.Result, out)
	case <-time.After(testwait.Timeout):
		return fmt.Errorf("%s: the browser does not answer", method)
	}
}
