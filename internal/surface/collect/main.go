// Command collect adds to released.txt what a release of this repository's history promised.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/conclave-secrets/conclave/internal/surface"
	"github.com/conclave-secrets/conclave/internal/testprocess"
)

const released = "internal/surface/released.txt"

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: go run ./internal/surface/collect COMMIT...")
		os.Exit(2)
	}
	for _, commit := range os.Args[1:] {
		if err := add(context.Background(), commit); err != nil {
			fmt.Fprintln(os.Stderr, "collect:", err)
			os.Exit(1)
		}
	}
}

func add(ctx context.Context, commit string) (err error) {
	dir, err := os.MkdirTemp("", "surface-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	binary, err := testprocess.BuildRelease(ctx, dir, commit)
	if err != nil {
		return err
	}
	source, err := testprocess.ReleaseSource(ctx, commit)
	if err != nil {
		return err
	}
	lines, err := surface.Of(ctx, source, binary)
	if err != nil {
		return err
	}
	f, err := os.Open(released)
	if err == nil {
		var before []string
		before, err = surface.Read(f)
		lines = append(lines, before...)
		err = errors.Join(err, f.Close())
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return os.WriteFile(released, []byte(strings.Join(surface.Sorted(lines), "\n")+"\n"), 0o644)
}
