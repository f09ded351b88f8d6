package surface

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/runtime/version"
)

// changelogGroups are the headings that a release may have, in their order.
var changelogGroups = []string{"Security", "Before you upgrade", "Added", "Changed", "Fixed"}

var (
	releaseHeading = regexp.MustCompile(`^\d`)
	releaseRow     = regexp.MustCompile(`(?m)^\| (\d+\.\d+\.\d+) \|`)
	listOrHeading  = regexp.MustCompile(`(?m)^[-*|#]`)
)

// The changelog has a section for each release in the table of the page Upgrading, beginning with this version.
func TestChangelogGivesEachReleaseASummaryAndOrderedGroups(t *testing.T) {
	var releases []string
	for section := range strings.SplitSeq(readPage(t, "CHANGELOG.md"), "\n## ") {
		release, text, _ := strings.Cut(section, "\n")
		if releaseHeading.MatchString(release) {
			releases = append(releases, release)
			checkChangelogSection(t, release, text)
		}
	}
	var want []string
	for _, row := range releaseRow.FindAllStringSubmatch(readPage(t, "docs/operations/upgrading.md"), -1) {
		want = append(want, row[1])
	}
	if !slices.Equal(releases, want) {
		t.Errorf("the changelog has the releases %q, and upgrading.md has %q", releases, want)
	}
	if slices.Index(releases, version.Source) != 0 {
		t.Errorf("the changelog has the releases %q, want %s first", releases, version.Source)
	}
}

func checkChangelogSection(t *testing.T, release, text string) {
	t.Helper()
	parts := strings.Split(text, "\n### ")
	summary := strings.TrimSpace(parts[0])
	if summary == "" || listOrHeading.MatchString(summary) {
		t.Errorf("%s must begin with a summary that has no list, table or heading", release)
	}
	allowed := changelogGroups
	for _, group := range parts[1:] {
		heading, items, _ := strings.Cut(group, "\n")
		position := slices.Index(allowed, heading)
		if position < 0 {
			t.Errorf("%s has the group %q where only %q may follow", release, heading, allowed)
			continue
		}
		allowed = allowed[position+1:]
		if strings.TrimSpace(items) == "" {
			t.Errorf("%s has the empty group %q", release, heading)
		}
	}
}

// readPage returns a file, given by its path in the repository.
func readPage(t *testing.T, path string) string {
	t.Helper()
	page, err := os.ReadFile(repository + "/" + path)
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}
