package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// A result is a test's combined outcome over all stages.
type result struct {
	passed, failed bool
	extended       bool    // "make test" left out all or part of it
	missing        string  // a program that it did not find
	seconds        float64 // in the stage in which it took longest
	lastLog        string
	skipReason     string // other than being extended
}

type results map[testID]*result

var logLine = regexp.MustCompile(`^\s+\S+\.go:\d+: (.*)`)

func (all results) add(e event) {
	if e.Test == "" && e.Action != "fail" {
		return
	}
	if all[e.testID] == nil {
		all[e.testID] = &result{}
	}
	r := all[e.testID]
	switch r.seconds = max(r.seconds, e.Elapsed); e.Action {
	case "pass":
		r.passed = true
	case "fail":
		r.failed = true
	case "skip":
		if r.lastLog != testenv.ExtendedReason {
			r.skipReason = r.lastLog
		}
	case "output":
		if line := logLine.FindStringSubmatch(e.Output); line != nil {
			r.lastLog = line[1]
		}
	case "attr":
		r.extended = r.extended || e.Key == testenv.AttrExtended
		if e.Key == testenv.AttrMissing {
			r.missing = e.Value
		}
	}
}

// extended returns a -run pattern for the marked tests, and their packages.
func (all results) extended() (pattern string, packages []string) {
	var tests []string
	for id, r := range all {
		if r.extended {
			tests = append(tests, "^"+strings.ReplaceAll(regexp.QuoteMeta(id.Test), "/", "$/^")+"$")
			packages = append(packages, id.Package)
		}
	}
	return strings.Join(unique(tests), "|"), unique(packages)
}

func unique(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }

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

// summarize prints failures, skipped tests by reason, and totals. Partial means that not all shards have run. In CI a
// missing program is an error.
func (all results) summarize(out io.Writer, partial, ci bool) error {
	var passed, skipped, deferred int
	var failed, missing []string
	byReason := map[string][]string{}
	for id, r := range all {
		if r.missing != "" {
			missing = append(missing, r.missing)
		}
		switch {
		case r.failed:
			failed = append(failed, id.String())
		case r.passed:
			passed++
		case r.extended && partial:
			deferred++
		case r.skipReason == "":
			failed = append(failed, id.String()+" (did not run to its end in any stage)")
		default:
			skipped++
			byReason[r.skipReason] = append(byReason[r.skipReason], id.String())
		}
	}
	fmt.Fprintln(out, "== summary")
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		printList(out, "skipped: "+reason, byReason[reason])
	}
	printList(out, "not installed (see make test-deps):", missing)
	printList(out, "failed:", failed)
	if partial {
		fmt.Fprintf(out, "make test-all adds %d slow or external tests of these packages, the race detector and the process suites\n", deferred)
	}
	fmt.Fprintf(out, "%d passed, %d failed, %d skipped\n", passed, len(failed), skipped+deferred)
	switch {
	case len(failed) > 0:
		return errors.New("tests failed")
	case ci && len(missing) > 0:
		return errors.New("CI requires every program that scripts/test-deps installs")
	}
	return nil
}

func printList(out io.Writer, title string, names []string) {
	if len(names) > 0 {
		fmt.Fprintf(out, "%s\n\t%s\n", title, strings.Join(unique(names), "\n\t"))
	}
}
