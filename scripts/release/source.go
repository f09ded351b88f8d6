package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/runtime/version"
)

// A source is the commit that is released.
type source struct {
	version string    // semantic, without a v
	time    time.Time // of the commit, and so of every file
}

var semantic = regexp.MustCompile(`^\d+\.\d+\.\d+(-[0-9A-Za-z.]+)?$`)

func readSource(given string, mustBeClean bool) (source, error) {
	said, err := output(exec.Command("git", "log", "-1", "--no-show-signature", "--format=%ct"))
	if err != nil {
		return source{}, fmt.Errorf("a release is made in a checkout of git: %w", err)
	}
	var seconds int64
	if _, err := fmt.Sscan(said, &seconds); err != nil {
		return source{}, fmt.Errorf("reading the commit: %w", err)
	}
	changes, err := output(exec.Command("git", "status", "--porcelain"))
	if err != nil {
		return source{}, err
	}
	if changes != "" && mustBeClean {
		return source{}, fmt.Errorf("nobody could build this release again, because the checkout has changes; commit or remove them:\n%s", changes)
	}
	if own, err := os.Stat(".git"); mustBeClean && (err != nil || !own.IsDir()) {
		return source{}, errors.New("make a release at the top of a clone: in a linked worktree, Go does not write the commit into the binary")
	}
	s := source{version: strings.TrimPrefix(given, "v"), time: time.Unix(seconds, 0).UTC()}
	if s.version == "" {
		s.version = version.Source
		// an error means that the commit has no tag
		if tag, err := output(exec.Command("git", "describe", "--tags", "--exact-match", "--match", "v[0-9]*")); err == nil {
			s.version = strings.TrimSpace(tag)[1:]
		} else if mustBeClean && exec.Command("git", "rev-parse", "--verify", "refs/tags/v"+s.version).Run() == nil {
			return s, fmt.Errorf("another commit is tagged v%s: raise the version in internal/runtime/version, or tag this commit", s.version)
		}
	}
	if !semantic.MatchString(s.version) {
		return s, fmt.Errorf("the version %q is not like 1.2.0 or 1.2.0-rc.1", s.version)
	}
	return s, nil
}
