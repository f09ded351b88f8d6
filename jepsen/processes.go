package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/jepsen/fabric"
	"github.com/conclave-secrets/conclave/jepsen/faultfs"
	"github.com/conclave-secrets/conclave/jepsen/history"
	"github.com/conclave-secrets/conclave/jepsen/internal/consumer"
	"github.com/conclave-secrets/conclave/jepsen/real"
	"github.com/conclave-secrets/conclave/jepsen/report"
)

// realFlags holds the flags for runs with real processes.
type realFlags struct {
	options   real.Options
	out       string
	format    string
	keep      bool
	total     time.Duration // soak: of all runs together
	ifAble    bool
	race      bool
	consumers bool
	release   string
	commit    string // read at the start, because the checkout may change during a soak
}

func (f *realFlags) flags(c *cobra.Command, length time.Duration) {
	s := c.Flags()
	s.DurationVar(&f.options.For, "for", length, "how long faults are injected in a run")
	s.IntVar(&f.options.Nodes, "nodes", 5, "3 or 5 nodes")
	s.IntVar(&f.options.Standbys, "standbys", 0, "further nodes in a standby site, 80 ms away; enables the faults of sites")
	s.IntVar(&f.options.Clients, "clients", 6, "clients")
	s.DurationVar(&f.options.Pause, "pause", 25*time.Millisecond,
		"the longest pause between a client's requests; longer pauses reduce the load on the machine")
	s.Uint64Var(&f.options.Seed, "seed", 1, "the seed for the fault schedule")
	s.StringSliceVar(&f.options.Faults, "faults", nil, "the faults to inject (default: all): "+strings.Join(real.FaultNames(), ", "))
	s.BoolVar(&f.options.Unattended, "unattended", false, "enable unsealing by peers, and auto-unseal with a key file on every second node")
	s.BoolVar(&f.options.PlainDisks, "plain-disks", false, "use the machine's own disks, without disk faults")
	s.BoolVar(&f.consumers, "consumers", false, "run real applications instead of the clients, and check what they hold")
	s.BoolVar(&f.race, "race", false, "build the binary with the race detector (slow; needs a C compiler)")
	s.StringVar(&f.options.Binary, "binary", "", "conclave binary to run (default: built from this source, with adjustable clocks)")
	s.StringVar(&f.release, "from-release", "",
		"start with the binary of this earlier `COMMIT` and upgrade node by node ("+testprocess.FirstRelease+": the first release)")
	s.StringVar(&f.out, "out", defaultRuns, "folder for the reports")
	s.BoolVar(&f.keep, "keep", false, "keep the data directories of the nodes")
	s.StringVar(&f.format, "format", "text", "text or json")
	c.MarkFlagsMutuallyExclusive("consumers", "standbys")
	completeFormat(c)
	completeList(c, "faults", real.FaultNames)
}

