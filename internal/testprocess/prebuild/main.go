// Command prebuild compiles what the tests of real processes start: this version, as it is and
// with clocks that can be set wrong, and the first release. Go keeps what it has compiled, so
// no test's time has to be enough for a compiler on a slow machine.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"

	"github.com/conclave-secrets/conclave/internal/testprocess"
)

func main() {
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
	for _, args := range [][]string{nil, {"-tags", "faultclock," + testprocess.Tags}} {
		if _, err := testprocess.Build(ctx, dir, args...); err != nil {
			return err
		}
	}
	_, err = testprocess.BuildRelease(ctx, dir, testprocess.FirstRelease)
	if errors.Is(err, testprocess.ErrNoHistory) { // its tests are skipped, too
		fmt.Fprintln(os.Stderr, "prebuild:", err)
		return nil
	}
	return err
}
