package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/jepsen/bubble"
	"github.com/conclave-secrets/conclave/jepsen/history"
	"github.com/conclave-secrets/conclave/jepsen/pairs"
	"github.com/conclave-secrets/conclave/jepsen/report"
	"github.com/conclave-secrets/conclave/jepsen/sim"
)

// Seeds are sharded over child processes with one processor each, because a seed repeats only if one goroutine runs at a time. A
// child gets its task as a JSON argument, and writes one line per seed to standard output.

// shardCommand is the first argument of a child.
const shardCommand = "simulate-shard"

// A shard is the work of one child: count seeds from first on, each step apart.
type shard struct {
	First, Step, Count uint64
	Options            sim.Options
	Keep               string // directory for the reports of failing seeds; may be empty
	KeepAll            bool   // write reports for all seeds
	Commit             string
	Trace              bool           // print the nodes' logs to standard error
	Batch              string         // the directory of their batch; may be empty
	Mutant             string         // if set, inject this mutant and ignore the other options
	Pairs              *pairs.Options // if set, run operation pairs instead of the simulation
	Exact              string         // if set, the binary that runs each seed in a process of its own; see exact.go
}

// next returns the rest of s after seed.
func (s shard) next(seed uint64) shard {
	s.Count -= (seed-s.First)/s.Step + 1
	s.First = seed + s.Step
	return s
}

// replayLine is the command that runs one of the shard's seeds again.
func (s shard) replayLine(seed uint64) string {
	s.Options.Seed = seed
	if s.Exact != "" {
		return replayLine(s.Options) + " --exact"
	}
	return replayLine(s.Options)
}

// A verdict is a child's result for one seed.
type verdict struct {
	Seed        uint64
	Fingerprint string
	Counts      sim.Counts
	Wrong       []string
	Searched    int                 // requests that porcupine checked completely
	Faults      []report.FaultCount // the injected faults, and how many had an effect
	Folder      string              // of its report
	Pair        *pairs.Result       // the result of an operation pair, or nil
}

// exitUnable is a child's exit code for an invalid task. It differs from those of a failing seed: 1 for a bubble's failure and 2
// for a panic.
const exitUnable = 4

const (
	beginMark   = "simulating seed "
	verdictMark = "verdict "
)

// runShard is the child's main function, and exits the process. one runs a seed.
func runShard(args []string, one func(shard, bubble.Runner, uint64) (*verdict, error)) {
	// Leave Ctrl-C to the parent, which stops its children. A child that exited first would look like a crash in its seed.
	signal.Ignore(os.Interrupt)
	var s shard
	if len(args) != 1 {
		check(fmt.Errorf("%s is for this program itself", shardCommand))
	}
	check(json.Unmarshal([]byte(args[0]), &s))
	bubble.Main(func(in bubble.Runner) {
		for i := range s.Count {
			seed := s.First + i*s.Step
			fmt.Println(beginMark, seed)
			v, err := one(s, in, seed)
			check(err)
			check(writeVerdict(v))
		}
	})
}

// check exits a child that cannot do its work.
func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "jepsen:", err)
		os.Exit(exitUnable)
	}
}

// runSeed runs one seed of a shard.
func runSeed(s shard, in bubble.Runner, seed uint64) (*verdict, error) {
	switch {
	case s.Mutant != "":
		return s.runMutant(in, seed)
	case s.Pairs != nil:
		return s.runPair(in, seed)
	}
	return s.simulate(in, seed)
}

// runMutant runs one seed with the mutant.
func (s *shard) runMutant(in bubble.Runner, seed uint64) (*verdict, error) {
	if found, known, err := pairs.RunMutant(in, s.Mutant, seed); known || err != nil {
		return &verdict{Seed: seed, Counts: sim.Counts{Seeds: 1}, Wrong: found}, err
	}
	seeds, caught, err := sim.RunMutant(in, s.Mutant, seed, 1)
	v := &verdict{Seed: seed, Counts: sim.Counts{Seeds: seeds}}
	if caught != "" {
		v.Wrong = []string{caught}
	}
	return v, err
}

