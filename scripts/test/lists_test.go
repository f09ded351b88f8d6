package main

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

const generating = module + "scripts/test/testdata/generating"

// With the real go tool: an outdated list fails with the command that updates it, and afterwards each test runs in one stage.
func TestListsAreCheckedOnce(t *testing.T) {
	testenv.Extended(t)
	var printed strings.Builder
	r := runner{dir: t.TempDir(), out: &printed, generators: []generator{{pkg: generating, tests: []string{"TestList"}}}}
	t.Setenv("SAMPLE_LIST", filepath.Join(t.TempDir(), "list"))
	t.Setenv(testenv.BasicVariable, "1")
	flags := []string{"-vet=off", "-count=1"}

	if err := r.lists("lists", flags); err == nil || !strings.HasSuffix(printed.String(), "\tupdate: make generate\n") {
		t.Fatalf("with an outdated list: got %v and\n%s", err, &printed)
	}
	if err := r.update(flags); err != nil {
		t.Fatal(err, &printed)
	}
	if err := r.lists("lists", flags); err != nil {
		t.Fatal(err, &printed)
	}
	wantTests(t, r, "lists", "TestList TestList/file")

	if err := r.remaining("unit", []string{generating, sample}, flags); err != nil {
		t.Fatal(err, &printed)
	}
	wantTests(t, r, "unit", "TestExternal TestListed TestPlain TestTable TestTable/fast TestTable/slow_(a|b)")

	graph := filepath.Join(t.TempDir(), "graph")
	if err := r.remaining("unit", []string{generating}, append(flags, "-debug-actiongraph="+graph)); err != nil {
		t.Fatal(err, &printed)
	}
	wantNoLinker(t, graph)
}

// wantTests checks the names of the tests that a stage has started.
func wantTests(t *testing.T, r runner, stage, want string) {
	t.Helper()
	all, err := r.load(stage)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for id := range all {
		names = append(names, id.Test)
	}
	if got := strings.Join(unique(names), " "); got != want {
		t.Errorf("the stage %s ran %s, want %s", stage, got, want)
	}
}

// wantNoLinker checks the go command's own record of what it has run.
func wantNoLinker(t *testing.T, graph string) {
	t.Helper()
	text, err := os.ReadFile(graph)
	if err != nil {
		t.Fatal(err)
	}
	var actions []struct {
		Mode string
		Cmd  []string
	}
	if err := json.Unmarshal(text, &actions); err != nil {
		t.Fatal(err)
	}
	var links [][]string
	for _, action := range actions {
		if action.Mode == "link" {
			links = append(links, action.Cmd)
		}
	}
	if len(links) != 1 || len(links[0]) != 0 {
		t.Errorf("the commands that link the binary are %q, want none", links)
	}
}

// notGenerating lists the other folders whose tests have an update flag, with what it writes.
var notGenerating = map[string]string{
	"client":           "the expected output of its own tests",
	"deploy":           `the manifests, which need Helm: the Makefile's stage "generated" checks them`,
	"storage/raftlog":  "the fixture of a new format",
	"storage/snapshot": "the fixture of a new format",
}

// go test passes if its pattern matches nothing, so a renamed or a new generator would be checked late without this test.
func TestGeneratorsAreComplete(t *testing.T) {
	sources := testSources(t)
	known := maps.Clone(notGenerating)
	for _, g := range generators {
		dir := strings.TrimPrefix(g.pkg, module)
		known[dir] = "generated files"
		for _, test := range g.tests {
			if !strings.Contains(sources[dir], fmt.Sprintf("\nfunc %s(", test)) {
				t.Errorf("%s has no test %s: correct generators in lists.go", dir, test)
			}
		}
	}
	updateFlag := regexp.MustCompile(`flag\.Bool\("update`)
	for _, dir := range slices.Sorted(maps.Keys(sources)) {
		if updates := updateFlag.MatchString(sources[dir]); updates != (known[dir] != "") {
			t.Errorf("%s has an update flag: %v; correct generators in lists.go, or notGenerating", dir, updates)
		}
	}
}

// testSources returns the text of all test files, by folder.
func testSources(t *testing.T) map[string]string {
	tree, sources := os.DirFS("../.."), map[string]string{}
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && name != "." && (entry.Name() == "testdata" || strings.HasPrefix(entry.Name(), ".")):
			return fs.SkipDir
		case !strings.HasSuffix(name, "_test.go"):
			return nil
		}
		text, err := fs.ReadFile(tree, name)
		sources[path.Dir(name)] += string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return sources
}
