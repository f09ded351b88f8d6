package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/jepsen/history"
	"github.com/conclave-secrets/conclave/jepsen/report"
)

func checkCommand() *cobra.Command {
	var format string
	c := &cobra.Command{
		Use:   "check FILE...",
		Short: "Check saved histories",
		Long: `Check saved histories (history.jsonl) with two oracles: porcupine, key by key, and a witness
that orders the requests by the log indexes in their responses.`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, files []string) error {
			if err := checkChoice(format, "text", "json"); err != nil {
				return err
			}
			wrong, empty := false, false
			for _, file := range files {
				run, err := readHistory(file)
				if err != nil {
					return err
				}
				s := report.Summarise(run)
				if format == "json" {
					if err := json.NewEncoder(c.OutOrStdout()).Encode(s); err != nil {
						return err
					}
				} else {
					fmt.Fprint(c.OutOrStdout(), formatSummary(file, s))
				}
				wrong, empty = wrong || s.Verdict == report.Fail, empty || s.Verdict == report.Invalid
			}
			return verdictError(wrong, empty)
		},
	}
	c.Flags().StringVar(&format, "format", "text", "text or json")
	completeFormat(c)
	return c
}

func reportCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "report [DIR]",
		Short: "Check all runs in a folder again, and regenerate their reports and totals",
		Long: `Check all runs in a folder again, and regenerate their reports and totals. For runs whose
histories were not kept, their summaries are used.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			dir := defaultRuns
			if len(args) == 1 {
				dir = args[0]
			}
			return regenerate(dir, c.OutOrStdout())
		},
	}
}

// regenerate regenerates the reports in dir from its histories and summaries.
func regenerate(dir string, out io.Writer) error {
	if _, err := os.ReadDir(dir); err != nil {
		return fmt.Errorf("reading runs: %w; `jepsen sim --out` and `jepsen run` make such a folder", err)
	}
	files, err := filepath.Glob(filepath.Join(dir, "*", "history.jsonl"))
	if err != nil {
		return err
	}
	for _, file := range files {
		run, err := readHistory(file)
		if err != nil {
			return err
		}
		folder, err := report.Write(dir, run, report.Summarise(run), nil)
		if err != nil {
			return err
		}
		fmt.Fprintln(out, filepath.Join(folder, "index.html"))
	}
	totals, err := report.Total(dir)
	if errors.Is(err, report.ErrNoRuns) {
		return fmt.Errorf("%w; `jepsen sim --out` and `jepsen run` write them", err)
	}
	if err != nil {
		return err
	}
	if err := report.Index(dir); err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "%s\n%s", filepath.Join(dir, "index.html"), totals)
	return err
}

// defaultRuns is the default output directory.
const defaultRuns = "jepsen/runs"

func readHistory(file string) (*history.Run, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	if info, err := f.Stat(); err == nil && info.IsDir() {
		return nil, errors.Join(fmt.Errorf("%s is a folder; name a history in it, as in %s", file, filepath.Join(file, "history.jsonl")), f.Close())
	}
	defer f.Close() // read only
	run, err := history.Read(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w; it was changed or cut off since it was written, or another version wrote it: "+
			"make the run again, or take the file away", file, err)
	}
	return run, nil
}

// formatSummary formats a summary for a terminal.
func formatSummary(name string, s *report.Summary) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s\n", name, s.Verdict)
	fmt.Fprintf(&b, "  %s run, seed %d, %d nodes: %d requests", s.Kind, s.Seed, s.Nodes, s.Ops)
	for _, outcome := range []history.Outcome{history.Done, history.Refused, history.NotDone, history.Unknown} {
		if n := s.Outcomes[outcome.String()]; n > 0 {
			fmt.Fprintf(&b, ", %d %s", n, outcome)
		}
	}
	fmt.Fprintf(&b, "\n  %d of them searched by porcupine on %d keys, all by the witness\n", s.Searched, s.Keys)
	if s.Ops == 0 { // a run with applications has its results in the notes
		for _, note := range s.Notes {
			fmt.Fprintf(&b, "  %s\n", note)
		}
	}
	if s.Undecided > 0 {
		fmt.Fprintf(&b, "  the search of %d keys did not end\n", s.Undecided)
	}
	for _, f := range s.Faults {
		fmt.Fprintf(&b, "  fault %s: %d times, %d with a visible effect\n", f.Name, f.Done, f.Bit)
	}
	for _, why := range s.Invalid {
		fmt.Fprintf(&b, "  it proves nothing: %s\n", why)
	}
	for _, f := range s.Found {
		fmt.Fprintf(&b, "  WRONG: %s\n", f)
	}
	if s.Replay != "" && s.Verdict == report.Fail {
		fmt.Fprintf(&b, "  again: %s\n", s.Replay)
	}
	return b.String()
}

func verdictError(wrong, empty bool) error {
	switch {
	case wrong:
		return errFound
	case empty:
		return errInvalid
	}
	return nil
}

// checkChoice rejects a flag value that is not among all.
func checkChoice(value string, all ...string) error {
	if slices.Contains(all, value) {
		return nil
	}
	return fmt.Errorf("%q is not one of %s", value, strings.Join(all, ", "))
}
