package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/conclave-secrets/conclave/jepsen/pairs"
	"github.com/conclave-secrets/conclave/jepsen/sim"
)

func mutantsCommand() *cobra.Command {
	var (
		only   []string
		budget int
		format string
		list   bool
	)
	c := &cobra.Command{
		Use:   "mutants",
		Short: "Inject known bugs and check that each is caught",
		Long: `Inject known bugs into simulated clusters, one at a time, and check that the oracles catch each.
The command fails if a mutant survives its budget of seeds.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := checkChoice(format, "text", "json"); err != nil {
				return err
			}
			chosen, err := choose(only)
			if err != nil {
				return err
			}
			if list {
				for _, m := range chosen {
					fmt.Fprintf(c.OutOrStdout(), "%s: %s\n", m.Name, m.Breaks)
				}
				return nil
			}
			return runMutants(c.Context(), chosen, budget, format, c.OutOrStdout())
		},
	}
	c.Flags().StringArrayVar(&only, "only", nil, "run only the mutant with this name; repeatable")
	c.Flags().IntVar(&budget, "seeds", 200, "maximum seeds per mutant")
	c.Flags().StringVar(&format, "format", "text", "text or json")
	completeFormat(c)
	complete(c, "only", func(string) (names []string) {
		for _, m := range allMutants() {
			names = append(names, m.Name)
		}
		return names
	})
	c.Flags().BoolVar(&list, "list", false, "list the mutants and the guarantee that each breaks")
	return c
}

// allMutants returns the mutants of the simulation and of operation pairs.
func allMutants() []sim.Mutant {
	all := sim.Mutants()
	for _, m := range pairs.Mutants() {
		all = append(all, sim.Mutant{Name: m.Name, Breaks: m.Breaks})
	}
	return all
}

func choose(only []string) ([]sim.Mutant, error) {
	all := allMutants()
	if only == nil {
		return all, nil
	}
	var chosen []sim.Mutant
	for _, name := range only {
		i := slices.IndexFunc(all, func(m sim.Mutant) bool { return m.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("no mutant is called %q; `jepsen mutants --list` has them", name)
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}

// A mutantResult is the result for one mutant.
type mutantResult struct {
	Name, Breaks string
	Caught       bool
	Seeds        int    // seeds needed
	By           string // the first line of the violation
	Took         time.Duration
}

// runMutants runs the mutants, as many at once as there are processors.
func runMutants(ctx context.Context, mutants []sim.Mutant, budget int, format string, out io.Writer) error {
	show := newProgress(os.Stderr)
	catches, err := runAllMutants(ctx, mutants, budget, func(done int) { show.update(fmt.Sprintf("%d of %d mutants", done, len(mutants))) })
	show.clear()
	if err != nil {
		return err
	}
	if format == "json" {
		if err := json.NewEncoder(out).Encode(catches); err != nil {
			return err
		}
	} else {
		w := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
		fmt.Fprintln(w, "mutant\tcaught\tseeds\tby")
		for _, c := range catches {
			caught := map[bool]string{true: "yes", false: "NO"}[c.Caught]
			fmt.Fprintf(w, "%s\t%s\t%d\t%s\n", c.Name, caught, c.Seeds, shortened(c.By))
		}
		if err := w.Flush(); err != nil {
			return err
		}
	}
	away := slices.DeleteFunc(slices.Clone(catches), func(c mutantResult) bool { return c.Caught })
	return verdictError(len(away) > 0, false)
}

func runAllMutants(ctx context.Context, mutants []sim.Mutant, budget int, told func(done int)) ([]mutantResult, error) {
	catches := make([]mutantResult, len(mutants))
	var (
		mu   sync.Mutex
		done int
		all  errgroup.Group
	)
	all.SetLimit(runtime.NumCPU())
	for i, m := range mutants {
		all.Go(func() error {
			var err error
			catches[i], err = runMutant(ctx, m, budget)
			mu.Lock()
			defer mu.Unlock()
			done++
			told(done)
			if err != nil {
				return err
			}
			return ctx.Err()
		})
	}
	err := all.Wait()
	return catches, err
}

// runMutant runs seeds with one mutant until it is caught. A crash counts as a catch only if the mutant does not name the checker
// that must detect it.
func runMutant(ctx context.Context, m sim.Mutant, budget int) (mutantResult, error) {
	began := time.Now()
	c := mutantResult{Name: m.Name, Breaks: m.Breaks}
	ctx, caught := context.WithCancel(ctx)
	defer caught()
	err := shard{Mutant: m.Name, Step: 1, Count: uint64(budget)}.start(ctx, func(v *verdict) {
		if c.Caught {
			return // output from before the child was stopped
		}
		c.Seeds += v.Counts.Seeds
		if len(v.Wrong) > 0 && strings.Contains(v.Wrong[0], m.By) {
			c.Caught, c.By = true, v.Wrong[0]
			caught()
		}
	})
	c.Took = time.Since(began)
	return c, err
}

// shortened keeps a table readable.
func shortened(s string) string {
	if s = strings.TrimSuffix(firstLine(s), ":"); len(s) > 100 {
		s = s[:100] + "…"
	}
	return s
}
