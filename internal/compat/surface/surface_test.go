package surface

import (
	"bytes"
	"context"
	"flag"
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

const repository = "../../.."

var update = flag.Bool("update", false, "add new names to exported.txt and levels.txt")

// rewrite changes a file of the repository.
func rewrite(t *testing.T, path string, change func(text string) string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(change(string(text))), 0o644); err != nil {
		t.Fatal(err)
	}
}

// A tree is what the tests need of the current source. They share it, because type-checking takes seconds.
type tree struct {
	api    *Surface // only the Go API
	stored []string // see storedFieldsOf
}

var loadTree = sync.OnceValues(func() (tree, error) {
	l, err := newLoader(context.Background(), repository)
	if err != nil {
		return tree{}, err
	}
	stored, err := storedFieldsOf(l)
	if err != nil {
		return tree{}, err
	}
	api, err := l.surface()
	return tree{api, stored}, err
})

func currentTree(t *testing.T) tree {
	t.Helper()
	loaded, err := loadTree()
	if err != nil {
		t.Fatal(err)
	}
	return loaded
}

// Programs that were written against a release keep working: everything that any release promised is there.
// TestCommandsKeepWorking in cmd/conclave checks the command line.
func TestProgramsKeepWorking(t *testing.T) {
	binary, err := testprocess.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	now, err := currentTree(t).api.withProtocols(t.Context(), repository, binary)
	if err != nil {
		t.Fatal(err)
	}
	promised, err := readPromises(func(line string) bool { return !isOfCommands(line) })
	if err != nil {
		t.Fatal(err)
	}
	for _, problem := range promised.brokenBy(now) {
		t.Error(problem)
	}
}

func TestLostCommandsAreFound(t *testing.T) {
	problems, err := CommandBreaks(func([]string) (string, error) { return "Usage:\n", nil })
	if err != nil {
		t.Fatal(err)
	}
	for _, lost := range []string{"command conclave kv get", "flag conclave token create --policy VALUE", "exit 3 denied"} {
		if !slices.Contains(problems, "released, and now removed or changed: "+lost) {
			t.Errorf("a program without commands has not lost %q", lost)
		}
	}
}

func read(t *testing.T, text []byte) []string {
	t.Helper()
	lines, err := Read(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	if len(lines) == 0 {
		t.Fatal("the file has no lines")
	}
	return lines
}
