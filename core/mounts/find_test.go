package mounts

import (
	"math/rand/v2"
	"strings"
	"testing"

	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// Find agrees with a search of all mounts, longest path first.
func TestFindAgreesWithALinearSearch(t *testing.T) {
	rows := &storev1.MountTable{Mounts: []*storev1.Mount{{Id: "gone", Path: "b/", Ending: true}}}
	for _, path := range []string{"a/", "a/b/", "ab/", "b/a/b/", "bb/a/"} {
		rows.Mounts = append(rows.Mounts, &storev1.Mount{Id: path, Path: path})
	}
	table, err := new(Directory).compileMounts(1, rows)
	if err != nil {
		t.Fatal(err)
	}
	linear := func(path string) (*Mount, string) {
		for _, m := range table.ByPath {
			if rest, ok := strings.CutPrefix(path, m.Path); ok {
				return m, rest
			} else if path+"/" == m.Path {
				return m, ""
			}
		}
		return nil, ""
	}
	rng := rand.New(rand.NewPCG(1, 1))
	for range 20_000 {
		path := make([]byte, rng.IntN(9))
		for i := range path {
			path[i] = "ab/"[rng.IntN(3)]
		}
		got, rest := table.Find(string(path))
		if want, wantRest := linear(string(path)); got != want || rest != wantRest {
			t.Fatalf("%q: got %v and %q, want %v and %q", path, got, rest, want, wantRest)
		}
	}
}
