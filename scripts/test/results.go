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
	passed     bool
	failedIn   string  // a stage in which it failed
	extended   bool    // "make test" left out all or part of it
	optional   bool    // CI accepts that it is skipped
	missing    string  // a program that it did not find
	seconds    float64 // in the stage in which it took longest
	skipReason string  // other than being extended

	// These describe its latest run.
	running, basic bool
	lastLog        string
}

type results map[testID]*result

var logLine = regexp.MustCompile(`^\s+\S+\.go:\d+: (.*)`)

func (all results) add(stage string, e event) {
	if e.Test == "" && e.Action != "fail" {
		return
	}
	if all[e.testID] == nil {
		all[e.testID] = &result{}
	}
	r := all[e.testID]
	r.seconds = max(r.seconds, e.Elapsed)
	switch e.Action {
	case "run":
		r.running, r.basic, r.lastLog = true, false, "no reason given"
	case "pause", "cont":
		r.running = e.Action == "cont"
	case "pass":
		r.running, r.passed = false, true
	case "fail":
		r.running, r.failedIn = false, stage
		if e.Test == "" {
			all.failRunning(stage, e.Package)
		}
	case "skip":
		r.running = false
		if strings.HasPrefix(stage, "race-") { // these run short forms, and leave the rest to the shards without the detector
			r.extended = true
		} else if !r.basic {
			r.skipReason = r.lastLog
		}
	case "output":
		if line := logLine.FindStringSubmatch(e.Output); line != nil {
			r.lastLog = line[1]
		}
	case "attr":
		r.setAttribute(e.Key, e.Value)
	}
}

// failRunning fails the tests that were running when their package crashed or timed out.
func (all results) failRunning(stage, pkg string) {
	for id, r := range all {
		if id.Package == pkg && r.running {
			r.running, r.failedIn = false, stage
		}
	}
}

func (r *result) setAttribute(key, value string) {
	switch key {
	case testenv.AttrExtended:
		r.extended, r.basic = true, true
	case testenv.AttrOptional:
		r.optional = true
	case testenv.AttrMissing:
		r.missing = value
	}
}

// extended returns a -run pattern for the marked tests of some packages, and the packages that have any.
func (all results) extended(among []string) (pattern string, packages []string) {
	var tests []string
	for _, pkg := range among {
		before := len(tests)
		for id, r := range all {
			if id.Package == pkg && r.extended {
				tests = append(tests, id.Test)
			}
		}
		if len(tests) > before {
			packages = append(packages, pkg)
		}
	}
	return exactly(tests...), packages
}

// exactly returns a -run pattern for the named tests.
func exactly(tests ...string) string {
	var patterns []string
	for _, name := range unique(tests) {
		patterns = append(patterns, "^"+strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^")+"$")
	}
	return strings.Join(patterns, "|")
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

// summarize prints the skipped tests by reason, and totals. Partial means that not all shards have run. In CI it is an error if a
// test that is not optional was skipped, and passed in no other stage.
func (all results) summarize(out io.Writer, partial, ci bool) error {
	var passed, skipped, deferred int
	var unfinished, required, missing []string
	byReason := map[string][]string{}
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
			byReason[r.skipReason] = append(byReason[r.skipReason], id.String())
			if !r.optional {
				required = append(required, id.String())
			}
		case r.extended && partial:
			deferred++
		default:
			unfinished = append(unfinished, id.String())
		}
	}
	fmt.Fprintln(out, "== summary")
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		printList(out, "skipped: "+reason, byReason[reason])
	}
	printList(out, "not installed (see make test-deps):", missing)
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
		return fmt.Errorf("CI accepts no skip without testenv.Optional: %s", strings.Join(unique(required), ", "))
	}
	return nil
}

func printList(out io.Writer, title string, names []string) {
	if len(names) > 0 {
		fmt.Fprintf(out, "%s\n\t%s\n", title, strings.Join(unique(names), "\n\t"))
	}
}
