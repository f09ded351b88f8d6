// Command prebuild compiles the binaries that tests start, so that no test's timeout has to cover the compiler: this
// version, with and without an adjustable clock, and with -releases those of the rolling upgrade test.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/releases"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

var (
	all  = flag.Bool("releases", false, "also build earlier releases")
	last = flag.Bool("last", false, "also build the last release with a lower feature level, and print its commit")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := build(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "prebuild:", err)
		os.Exit(1)
	}
}

func build(ctx context.Context) (err error) {
	dir, err := os.MkdirTemp("", "prebuild-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if _, err := testprocess.Build(ctx, dir); err != nil {
		return err
	}
	if _, err := testprocess.BuildWithFaultClock(ctx, dir); err != nil {
		return err
	}
	if *last {
		fmt.Println(lastOfLowerLevel())
	}
	for commit := range testprocess.UpgradeSources() {
		if wanted := *all || *last && commit == lastOfLowerLevel(); !wanted {
			continue
		}
		// Without history, the tests that need a release report that they are skipped.
		if _, err := testprocess.BuildRelease(ctx, dir, commit); err != nil && !errors.Is(err, testprocess.ErrNoHistory) {
			return err
		}
	}
	return nil
}

// lastOfLowerLevel returns the newest release from which an upgrade raises the feature level.
func lastOfLowerLevel() (newest string) {
	for _, r := range releases.All() {
		if r.Level < fsm.FeatureLevel {
			newest = r.Commit
		}
	}
	return newest
}
