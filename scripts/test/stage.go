package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// A runner runs stages. It writes the events of each to DIR/STAGE.json, and the logs of its failures below DIR/logs/STAGE.
type runner struct {
	dir        string
	out        io.Writer
	generators []generator
}

// test runs go test with each list of arguments, all at the same time.
func (r runner) test(stage string, commands ...[]string) error {
	return r.record(stage, func(output io.Writer, handle func(event)) error {
		var mu sync.Mutex // guards both writers, and handle
		shared := r
		shared.out = lockedWriter{&mu, r.out}
		failures := make([]error, len(commands))
		var running sync.WaitGroup
		for i, args := range commands {
			running.Go(func() {
				failures[i] = shared.goTest(args, lockedWriter{&mu, output}, func(e event) {
					mu.Lock()
					defer mu.Unlock()
					handle(e)
				})
			})
		}
		running.Wait()
		return errors.Join(failures...)
	})
}

type lockedWriter struct {
	mu  *sync.Mutex
	out io.Writer
}

func (w lockedWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.out.Write(p)
}

func (r runner) goTest(args []string, output io.Writer, handle func(event)) error {
	cmd := exec.Command("go", append([]string{"test", "-json"}, args...)...)
	cmd.Stderr = output
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	printer := newPrinter(r.out)
	err = readEvents(events, func(e event) {
		handle(e)
		printer.add(e)
	})
	return errors.Join(err, events.Close(), cmd.Wait())
}

// exec runs a program. It may leave files in the folder that $STAGE_LOGS names.
func (r runner) exec(stage string, command []string) error {
	return r.record(stage, func(output io.Writer, _ func(event)) error {
		cmd := exec.Command(command[0], command[1:]...)
		cmd.Env = append(cmd.Environ(), "STAGE_LOGS="+r.logFolder(stage, testID{}))
		cmd.Stdout, cmd.Stderr = output, output
		return cmd.Run()
	})
}

// record runs a stage and stores its results. If it fails although no test has, the stage itself counts as a failed test.
func (r runner) record(stage string, run func(output io.Writer, handle func(event)) error) error {
	fmt.Fprintln(r.out, "==", stage)
	start := time.Now()
	if err := os.RemoveAll(r.logFolder(stage, testID{})); err != nil {
		return err
	}
	var output strings.Builder
	var events []event
	all := results{}
	handle := func(e event) {
		events = append(events, e)
		all.add(stage, e)
	}
	failure := run(io.MultiWriter(&output, os.Stderr), handle)
	if failure != nil && len(all.failures()) == 0 {
		whole := testID{Test: stage}
		handle(event{testID: whole, Action: "output", Output: output.String() + failure.Error() + "\n"})
		handle(event{testID: whole, Action: "fail"})
	}
	err := errors.Join(failure, r.saveEvents(stage, events), r.saveLogs(stage, all.failures(), events))
	fmt.Fprintln(r.out, "==", stage, "took", time.Since(start).Round(time.Second))
	r.printFailures(all)
	if err != nil {
		return fmt.Errorf("stage %s: %w", stage, err)
	}
	return nil
}

func (r runner) saveEvents(stage string, events []event) error {
	var lines bytes.Buffer
	encoder := json.NewEncoder(&lines)
	for _, e := range events {
		if err := encoder.Encode(e); err != nil {
			return err
		}
	}
	return writeFile(filepath.Join(r.dir, stage+".json"), lines.Bytes())
}

func writeFile(path string, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, content, 0o644)
}
