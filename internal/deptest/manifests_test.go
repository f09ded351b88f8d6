package deptest

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// The core learns about a mount only from its manifest. Otherwise the next engine would silently be left out.
func TestTheCoreAsksOnlyManifests(t *testing.T) {
	const mountType = `\b(m|mount|row|login|Row)\.Type`
	special := regexp.MustCompile(`\.Backend\.\(|` + mountType + ` [!=]= "|Contains\(\[\]string\{.*\}, .*` + mountType + `\)`)
	exempt := map[string]string{
		"backup/contents/extract.go":           "it reads kv's own format from a file, without a catalogue",
		"internal/access/widening/widening.go": "it maps types to the paths under which routes.txt lists them",
	}
	tree := os.DirFS("../..")
	for _, dir := range []string{"backup", "core", "duties", "server", "scan/match/kept"} {
		err := fs.WalkDir(tree, dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			source, err := fs.ReadFile(tree, path)
			if found := special.Find(source); found != nil && exempt[path] == "" {
				t.Errorf("%s has %s: declare the property in internal/plugin/manifest instead", path, found)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
