package main

import (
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
