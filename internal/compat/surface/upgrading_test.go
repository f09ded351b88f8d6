package surface

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// apiRow matches a table row that begins with a package and names in it.
var apiRow = regexp.MustCompile("(?m)^\\| `([^`]+)` \\| `([^|]+)` \\|")

// The section "Go API" of CHANGELOG.md lists exactly the Go names in accepted.txt. A removed type stands for its members.
func TestUpgradingListsTheAcceptedBreaks(t *testing.T) {
	_, section, _ := strings.Cut(readPage(t, "CHANGELOG.md"), "\n## Go API")
	section, _, _ = strings.Cut(section, "\n## ")
	var listed []string
	for _, row := range apiRow.FindAllStringSubmatch(section, -1) {
		for name := range strings.SplitSeq(row[2], "`, `") {
			listed = append(listed, row[1]+"."+name)
		}
	}
	broken := slices.DeleteFunc(goNames(read(t, accepted)), func(name string) bool {
		owner, _ := splitName(name)
		return bytes.Contains(accepted, []byte("\ngo "+owner+" type"))
	})
	for _, name := range broken {
		if !slices.Contains(listed, name) {
			t.Errorf("CHANGELOG.md does not say what replaces %s", name)
		}
	}
	for _, name := range listed {
		if !slices.Contains(broken, name) {
			t.Errorf("CHANGELOG.md lists %s, which is not in accepted.txt", name)
		}
	}
}
