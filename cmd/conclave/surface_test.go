package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/internal/compat/surface"
)

// Scripts that were written against a release keep working: its commands, flags and exit codes are all there.
func TestCommandsKeepWorking(t *testing.T) {
	problems, err := surface.CommandBreaks(func(path []string) (string, error) {
		var out, stderr strings.Builder
		streams := cli.Streams{Out: &out, Err: &stderr, Env: func(string) (string, bool) { return "", false }}
		if code := run(append(slices.Clone(path), "--help"), streams); code != 0 {
			return "", fmt.Errorf("the help of %q exits with %d: %s", path, code, stderr.String())
		}
		return out.String(), nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, problem := range problems {
		t.Error(problem)
	}
}
