package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/backup/target"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

var errAway = errors.New("the place does not answer")

// A shelf is a place for backups that has sizes and nothing else. It fails to list, or to remove a file of one name.
type shelf struct {
	files   map[string]int64
	closed  bool
	sticks  string
	removed []string
	reads   string // what each file has; "": it fails
	fails   error  // nil: errAway
}

func (s *shelf) Write(context.Context, string, func(io.Writer) error) error { return errAway }
func (s *shelf) Read(context.Context, string) (io.ReadCloser, error) {
	if s.reads == "" {
		return nil, cmp.Or(s.fails, errAway)
	}
	return io.NopCloser(strings.NewReader(s.reads)), nil
}
func (s *shelf) URL(name string) string { return name }

func (s *shelf) Remove(_ context.Context, name string) error {
	if name == s.sticks {
		return errAway
	}
	s.removed = append(s.removed, name)
	return nil
}

func (s *shelf) Sizes(context.Context) (map[string]int64, error) {
	if s.closed {
		return nil, errAway
	}
	return maps.Clone(s.files), nil
}

// snapshots reads "a b*2 c@n2": files of ten bytes of this node, b of another size, and c of another node.
func snapshots(text string) (all []*storev1.KeptSnapshot) {
	for word := range strings.FieldsSeq(text) {
		f := &storev1.KeptSnapshot{File: word, Size: 10, NodeId: "n1"}
		if name, node, there := strings.Cut(word, "@"); there {
			f.File, f.NodeId = name, node
		}
		if name, size, there := strings.Cut(f.File, "*"); there {
			f.File = name
			if _, err := fmt.Sscan(size, &f.Size); err != nil {
				panic(err)
			}
		}
		all = append(all, f)
	}
	return all
}

func names(all []*storev1.KeptSnapshot) string {
	var files []string
	for _, f := range all {
		files = append(files, f.File)
	}
	return strings.Join(files, " ")
}

// After "new" is verified, only the oldest good snapshots beyond the retention count are removed. Files that are local to another
// node stay tracked, and are neither counted nor removed.
func TestThin(t *testing.T) {
	for name, c := range map[string]struct {
		kept, there   string // what the ledger knows, and what the place has
		retain        uint32
		local         bool
		left, removed string
	}{
		"the first":                       {"", "new", 3, false, "new", ""},
		"as many as are to be kept":       {"a b", "a b new", 3, false, "a b new", ""},
		"one more":                        {"a b c", "a b c new", 3, false, "b c new", "a"},
		"fewer are to be kept now":        {"a b c d", "a b c d new", 2, false, "d new", "a b c"},
		"one is to be kept":               {"a", "a new", 1, false, "new", "a"},
		"a schedule without a number":     {"a", "a new", 0, false, "new", "a"},
		"others have files there":         {"a b", "0 a b new x y z", 3, false, "a b new", ""},
		"somebody has removed one":        {"a b c", "a c new", 3, false, "a c new", ""},
		"somebody has written over one":   {"a b c", "a*11 b c new", 3, false, "b c new", ""},
		"over one that would be removed":  {"a b c", "a*11 b c new", 1, false, "new", "b c"},
		"the new one is not listed yet":   {"a", "a", 1, false, "a new", ""},
		"another node has some":           {"a@n2 b c@n2 d", "b d new", 2, true, "a c d new", "b"},
		"a bucket is the same everywhere": {"a@n2 b@n2", "a b new", 2, false, "b new", "a"},
		"they are gone from a bucket":     {"a@n2 b@n2", "new", 2, false, "new", ""},
		"a directory of all nodes":        {"a@n2 b@n2", "a b new", 2, true, "b new", "a"},
		"gone from this node":             {"a b@n2", "new", 2, true, "b new", ""},
	} {
		at := &shelf{files: map[string]int64{}}
		for _, f := range snapshots(c.there) {
			at.files[f.File] = f.Size
		}
		s := &storev1.SnapshotSchedule{Retain: c.retain, Target: &storev1.SnapshotTarget{StorageType: target.S3},
			Runs: &storev1.SnapshotRuns{Kept: snapshots(c.kept)}}
		if c.local {
			s.Target.StorageType = target.Local
		}
		left, err := (&Keeper{NodeID: "n1"}).prune(t.Context(), at, s, snapshots("new")[0])
		if removed := strings.Join(at.removed, " "); err != nil || names(left) != c.left || removed != c.removed {
			t.Errorf("%s: %q are left, %q removed, %v; want %q and %q", name, names(left), removed, err, c.left, c.removed)
		}
		if names(s.Runs.Kept) != names(snapshots(c.kept)) {
			t.Errorf("%s: the schedule was changed to %s", name, names(s.Runs.Kept))
		}
	}
}

// What could not be removed, or seen, is not forgotten: it is tried again after the next snapshot.
func TestThinFails(t *testing.T) {
	files := map[string]int64{"a": 10, "b": 10, "c": 10, "new": 10}
	for name, c := range map[string]struct {
		at            *shelf
		left, removed string
	}{
		"the place cannot be listed": {&shelf{files: files, closed: true}, "a b c new", ""},
		"the oldest stays":           {&shelf{files: files, sticks: "a"}, "a b c new", ""},
		"the second stays":           {&shelf{files: files, sticks: "b"}, "b c new", "a"},
	} {
		s := &storev1.SnapshotSchedule{Retain: 1, Target: &storev1.SnapshotTarget{StorageType: target.S3},
			Runs: &storev1.SnapshotRuns{Kept: snapshots("a b c")}}
		left, err := (&Keeper{NodeID: "n1"}).prune(t.Context(), c.at, s, snapshots("new")[0])
		if removed := strings.Join(c.at.removed, " "); !errors.Is(err, errAway) || names(left) != c.left || removed != c.removed {
			t.Errorf("%s: %q are left, %q removed, %v; want %q and %q", name, names(left), removed, err, c.left, c.removed)
		}
	}
}

// The ledger remembers the newest thousand files, however many there are on all nodes.
func TestRememberedFilesAreBounded(t *testing.T) {
	s := &storev1.SnapshotSchedule{Retain: 5, Target: &storev1.SnapshotTarget{StorageType: target.Local}, Runs: &storev1.SnapshotRuns{}}
	for i := range maxRetained {
		s.Runs.Kept = append(s.Runs.Kept, &storev1.KeptSnapshot{File: fmt.Sprint(i), Size: 10, NodeId: "n2"})
	}
	left, err := (&Keeper{NodeID: "n1"}).prune(t.Context(), &shelf{files: map[string]int64{"new": 10}}, s, snapshots("new")[0])
	if err != nil || len(left) != maxRetained || left[0].File != "1" ||
		!slices.ContainsFunc(left, func(f *storev1.KeptSnapshot) bool { return f.File == "new" }) {
		t.Errorf("%d are left, from %s, %v, want %d from 1 to new", len(left), left[0].File, err, maxRetained)
	}
}

// A node runs each schedule at most once at a time, and different schedules concurrently.
func TestOneAttemptAtATime(t *testing.T) {
	k := &Keeper{}
	if !k.enter("a") || k.enter("a") || !k.enter("b") {
		t.Error("the first attempt at each may begin, and no second one at the same")
	}
	k.Make(t.Context(), &storev1.SnapshotSchedule{Name: "b"}) // which does not even look at the schedule
	k.leave("a")
	if !k.enter("a") || k.enter("b") {
		t.Error("when an attempt is over, another one may begin at that schedule, and at no other")
	}
}
