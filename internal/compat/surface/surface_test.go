package surface

import (
	"bytes"
	"context"
	_ "embed"
	"slices"
	"sync"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

//go:embed released.txt
var released []byte

// accepted lists the accepted breaks, each under a comment with the reason.
//
//go:embed accepted.txt
var accepted []byte

const repository = "../../.."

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
func TestProgramsKeepWorking(t *testing.T) {
	binary, err := testprocess.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	now, err := currentTree(t).api.withBinary(t.Context(), repository, binary)
	if err == nil {
		err = now.AddHidden(t.Context(), binary, append(read(t, released), "command conclave team nonsense"))
	}
	if err != nil {
		t.Fatal(err)
	}
	if now.contains("command conclave team nonsense") {
		t.Error("any word passes for a hidden command")
	}
	missing, exceptions := now.Missing(read(t, released)), read(t, accepted)
	for _, line := range missing {
		if !slices.Contains(exceptions, line) {
			t.Errorf("released, and now removed or changed: %s", line)
		}
	}
	if t.Failed() {
		t.Log("Restore it (a Go name in its package's deprecated.go). If that is impossible, add the line to accepted.txt, with the reason.")
	}
	for _, line := range exceptions {
		if !slices.Contains(missing, line) {
			t.Errorf("accepted.txt lists what is not missing: %s", line)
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
