package surface

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/compat/releases"
	"github.com/conclave-secrets/conclave/internal/runtime/version"
)

const levelsFile = repository + "/internal/compat/levels/levels.txt"

// Every field and mount type that can be stored has a feature level. Package policy tests its keywords.
func TestEveryStoredConstructHasALevel(t *testing.T) {
	stored := slices.Clone(currentTree(t).stored)
	for _, e := range catalogue.Entries(catalogue.Limits{}) {
		stored = append(stored, levels.Mount+"."+e.LevelName())
	}
	listed := levels.All()
	for name, level := range listed {
		owner, _, _ := strings.Cut(name, ".")
		if owner != levels.Policy && owner != levels.PasswordPolicy && owner != levels.Rule && !slices.Contains(stored, name) {
			t.Errorf("levels.txt lists %s, which is not stored; if it was renamed, rename it there, so that it keeps its level", name)
		}
		if level > fsm.FeatureLevel {
			t.Errorf("%s has level %d, which this release never reaches", name, level)
		}
	}
	unlisted := slices.DeleteFunc(Sorted(stored), func(name string) bool { return listed[name] != 0 })
	switch {
	case len(unlisted) == 0:
	case t.Failed(): // they may be the new names of old constructs
		t.Errorf("these are stored without a feature level: %s", unlisted)
	case levels.Current == releases.Last().Level:
		t.Errorf("%s need a new feature level, because %d is released: raise levels.Current, and run make generate", unlisted, levels.Current)
	case *update:
		rewrite(t, levelsFile, func(text string) string { return withConstructs(text, version.Source, levels.Current, unlisted) })
	default:
		t.Errorf("these are stored without a feature level; run make generate: %s", unlisted)
	}
}

// withConstructs adds constructs to the text of levels.txt, under the heading of a version.
func withConstructs(text, version string, level uint64, names []string) string {
	heading := "# New in " + version + ".\n"
	if !strings.Contains(text, heading) {
		text = strings.Replace(text, "# New in ", heading+"\n# New in ", 1)
	}
	lines := heading
	for _, name := range names {
		owner, member := splitName(name)
		lines += fmt.Sprintf("%d %s %s\n", level, owner, member)
	}
	return strings.Replace(text, heading, lines, 1)
}

func TestNewConstructsAreAddedUnderTheirVersion(t *testing.T) {
	const released = "# Levels.\n\n# New in 0.1.0.\n1 p.T a\n"
	got := withConstructs(released, "0.2.0", 2, []string{"p.T.b"})
	got = withConstructs(got, "0.2.0", 2, []string{"mount.kv"})
	if want := "# Levels.\n\n# New in 0.2.0.\n2 mount kv\n2 p.T b\n\n# New in 0.1.0.\n1 p.T a\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A released level gains no construct, because that release's nodes would accept the level and not know the construct. The test counts them,
// so that a type may be renamed. Level 1 still grows, by what every release may ignore.
func TestReleasedLevelsAreFrozen(t *testing.T) {
	listed := map[uint64]int{}
	for _, level := range levels.All() {
		listed[level]++
	}
	for level := fsm.LevelFirst + 1; level <= releases.Last().Level; level++ {
		release, _ := releases.FirstWithLevel(level) // a level that no release has ended with has no constructs
		if listed[level] != release.Constructs {
			t.Errorf("levels.txt has %d constructs of level %d, which was released with %d; a new one needs level %d",
				listed[level], level, release.Constructs, releases.Last().Level+1)
		}
	}
}
