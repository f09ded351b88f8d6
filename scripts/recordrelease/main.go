// Command recordrelease records a release for the compatibility tests, and begins the next version. "make record-release" runs it at
// the top of the repository, and then "make generate".
//
// It records the release's API, its text output and its stored data from the release's own binary. Each of those steps can be repeated,
// and the version changes only after all have passed, so run it again after a failure.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"

	"golang.org/x/mod/semver"

	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/compat/releases"
	"github.com/conclave-secrets/conclave/internal/runtime/version"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

func main() {
	commit := flag.String("commit", "", "the release's commit or tag (default: the tag v"+version.Source+")")
	next := flag.String("next", "", "the version that follows the release")
	flag.Parse()
	log.SetFlags(0)
	if *commit == "" {
		*commit = "v" + version.Source
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx, *commit, *next)
	stop()
	if err != nil {
		log.Fatal("record-release: ", err)
	}
}

func run(ctx context.Context, commit, next string) error {
	if err := checkNextVersion(version.Source, next); err != nil {
		return err
	}
	release, err := describeRelease(ctx, commit)
	if err != nil {
		return err
	}
	if err := recordRelease(ctx, release); err != nil {
		return err
	}
	log.Printf("== beginning version %s", next)
	return beginNextVersion(".", release, next)
}

// checkNextVersion checks the version that is to follow the released one.
func checkNextVersion(released, next string) error {
	isPlain := semver.Canonical("v"+next) == "v"+next && semver.Prerelease("v"+next) == ""
	if !isPlain || semver.Compare("v"+next, "v"+released) <= 0 {
		return fmt.Errorf("set NEXT to the version that follows %s, in the form MAJOR.MINOR.PATCH; it is %q", released, next)
	}
	return nil
}

// describeRelease returns the line of releases.txt for a commit. It takes the values from this source, so it checks that the commit has the same.
func describeRelease(ctx context.Context, commit string) (releases.Release, error) {
	out, err := exec.CommandContext(ctx, "git", "rev-parse", "--verify", "--short=8", "--end-of-options", commit+"^{commit}").Output()
	if err != nil {
		return releases.Release{}, fmt.Errorf("git does not know %s: tag the release, or set COMMIT", commit)
	}
	id := strings.TrimSpace(string(out))
	out, err = exec.CommandContext(ctx, "git", "diff", "--name-only", id, "--", versionFile, "internal/compat/levels").Output()
	if err != nil {
		return releases.Release{}, fmt.Errorf("comparing the source with %s: %w", commit, err)
	}
	if len(out) > 0 {
		return releases.Release{}, fmt.Errorf("%s has another version or other feature levels than this source: "+
			"record a release on its own commit, and merge the result. These files differ:\n%s", commit, out)
	}
	r := releases.Release{Version: version.Source, Commit: id, Level: levels.Current}
	for _, level := range levels.All() {
		if level == r.Level {
			r.Constructs++
		}
	}
	return r, nil
}

// recordRelease builds the release, and records its API, its text output and its stored data.
func recordRelease(ctx context.Context, r releases.Release) (err error) {
	dir, err := os.MkdirTemp("", "record-release-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	log.Printf("== building %s from %s", r.Version, r.Commit)
	binary, err := testprocess.BuildRelease(ctx, dir, r.Commit)
	if err != nil {
		return err
	}
	if err := runGo(ctx, "recording the API", "run", "./internal/compat/surface/collect", "--binary", binary, r.Commit); err != nil {
		return err
	}
	err = runGo(ctx, "recording the text output", "test", "-count=1", "./cmd/conclave", "-run", "^TestCompatWithReleases$", "-record", r.Commit)
	if err != nil {
		return err
	}
	return recordFixture(ctx, r, binary)
}

// recordFixture writes the release's fixture, unless it has one, and checks it against the release itself.
func recordFixture(ctx context.Context, r releases.Release, binary string) error {
	fixture := filepath.Join("internal/compat/fixtures/releases", r.Commit)
	_, err := os.Stat(fixture)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	err = runGo(ctx, "recording the stored data, which takes up to eight minutes",
		"run", "./internal/compat/fixtures/collect", "--binary", binary, "--release", r.Commit)
	if err == nil {
		err = runGo(ctx, "checking that data with the release itself",
			"test", "-count=1", "./internal/compat/fixtures", "-run", "/"+r.Commit, "-binary", binary)
	}
	if err != nil { // a second run would take a fixture that remains for a good one
		return errors.Join(err, os.RemoveAll(fixture))
	}
	return nil
}

// runGo announces a step, and runs the go command for it.
func runGo(ctx context.Context, step string, args ...string) error {
	log.Print("== ", step)
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w; correct that, and run the command again", step, err)
	}
	return nil
}
