package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// A generator is the tests of one package that compare files in the tree with what the source generates. With the flag -update,
// they write the files. They still fail if a file needs a sentence from its author, such as the review of a route.
type generator struct {
	pkg   string
	tests []string
	slow  bool // the stage "lists" leaves it to a later one
}

// generators is in the order of an update, because some read the files of earlier ones. For example, the API pages include the recorded
// examples, and those include the required fields.
var generators = []generator{
	{pkg: module + "internal/compat/releases", tests: []string{"TestTableOfReleases"}},
	{pkg: module + "internal/compat/surface", tests: []string{"TestEveryStoredConstructHasALevel", "TestNewExportedNamesHaveAReason"}, slow: true},
	{pkg: module + "internal/deptest", tests: []string{"TestWordingOfSlowTests", "TestTableOfKeySpaces"}},
	{pkg: module + "internal/telemetry/metrics", tests: []string{"TestNamesStay", "TestManual"}},
	{pkg: module + "core/rights", tests: []string{"TestRights"}},
	{pkg: module + "core/sys", tests: []string{"TestRoutesAreReviewed"}},
	{pkg: module + "core/sys", tests: []string{"TestWhatWildcardsGain"}},
	{pkg: module + "core/mounts/integration", tests: []string{"TestOpenAPISchemaNamesStay"}, slow: true},
	{pkg: module + "ui/views", tests: []string{"TestAddressesStay"}, slow: true},
	{pkg: module + "cmd/conclave", tests: []string{"TestReferencePages"}},
	{pkg: module + "core/internal/apiexamples", tests: []string{"TestRequiredFields"}, slow: true},
	{pkg: module + "core/internal/apiexamples", tests: []string{"TestExamples"}},
	{pkg: module + "catalogue", tests: []string{"TestAPIPages", "TestEventsPage", "TestTheManualStatesTheLimitsOfFields"}},
	{pkg: module + "server", tests: []string{"TestNodeAPIPage"}},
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

// update writes the files of all generators. It continues after a failure, so that one run names everything that is left to do.
func (r runner) update(flags []string) error {
	var failures []error
	for _, g := range r.generators {
		args := slices.Concat(flags, r.keepBinaries(), []string{"-run", exactly(g.tests...), g.pkg, "-update"})
		if err := r.goTest(args, os.Stderr, func(event) {}); err != nil {
			failures = append(failures, fmt.Errorf("updating the files of %s: %w", testID{Package: g.pkg}, err))
		}
	}
	return errors.Join(failures...)
}

// keepBinaries returns the flags with which go test keeps its binaries, and does not link those again that are current.
func (r runner) keepBinaries() []string {
	return []string{"-o", filepath.Join(r.dir, "linked") + string(filepath.Separator)}
}

// generatorTests returns a -run pattern for the tests of the stage "lists", and their packages.
func (r runner) generatorTests() (pattern string, packages []string) {
	var tests []string
	for _, g := range r.generators {
		if g.slow {
			continue
		}
		tests = append(tests, g.tests...)
		packages = append(packages, g.pkg)
	}
	return exactly(tests...), slices.Compact(packages)
}

// printUpdate names the command that writes the files of a failed test, if that belongs to a generator.
func (r runner) printUpdate(failed testID) {
	for _, g := range r.generators {
		if slices.ContainsFunc(g.tests, func(test string) bool { return testID{g.pkg, test}.contains(failed) }) {
			fmt.Fprintln(r.out, "\tupdate: make generate")
		}
	}
}
