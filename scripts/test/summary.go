package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// summary prints the totals of all stages, and what has failed. It writes the slowest and the skipped tests to a file.
func (r runner) summary(partial, ci bool) error {
	all, err := r.load("*")
	if err != nil {
		return err
	}
	var details strings.Builder
	all.printSlowest(&details)
	all.printSkipped(&details)
	file := filepath.Join(r.dir, "summary.txt")
	if err := writeFile(file, []byte(details.String())); err != nil {
		return err
	}
	fmt.Fprintln(r.out, "== summary")
	fmt.Fprintln(r.out, "the slowest and the skipped tests are listed in", file)
	verdict := all.summarize(r.out, partial, ci)
	r.printFailures(all)
	return verdict
}

const slowestTests = 20

// printSlowest lists the tests that took longest. Each stands with its slowest subtest, because a test's own time leaves out parallel ones.
func (all results) printSlowest(out io.Writer) {
	seconds := map[testID]float64{}
	for id, r := range all {
		if id.Test, _, _ = strings.Cut(id.Test, "/"); id.Test != "" {
			seconds[id] = max(seconds[id], r.seconds)
		}
	}
	ids := slices.SortedFunc(maps.Keys(seconds), func(a, b testID) int {
		return cmp.Or(cmp.Compare(seconds[b], seconds[a]), cmp.Compare(a.String(), b.String()))
	})
	fmt.Fprintln(out, "== slowest tests")
	for _, id := range ids[:min(len(ids), slowestTests)] {
		fmt.Fprintf(out, "%6.0fs %s\n", seconds[id], id)
	}
}

// printSkipped lists the tests that ran in no stage, by reason.
func (all results) printSkipped(out io.Writer) {
	byReason := map[string][]string{}
	for id, r := range all {
		switch {
		case r.failedIn != "" || r.passed:
		case r.skipReason != "":
			byReason[r.skipReason] = append(byReason[r.skipReason], id.String())
		case r.extended:
			byReason[leftToShard] = append(byReason[leftToShard], id.String())
		}
	}
	fmt.Fprintln(out, "== skipped tests")
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		printList(out, "skipped: "+reason, byReason[reason])
	}
}

const leftToShard = "left to a shard of make test-all"

// summarize prints the totals. Partial means that not all shards have run. In CI it is an error if a test that is not
// optional was skipped, and passed in no other stage.
func (all results) summarize(out io.Writer, partial, ci bool) error {
	var passed, skipped, deferred int
	var unfinished, required, missing []string
	for id, r := range all {
		if r.missing != "" {
			missing = append(missing, r.missing)
		}
		switch {
		case r.failedIn != "":
		case r.passed:
			passed++
		case r.skipReason != "":
			skipped++
			if !r.optional {
				required = append(required, id.String()+": "+r.skipReason)
			}
		case r.extended && partial:
			deferred++
		default:
			unfinished = append(unfinished, id.String())
		}
	}
	if len(missing) > 0 {
		fmt.Fprintln(out, "not installed (see make test-deps):", strings.Join(unique(missing), ", "))
	}
	if ci {
		printList(out, "skipped, and not optional:", required)
	}
	printList(out, "did not run to their end in any stage:", unfinished)
	if partial {
		fmt.Fprintf(out, "make test-all adds %d slow or external tests of these packages, the race detector and the process suites\n", deferred)
	}
	failed := len(all.failures()) + len(unfinished)
	fmt.Fprintf(out, "%d passed, %d failed, %d skipped\n", passed, failed, skipped+deferred)
	switch {
	case failed > 0:
		return errors.New("tests failed")
	case ci && len(missing) > 0:
		return errors.New("CI requires every program that scripts/test-deps installs")
	case ci && len(required) > 0:
		return errors.New("CI accepts no skip without testenv.Optional")
	}
	return nil
}

func printList(out io.Writer, title string, names []string) {
	if len(names) > 0 {
		fmt.Fprintf(out, "%s\n\t%s\n", title, strings.Join(unique(names), "\n\t"))
	}
}