func runCommand() *cobra.Command {
	var f realFlags
	c := &cobra.Command{
		Use:   "run",
		Short: "Run real processes in network namespaces, under faults",
		Long: `Run the real binary, each node in its own network namespace, and inject faults: partitions; delayed,
lost, reordered and duplicated packets; killed and paused processes; clock jumps; seals; leader
changes; power cuts; failing, full, corrupt and replaced disks; and membership changes. It needs root
for namespaces, TUN devices and FUSE, and touches only what it creates. If a run is killed, the next
one unmounts what it left.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return f.run(c.Context(), c.OutOrStdout(), func(i int) bool { return i == 0 })
		},
	}
	f.flags(c, 90*time.Second)
	c.Flags().BoolVar(&f.ifAble, "if-able", false, "exit with 0 and a notice if this user cannot create namespaces")
	return c
}

func soakCommand() *cobra.Command {
	var f realFlags
	c := &cobra.Command{
		Use:   "soak",
		Short: "Run real processes repeatedly, with consecutive seeds",
		Args:  cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			end := time.Now().Add(f.total)
			return f.run(c.Context(), c.OutOrStdout(), func(int) bool { return time.Now().Before(end) })
		},
	}
	f.flags(c, 5*time.Minute)
	c.Flags().DurationVar(&f.total, "total", time.Hour, "start no new run after this time")
	return c
}

// run executes runs while more returns true, and prints each result.
func (f *realFlags) run(ctx context.Context, out io.Writer, more func(i int) bool) (err error) {
	if err := f.valid(ctx); err != nil {
		return err
	}
	if err := fabric.Available(); err != nil && f.ifAble {
		fmt.Fprintf(os.Stderr, "\n*** NOT RUN, NOTHING WAS PROVEN: %v ***\n\n", err)
		return nil
	} else if err != nil {
		return err
	}
	gone, err := faultfs.Leftovers(os.TempDir())
	if len(gone) > 0 {
		fmt.Fprintln(os.Stderr, "unmounted what a run that was killed left:", strings.Join(gone, ", "))
	}
	if err != nil {
		return err
	}
	f.commit = commit(ctx)
	work, err := os.MkdirTemp("", "conclave-jepsen-")
	if err != nil {
		return err
	}
	defer func() {
		if f.keep {
			fmt.Fprintln(os.Stderr, "data directories:", work)
			return
		}
		err = errors.Join(err, os.RemoveAll(work))
	}()
	if err := f.build(ctx, work); err != nil {
		return err
	}
	wrong, empty := false, false
	for i := 0; more(i) && ctx.Err() == nil; i++ {
		s, folder, err := f.one(ctx, i, filepath.Join(work, fmt.Sprintf("run%d", i)))
		if err != nil {
			return err
		}
		if f.format == "json" {
			err = json.NewEncoder(out).Encode(s)
		} else {
			_, err = fmt.Fprint(out, formatSummary(filepath.Join(folder, "index.html"), s))
		}
		if err != nil {
			return err
		}
		wrong, empty = wrong || s.Verdict == report.Fail, empty || s.Verdict == report.Invalid
	}
	if ctx.Err() != nil {
		return fmt.Errorf("given up: %w", context.Cause(ctx))
	}
	return verdictError(wrong, empty)
}

// build builds the programs of a run into a folder.
func (f *realFlags) build(ctx context.Context, work string) (err error) {
	if f.options.Binary == "" {
		fmt.Fprintln(os.Stderr, "building conclave …")
		args := []string{"-tags", real.BuildTag + "," + testprocess.Tags} // see Makefile
		if f.race {
			args = append(args, "-race")
		}
		if f.options.Binary, err = testprocess.Build(ctx, work, args...); err != nil {
			return err
		}
	}
	if f.release != "" {
		fmt.Fprintln(os.Stderr, "building", f.release, "…")
		if f.options.Earlier, err = testprocess.BuildRelease(ctx, work, f.release); err != nil {
			return err
		}
	}
	if f.consumers {
		f.options.Consumers = filepath.Join(work, "consumers")
		if err := consumer.Build(ctx, f.options.Consumers, ""); err != nil {
			return err
		}
	}
	return nil
}

// one executes run number i.
func (f *realFlags) one(ctx context.Context, i int, dir string) (*report.Summary, string, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, "", err
	}
	o := f.options
	o.Seed, o.Dir = o.Seed+uint64(i), dir
	began := time.Now()
	o.Progress = func(what string) {
		fmt.Fprintf(os.Stderr, "seed %d, %6.1f s: %s\n", o.Seed, time.Since(began).Seconds(), what)
	}
	done, err := real.Run(ctx, o)
	if ctx.Err() != nil {
		// Without the final recovery and reads, the history would look like data loss.
		return nil, "", fmt.Errorf("seed %d was given up in the middle: %w", o.Seed, errors.Join(context.Cause(ctx), err))
	}
	if err != nil {
		return nil, "", err
	}
	run := &history.Run{
		Kind: "real", Seed: o.Seed, Nodes: o.Nodes + o.Standbys, Clients: o.Clients, Length: o.For, Commit: f.commit, Machine: machine(),
		Disks: done.Disks, Started: done.Started, Replay: f.again(o), Violated: done.Violations, Invalid: done.Invalid, Notes: done.Notes, Gaps: done.Gaps,
		Promotions: done.Promotions,
		Ops:        done.Ops, Faults: done.Faults,
	}
	s := report.Summarise(run)
	folder, err := report.Publish(f.out, run, s, done.NodeLogs)
	return s, folder, err
}

// again returns the command that repeats a run's fault schedule. Real processes do not repeat exactly.
func (f *realFlags) again(o real.Options) string {
	line := fmt.Sprintf("go run ./jepsen run --seed %d --for %v --nodes %d --clients %d", o.Seed, o.For, o.Nodes, o.Clients)
	if o.Standbys > 0 {
		line += fmt.Sprint(" --standbys ", o.Standbys)
	}
	if f.consumers {
		line += " --consumers"
	}
	if o.Unattended {
		line += " --unattended"
	}
	if o.PlainDisks {
		line += " --plain-disks"
	}
	if f.race {
		line += " --race"
	}
	if len(o.Faults) > 0 {
		line += fmt.Sprintf(" --faults '%s'", strings.Join(o.Faults, ","))
	}
	return line
}
