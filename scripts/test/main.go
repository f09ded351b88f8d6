// Command test runs the stages of the Makefile, and keeps their results and the logs of their failures in a directory.
//
//	test DIR run STAGE ARG...                 runs go test with the arguments
//	test DIR exec STAGE PROGRAM ARG...        runs another program, whose failure counts like that of a test
//	test DIR lists STAGE FLAG...              runs the tests that check generated files (lists.go)
//	test DIR remaining STAGE PACKAGES FLAG... runs the other tests, with the binaries that "lists" has linked
//	test DIR update FLAG...                   writes the generated files
//	test DIR extended STAGE PACKAGES FLAG...  runs the tests that "make test" has left out or shortened (internal/testkit/testenv)
//	test DIR race STAGE PACKAGES FLAG...      runs the tests of concurrent code
//	test DIR repeat STAGE PKG TEST FLAG...    runs one test, or the whole package if TEST is empty
//	test DIR stress COMMIT FLAG...            runs the tests that differ from the commit, while all cores are busy
//	test DIR summary [partial]                counts the results of all stages, names the failed tests, and writes DIR/summary.txt
//
// PACKAGES is one argument, with import paths between spaces. After a partial run, tests that are left to other shards count as skipped.
//
// Invariant: a test that failed in any stage counts as failed. Nothing is retried.
package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

var errUsage = errors.New(`wrong arguments; see "go doc ./scripts/test"`)

func main() {
	err := errUsage
	if len(os.Args) > 2 {
		err = dispatch(runner{dir: os.Args[1], out: os.Stdout, generators: generators}, os.Args[2], os.Args[3:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "FAIL:", err)
		os.Exit(1)
	}
}

func dispatch(r runner, command string, args []string) error {
	switch {
	case command == "run" && len(args) >= 1:
		return r.test(args[0], args[1:])
	case command == "exec" && len(args) >= 2:
		return r.exec(args[0], args[1:])
	case command == "lists" && len(args) >= 1:
		return r.lists(args[0], args[1:])
	case command == "remaining" && len(args) >= 2:
		return r.remaining(args[0], strings.Fields(args[1]), args[2:])
	case command == "update":
		return r.update(args)
	case command == "extended" && len(args) >= 2:
		return r.extended(args[0], strings.Fields(args[1]), args[2:])
	case command == "race" && len(args) >= 2:
		return r.race(args[0], strings.Fields(args[1]), args[2:])
	case command == "repeat" && len(args) >= 3:
		return r.repeat(args[0], testID{args[1], args[2]}, args[3:])
	case command == "stress" && len(args) >= 1:
		return r.stress(args[0], args[1:])
	case command == "summary" && len(args) == 0, command == "summary" && slices.Equal(args, []string{"partial"}):
		return r.summary(len(args) == 1, os.Getenv("CI") != "")
	}
	return errUsage
}

func (r runner) extended(stage string, among, flags []string) error {
	all, err := r.load("*")
	if err != nil {
		return err
	}
	pattern, packages := all.extended(among)
	if len(packages) == 0 {
		return errors.New(`run "make test" first: it records which tests it leaves out`)
	}
	return r.test(stage, slices.Concat(flags, []string{"-run", pattern}, packages))
}

// repeat runs one test. Unlike go test, it fails if there is none of that name.
func (r runner) repeat(stage string, id testID, flags []string) error {
	if id.Test == "" {
		return r.test(stage, append(flags, id.Package))
	}
	if err := r.test(stage, append(flags, "-run", exactly(id.Test), id.Package)); err != nil {
		return err
	}
	all, err := r.load(stage)
	if err != nil {
		return err
	}
	for ran, result := range all {
		if ran.Test == id.Test && result.passed {
			return nil
		}
	}
	return fmt.Errorf("%s does not exist, or is skipped in the stage %s", id, stage)
}

// load reads the results of the stages whose names match a pattern.
func (r runner) load(pattern string) (results, error) {
	files, err := filepath.Glob(filepath.Join(r.dir, pattern+".json"))
	if err != nil {
		return nil, err
	}
	all := results{}
	for _, name := range files {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		stage := strings.TrimSuffix(filepath.Base(name), ".json")
		err = readEvents(f, func(e event) { all.add(stage, e) })
		if err := errors.Join(err, f.Close()); err != nil {
			return nil, fmt.Errorf("reading %s: %w", name, err)
		}
	}
	return all, nil
}
