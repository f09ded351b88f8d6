package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/jepsen/slips"
)

// minKilledPercent is the percentage of mutants that the tests must kill.
const minKilledPercent = 90

type slipFlags struct {
	number, parallel int
	seed             uint64
	limit            time.Duration
	format, skip     string
	gaps             bool
}

func slipsCommand() *cobra.Command {
	var f slipFlags
	c := &cobra.Command{
		Use:     "mutate PACKAGE|FILE...",
		Aliases: []string{"slips"},
		Short:   "Run mutation tests on packages",
		Long: `Mutate the source of packages and check that the tests notice. A mutation removes a guard, one side
of a condition or an error check, moves a bound by one, drops or reorders a step, or returns nil
instead of an error. Each is applied alone, and the tests that cover it run until one fails: those
of the package, and those that jepsen/slips/rooms.txt lists.

The source files are not changed. Surviving mutants are listed with their location. Equivalent
mutants are listed in jepsen/slips/known.txt, with the reason, and do not count.

With --gaps, the tests run once without mutations, to list the mutants that no test covers.

The sample is random, and the same for the same seed and source. The command fails if more than
one in ten mutants survives.`,
		Example: `  jepsen mutate ./rotation
  jepsen mutate --number 100 --seed 7 ./backup/... ./core/leases
  jepsen mutate ./cmd/conclave/internal/runcmd/*.go
  jepsen mutate --number 0 --format json ./core/tokens
  jepsen mutate --gaps --number 0 ./core/custody`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, folders []string) error {
			if err := checkChoice(f.format, "text", "json"); err != nil {
				return err
			}
			if f.number < 0 || f.parallel < 1 || f.limit <= 0 {
				return errors.New("--number cannot be negative, and --parallel and --limit must be above zero")
			}
			return f.run(c, folders)
		},
	}
	c.Flags().IntVar(&f.number, "number", 40, "test `N` random mutants that compile; 0 for all")
	c.Flags().Uint64Var(&f.seed, "seed", 1, "the seed for the sample")
	c.Flags().IntVar(&f.parallel, "parallel", 1, "run `N` compilers, or parallel tests, at once")
	c.Flags().DurationVar(&f.limit, "limit", 3*time.Minute, "the time limit of the tests for each mutant")
	c.Flags().StringVar(&f.skip, "skip", "", "leave out tests whose names match this `PATTERN`, such as slow ones")
	c.Flags().BoolVar(&f.gaps, "gaps", false, "only list the mutants that no test covers")
	c.Flags().StringVar(&f.format, "format", "text", "text or json")
	completeFormat(c)
	return c
}

// sources returns the directories and files of the packages that match patterns. For a pattern that names files, it returns only
// those.
func sources(ctx context.Context, root string, patterns []string) (folders, files []string, err error) {
	only := map[string]bool{}
	for i, pattern := range patterns {
		if strings.HasSuffix(pattern, ".go") {
			path, err := filepath.Abs(pattern)
			if err != nil {
				return nil, nil, err
			}
			only[path], only[filepath.Dir(path)] = true, true
			patterns[i] = filepath.Dir(path)
		}
	}
	var complaint bytes.Buffer
	list := exec.CommandContext(ctx, "go",
		append([]string{"list", "-f", `{{$d := .Dir}}{{$d}}{{range .GoFiles}}{{"\n"}}{{$d}}/{{.}}{{end}}`, "--"}, patterns...)...)
	list.Stderr = &complaint
	out, err := list.Output()
	if err != nil {
		return nil, nil, fmt.Errorf("finding the packages: %w\n%s", err, complaint.Bytes())
	}
	for path := range strings.FieldsSeq(string(out)) {
		name, err := filepath.Rel(root, path)
		if err != nil {
			return nil, nil, err
		}
		if strings.HasSuffix(name, ".go") {
			if !only[filepath.Dir(path)] || only[path] {
				files = append(files, name)
			}
		} else {
			folders = append(folders, "./"+name)
		}
	}
	return folders, files, nil
}

// moduleRoot is the folder with the module's go.mod, at or above the working directory.
func moduleRoot() (string, error) {
	dir, err := os.Getwd()
	for err == nil {
		if _, missing := os.Stat(filepath.Join(dir, "go.mod")); missing == nil {
			return dir, nil
		}
		above := filepath.Dir(dir)
		if above == dir {
			return "", errors.New("there is no go.mod here or above: run it in the project's source")
		}
		dir = above
	}
	return "", err
}

