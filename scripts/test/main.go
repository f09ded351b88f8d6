// Command test runs "go test" for the Makefile, and keeps the results of each stage in a directory.
//
//	test DIR run STAGE ARG...                  runs go test with the arguments
//	test DIR extended FLAG...                  runs the tests that "make test" marked as left out or shortened (internal/testkit/testenv)
//	test DIR race STAGE PACKAGES FLAG...       runs the tests of concurrent code
//	test DIR summary [partial]                 counts the results of all stages, and lists the slowest tests and those that ran in none
//
// PACKAGES is one argument, with import paths between spaces. After a partial run, tests that are left to other shards count as skipped.
//
// Invariant: a test that failed in any stage counts as failed. Nothing is retried.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

func main() {
	var err error
	switch args := os.Args[1:]; {
	case len(args) >= 3 && args[1] == "run":
		err = run(args[0], args[2], args[3:])
	case len(args) >= 2 && args[1] == "extended":
		err = extended(args[0], args[2:])
	case len(args) >= 4 && args[1] == "race":
		err = race(args[0], args[2], strings.Fields(args[3]), args[4:])
	case len(args) == 2 && args[1] == "summary", len(args) == 3 && args[1] == "summary" && args[2] == "partial":
		err = summary(args[0], len(args) == 3)
	default:
		err = errors.New("usage: test DIR run STAGE ARG... | test DIR extended FLAG... | test DIR race STAGE PACKAGES FLAG... | test DIR summary [partial]")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "FAIL:", err)
		os.Exit(1)
	}
}

func run(dir, stage string, args []string) error {
	fmt.Println("==", stage)
	start := time.Now()
	log, err := os.Create(filepath.Join(dir, stage+".json"))
	if err != nil {
		return err
	}
	cmd := exec.Command("go", append([]string{"test", "-json"}, args...)...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err == nil {
		err = errors.Join(readEvents(io.TeeReader(events, log), newPrinter(os.Stdout).add), events.Close(), cmd.Wait())
	}
	fmt.Println("==", stage, "took", time.Since(start).Round(time.Second))
	if err = errors.Join(err, log.Close()); err != nil {
		return fmt.Errorf("stage %s: %w", stage, err)
	}
	return nil
}

func extended(dir string, flags []string) error {
	all, err := load(dir)
	if err != nil {
		return err
	}
	pattern, packages := all.extended()
	if len(packages) == 0 {
		return errors.New(`run "make test" first: it records which tests it leaves out`)
	}
	return run(dir, "extended", slices.Concat(flags, []string{"-run", pattern}, packages))
}

func summary(dir string, partial bool) error {
	all, err := load(dir)
	if err != nil {
		return err
	}
	all.printSlowest(os.Stdout)
	return all.summarize(os.Stdout, partial, os.Getenv("CI") != "")
}

func load(dir string) (results, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	all := results{}
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) != ".json" {
			continue
		}
		f, err := os.Open(filepath.Join(dir, entry.Name()))
		if err != nil {
			return nil, err
		}
		if err := errors.Join(readEvents(f, all.add), f.Close()); err != nil {
			return nil, fmt.Errorf("reading %s: %w", f.Name(), err)
		}
	}
	return all, nil
}