// simulate runs and checks one seed.
func (s *shard) simulate(in bubble.Runner, seed uint64) (*verdict, error) {
	o := s.Options
	o.Seed = seed
	var logged bytes.Buffer
	var logs io.Writer = &logged
	if s.Trace {
		logs = io.MultiWriter(logs, os.Stderr)
	}
	o.Logger = slog.New(slog.NewTextHandler(logs, nil))
	result, err := sim.Run(in, o)
	if err != nil {
		return nil, err
	}
	run := result.Run
	run.Commit, run.Machine, run.Replay, run.Started, run.Batch = s.Commit, machine(), s.replayLine(seed), time.Now(), s.Batch
	if run.Options, err = json.Marshal(o); err != nil {
		return nil, err
	}
	sum := report.Summarise(run)
	v := &verdict{Seed: seed, Fingerprint: result.Fingerprint, Counts: result.Counts, Wrong: sum.Found, Searched: sum.Searched, Faults: sum.Faults}
	if s.Keep != "" && (s.KeepAll || len(v.Wrong) > 0) {
		v.Folder, err = writeReport(s.Keep, run, sum, logged.Bytes())
	}
	return v, err
}

// writeReport writes a seed's report, with its history and the log of its nodes and faults.
func writeReport(dir string, run *history.Run, sum *report.Summary, logged []byte) (folder string, err error) {
	scratch, err := os.MkdirTemp("", "jepsen-")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	file := filepath.Join(scratch, "nodes.log")
	if err := os.WriteFile(file, logged, 0o600); err != nil {
		return "", err
	}
	return report.Write(dir, run, sum, []string{file})
}

func writeVerdict(v *verdict) error {
	text, err := json.Marshal(v)
	if err == nil {
		fmt.Println(verdictMark + string(text))
	}
	return err
}

// start runs a shard in a child and passes on its verdicts. A crash is a violation in the current seed, and a new child runs the
// remaining seeds.
func (s shard) start(ctx context.Context, hear func(*verdict)) error {
	for s.Count > 0 && ctx.Err() == nil {
		part := s
		if s.Exact != "" {
			part.Count = 1
		}
		died, err := part.child(ctx, hear)
		switch {
		case died != nil:
			hear(died)
			s = s.next(died.Seed)
		case err == nil && s.Exact != "":
			s = s.next(s.First)
		default:
			return err
		}
	}
	return nil
}

// child runs one child until it exits. died is the verdict for the seed in which it crashed, or nil.
func (s shard) child(ctx context.Context, hear func(*verdict)) (died *verdict, err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	task, err := json.Marshal(s)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, cmp.Or(s.Exact, self), shardCommand, string(task))
	cmd.Env = append(os.Environ(), bubble.Environment()...)
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	var stderr tail
	cmd.Stderr = &stderr
	if s.Trace {
		cmd.Stderr = io.MultiWriter(&stderr, os.Stderr)
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	begun, rest := listen(out, hear)
	err = cmd.Wait()
	var exit *exec.ExitError
	switch {
	case err == nil || ctx.Err() != nil:
		return nil, nil
	case !errors.As(err, &exit):
		return nil, err
	case exit.ExitCode() == exitUnable:
		return nil, errors.New(strings.TrimSpace(strings.TrimPrefix(string(stderr), "jepsen: ")))
	}
	var seed uint64
	if _, err := fmt.Sscan(begun, &seed); err != nil {
		return nil, fmt.Errorf("a shard ended before its first seed: %v: %s", exit, stderr)
	}
	return &verdict{Seed: seed, Counts: sim.Counts{Seeds: 1}, Wrong: []string{describeExit(exit, rest, string(stderr))}}, nil
}

// describeExit describes a child's exit: the panic message, if any, and then the end of its output.
func describeExit(exit error, stdout, stderr string) string {
	what := exit.Error()
	for line := range strings.Lines(stderr) {
		if strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ") {
			what = strings.TrimSpace(line)
			break
		}
	}
	return fmt.Sprintf("the process ended: %s\n%s\n%s", what, stdout, stderr)
}

// listen reads a child's output: verdicts, the current seed, and other text.
func listen(out io.Reader, hear func(*verdict)) (begun, rest string) {
	lines := bufio.NewReader(out)
	var other tail
	for {
		line, err := lines.ReadString('\n')
		if seed, ok := strings.CutPrefix(line, beginMark); ok {
			begun = strings.TrimSpace(seed)
		} else if text, ok := strings.CutPrefix(line, verdictMark); ok {
			v := &verdict{}
			if json.Unmarshal([]byte(text), v) == nil {
				hear(v)
			}
		} else {
			_, _ = other.Write([]byte(line)) // never fails
		}
		if err != nil {
			return begun, string(other)
		}
	}
}

// tail keeps the last bytes written to it.
type tail []byte

const tailSize = 64 << 10

func (t *tail) Write(p []byte) (int, error) {
	*t = append(*t, p...)
	if len(*t) > 2*tailSize {
		*t = append((*t)[:0], (*t)[len(*t)-tailSize:]...)
	}
	return len(p), nil
}