// draw returns the possible mutants of files, without known equivalent ones, shuffled by the seed.
func (f *slipFlags) draw(root string, files []string) (all []slips.Slip, err error) {
	excused, err := slips.AllKnown()
	if err != nil {
		return nil, err
	}
	for _, name := range files {
		source, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			return nil, err
		}
		found, err := slips.Find(root, name, source)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	all = slices.DeleteFunc(all, func(s slips.Slip) bool {
		return slices.ContainsFunc(excused, func(k slips.Known) bool { return k.Is(s) })
	})
	rand.New(rand.NewPCG(f.seed, 0)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all, nil
}

func (f *slipFlags) run(c *cobra.Command, patterns []string) error {
	root, err := moduleRoot()
	if err != nil {
		return err
	}
	folders, files, err := sources(c.Context(), root, patterns)
	if err != nil {
		return err
	}
	all, err := f.draw(root, files)
	if err != nil {
		return err
	}
	var packages []string
	for _, folder := range folders {
		for _, name := range slips.TestsOf(folder) {
			if !slices.Contains(packages, name) {
				packages = append(packages, name)
			}
		}
	}
	possible := len(all)
	if f.number > 0 { // prefer mutants that compile together, because each batch costs a coverage run of all tests
		all = slices.Concat(slips.Batch(all)...)
		all = all[:min(len(all), f.number)]
	}
	t := &slipTally{c: c, format: f.format, gaps: f.gaps}
	began := time.Now()
	for _, part := range slips.Batch(all) {
		if err := f.plant(c, root, part, packages, t.add); err != nil {
			return err
		}
	}
	return t.end(fmt.Sprintf("%d of %d possible mistakes were drawn with seed %d, and %d of them compile; the tests of %s ran, with -short, in %s",
		len(all), possible, f.seed, t.planted, strings.Join(packages, " "), time.Since(began).Round(time.Second)))
}

// plant tests a batch of mutants that compile together, one at a time.
func (f *slipFlags) plant(c *cobra.Command, root string, part []slips.Slip, packages []string, report func(slips.Result) error) (err error) {
	var skip *regexp.Regexp
	if f.skip != "" {
		if skip, err = regexp.Compile(f.skip); err != nil {
			return fmt.Errorf("--skip: %w", err)
		}
	}
	dir, err := os.MkdirTemp("", "slips-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	w := &slips.Workshop{Root: root, Dir: dir, Parallel: f.parallel, Skip: skip, Say: func(format string, a ...any) {
		fmt.Fprintf(c.ErrOrStderr(), format+"\n", a...)
	}}
	// Servers that tests start run as other users, and look for their files.
	if err := os.Chmod(dir, 0o755); err != nil {
		return err
	}
	if f.gaps {
		return w.Gaps(c.Context(), part, packages, report)
	}
	return w.Run(c.Context(), part, packages, f.limit, report)
}

// slipTally prints results as they come, and adds them up.
type slipTally struct {
	c                *cobra.Command
	format           string
	gaps             bool // a mutant counts as killed if a test covers it
	planted, noticed int
}

func (t *slipTally) add(r slips.Result) error {
	t.planted++
	if r.By != "" || t.gaps && r.Tests > 0 {
		t.noticed++
		if t.gaps {
			return nil
		}
	}
	if t.format == "json" {
		return json.NewEncoder(t.c.OutOrStdout()).Encode(r)
	}
	what := fmt.Sprintf("MISSED by the %d tests that come past it", r.Tests)
	switch {
	case t.gaps:
		_, err := fmt.Fprint(t.c.OutOrStdout(), r)
		return err
	case r.By != "":
		what = "noticed by " + r.By
	case r.Late:
		what = fmt.Sprintf("MISSED: the time was up before all %d tests had run", r.Tests)
	}
	_, err := fmt.Fprintf(t.c.OutOrStdout(), "%s    %s (%.1f s)\n", r, what, r.Seconds)
	return err
}

// end prints the rate and how it was measured.
func (t *slipTally) end(method string) error {
	if t.planted == 0 {
		return fmt.Errorf("%w: no mistake was planted", errInvalid)
	}
	rate := 100 * float64(t.noticed) / float64(t.planted)
	what := "were noticed"
	if t.gaps {
		what = "are such that a test comes past them"
	}
	var err error
	if t.format == "json" {
		err = json.NewEncoder(t.c.OutOrStdout()).Encode(map[string]any{"planted": t.planted, "noticed": t.noticed, "percent": rate, "method": method})
	} else {
		_, err = fmt.Fprintf(t.c.OutOrStdout(), "%d of %d %s: %.0f %%. %s.\n", t.noticed, t.planted, what, rate, method)
	}
	if err == nil && rate < minKilledPercent {
		err = fmt.Errorf("%w: the tests miss more than one mistake in ten", errFound)
	}
	return err
}
