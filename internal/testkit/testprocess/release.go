package testprocess

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/conclave-secrets/conclave/internal/compat/releases"
)

// FirstRelease is the commit whose formats, commands and messages every later version
// understands.
const FirstRelease = "d59486f"

// UpgradeSources returns the commits from which the rolling upgrade test starts, with their feature levels. Each release is the only one
// that has the features of its level and lacks their later additions. Level 6 has added too little to be worth its minutes.
func UpgradeSources() map[string]uint64 {
	all := map[string]uint64{}
	for _, r := range releases.All() {
		if r.Level != 6 {
			all[r.Commit] = r.Level
		}
	}
	return all
}

// ErrNoHistory reports that the checkout's history lacks the commit.
var ErrNoHistory = errors.New("the history of this checkout does not have the commit")

// BuildRelease compiles the conclave binary of an earlier commit of this repository into
// dir and returns its path.
func BuildRelease(ctx context.Context, dir, commit string) (string, error) {
	source, err := ReleaseSource(ctx, commit)
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "conclave-"+commit)
	// With this version's tags, the build cache has every package that has not changed since.
	tags := Tags
	if commit == FirstRelease || commit == "c3ef99d" { // they need what the other tags leave out
		tags = "pebblegozstd"
	}
	return path, buildOnce(ctx, source, path, []string{"-buildvcs=false", "-tags=" + tags, noSymbols})
}

// ReleaseSource returns a read-only directory with a commit's source. It is in the user's cache directory, because Go's build
// cache depends on the path.
func ReleaseSource(ctx context.Context, commit string) (source string, err error) {
	top, err := exec.CommandContext(ctx, "git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		return "", fmt.Errorf("finding the repository: %w", ErrNoHistory)
	}
	root := strings.TrimSpace(string(top))
	id, err := exec.CommandContext(ctx, "git", "-C", root, "rev-parse", "--verify", commit+"^{commit}").Output()
	if err != nil {
		return "", fmt.Errorf("looking for %s: %w", commit, ErrNoHistory)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	source = filepath.Join(cache, "conclave-test-releases", strings.TrimSpace(string(id)))
	if _, err := os.Stat(source); err == nil {
		return source, nil
	}
	return source, unpack(ctx, root, commit, source)
}

// unpack creates the directory source atomically, even if another test does the same.
func unpack(ctx context.Context, root, commit, source string) (err error) {
	if err := os.MkdirAll(filepath.Dir(source), 0o755); err != nil {
		return err
	}
	aside, err := os.MkdirTemp(filepath.Dir(source), "unpacking-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(aside)) }()
	packed := filepath.Join(aside, "source.tar")
	for _, args := range [][]string{
		{"git", "-C", root, "archive", "--prefix=source/", "-o", packed, commit},
		{"tar", "-xf", packed, "-C", aside},
	} {
		if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("unpacking %s: %w\n%s", commit, err, out)
		}
	}
	if err := os.Rename(filepath.Join(aside, "source"), source); !errors.Is(err, os.ErrExist) {
		return err
	}
	return nil
}
