package testprocess

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// FirstRelease is the commit whose formats, commands and messages every later version
// understands.
const FirstRelease = "d59486f"

// ErrNoHistory: the checkout does not reach back to the wanted commit.
var ErrNoHistory = errors.New("the history of this checkout does not have the commit")

// ReleaseSource is where BuildRelease leaves the source of a commit in its dir.
func ReleaseSource(dir, commit string) string { return filepath.Join(dir, "source-"+commit) }

// BuildRelease compiles the conclave binary of an earlier commit of this repository into
// dir and returns its path.
func BuildRelease(ctx context.Context, dir, commit string) (string, error) {
	top, err := exec.CommandContext(ctx, "git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		return "", fmt.Errorf("finding the repository: %w", ErrNoHistory)
	}
	root := strings.TrimSpace(string(top))
	if err := exec.CommandContext(ctx, "git", "-C", root, "cat-file", "-e", commit+"^{commit}").Run(); err != nil {
		return "", fmt.Errorf("looking for %s: %w", commit, ErrNoHistory)
	}
	source := ReleaseSource(dir, commit)
	if err := os.Mkdir(source, 0o755); err != nil {
		return "", err
	}
	packed := source + ".tar"
	for _, args := range [][]string{
		{"git", "-C", root, "archive", "-o", packed, commit},
		{"tar", "-xf", packed, "-C", source},
	} {
		if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
			return "", fmt.Errorf("unpacking %s: %w\n%s", commit, err, out)
		}
	}
	path := filepath.Join(dir, "conclave-"+commit)
	// Not all of Tags: earlier releases need what the others leave out.
	build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-tags=pebblegozstd", "-ldflags=-s -w", "-o", path, "./cmd/conclave")
	build.Dir = source
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building %s: %w\n%s", commit, err, out)
	}
	return path, nil
}
