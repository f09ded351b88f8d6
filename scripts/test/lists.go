package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// A generator is the tests of one package that compare files in the tree with what the source generates.
type generator struct {
	pkg    string
	tests  []string
	flag   string // with it, the tests write the files
	target string // of the Makefile, which runs the tests with the flag
}

// generators is in the order of an update: the API pages include the recorded examples. The files that show a change of
// permissions have their own target, so that nobody accepts one together with a new help text.
var generators = []generator{
	{module + "internal/deptest", []string{"TestWordingOfSlowTests", "TestTableOfKeySpaces"}, "-update", "generate"},
	{module + "internal/telemetry/metrics", []string{"TestNamesStay", "TestManual"}, "-update", "generate"},
	{module + "cmd/conclave", []string{"TestReferencePages"}, "-update", "generate"},
	{module + "core/internal/apiexamples", []string{"TestExamples"}, "-update", "generate"},
	{module + "catalogue", []string{"TestAPIPages", "TestEventsPage", "TestTheManualStatesTheLimitsOfFields"}, "-update", "generate"},
	{module + "server", []string{"TestNodeAPIPage"}, "-update", "generate"},
	{module + "core/rights", []string{"TestRights"}, "-update-rights", "generate-rights"},
	{module + "core/sys", []string{"TestWhatWildcardsGain"}, "-update", "generate-rights"},
}

// lists runs only the generators' tests.
func (r runner) lists(stage string, flags []string) error {
	pattern, packages := r.generatorTests()
	return r.test(stage, slices.Concat(flags, r.keepBinaries(), []string{"-run", pattern}, packages))
}

// remaining runs the tests of some packages that lists has not run. The generators' packages need their own go command,
// because it can keep only binaries whose names differ.
func (r runner) remaining(stage string, among, flags []string) error {
	pattern, generating := r.generatorTests()
	var linked, others []string
	for _, pkg := range among {
		if slices.Contains(generating, pkg) {
			linked = append(linked, pkg)
		} else {
			others = append(others, pkg)
		}
	}
	var commands [][]string
	if len(linked) > 0 {
		commands = append(commands, slices.Concat(flags, r.keepBinaries(), []string{"-skip", pattern}, linked))
	}
	if len(others) > 0 {
		commands = append(commands, slices.Concat(flags, others))
	}
	return r.test(stage, commands...)
}

// update writes the files of the generators that belong to a target of the Makefile.
func (r runner) update(target string, flags []string) error {
	for _, g := range r.generators {
		if g.target != target {
			continue
		}
		args := slices.Concat(flags, r.keepBinaries(), []string{"-run", exactly(g.tests...), g.pkg, g.flag})
		if err := r.goTest(args, os.Stderr, func(event) {}); err != nil {
			return fmt.Errorf("updating the files of %s: %w", testID{Package: g.pkg}, err)
		}
	}
	return nil
}

// keepBinaries returns the flags with which go test keeps its binaries, and does not link those again that are current.
func (r runner) keepBinaries() []string {
	return []string{"-o", filepath.Join(r.dir, "linked") + string(filepath.Separator)}
}

// generatorTests returns a -run pattern for the tests of all generators, and their packages.
func (r runner) generatorTests() (pattern string, packages []string) {
	var tests []string
	for _, g := range r.generators {
		tests = append(tests, g.tests...)
		packages = append(packages, g.pkg)
	}
	return exactly(tests...), packages
}

// printUpdate names the command that writes the files of a failed test, if that belongs to a generator.
func (r runner) printUpdate(failed testID) {
	for _, g := range r.generators {
		if slices.ContainsFunc(g.tests, func(test string) bool { return testID{g.pkg, test}.contains(failed) }) {
			fmt.Fprintf(r.out, "\tupdate: make %s\n", g.target)
		}
	}
}
