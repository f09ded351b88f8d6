package releases_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"golang.org/x/mod/semver"

	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/compat/releases"
	"github.com/conclave-secrets/conclave/internal/runtime/version"
)

var update = flag.Bool("update", false, "write the table of releases in "+upgradingPage)

const upgradingPage = "../../../docs/operations/upgrading.md"

// withSource returns the releases, and then this source.
func withSource() []releases.Release {
	source := releases.Release{Version: version.Source, Level: levels.Current}
	return append(slices.Clone(releases.All()), source)
}

func TestVersionsRiseAndLevelsNeverFall(t *testing.T) {
	all := withSource()
	for i := 1; i < len(all); i++ {
		before, r := all[i-1], all[i]
		if semver.Compare("v"+before.Version, "v"+r.Version) >= 0 || before.Level > r.Level {
			t.Errorf("%s with level %d follows %s with level %d", r.Version, r.Level, before.Version, before.Level)
		}
	}
}

func TestEachReleaseHasAFixture(t *testing.T) {
	for _, r := range releases.All() {
		if _, err := os.Stat(filepath.Join("../fixtures/releases", r.Commit, "contents.json")); err != nil {
			t.Errorf("release %s: %v", r.Version, err)
		}
	}
}

func TestTableOfReleases(t *testing.T) {
	table := "| release | feature level | `conclave version` prints |\n|---|---|---|\n"
	for _, r := range slices.Backward(withSource()) {
		prints := "`" + r.Version + "`"
		if semver.Compare("v"+r.Version, "v0.4.0") < 0 {
			prints = "`0.1.0-dev`, or the commit `" + r.Commit + "`"
		}
		table += fmt.Sprintf("| %s | %d | %s |\n", r.Version, r.Level, prints)
	}
	page, err := os.ReadFile(upgradingPage)
	if err != nil {
		t.Fatal(err)
	}
	printed := regexp.MustCompile(`(?m)^\| release \| feature level \|.*\n(\|.*\n)+`)
	if !printed.Match(page) {
		t.Fatalf("%s has no table of releases", upgradingPage)
	}
	if string(printed.Find(page)) == table {
		return
	}
	if !*update {
		t.Fatalf("the table of releases in %s is outdated: run make generate", upgradingPage)
	}
	if err := os.WriteFile(upgradingPage, printed.ReplaceAllLiteral(page, []byte(table)), 0o644); err != nil {
		t.Fatal(err)
	}
}
