package amend

import (
	"errors"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/fsm"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	"github.com/conclave-secrets/conclave/storage/state"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// Planning fails without the snapshot's state, because an empty plan would keep nothing.
func TestNoPlanWithoutASnapshot(t *testing.T) {
	store, err := state.Open("state", vfs.NewMem(), state.Options{})
	if err != nil {
		t.Fatal(err)
	}
	then, err := fsm.Open(store)
	if err := errors.Join(err, store.Close()); err != nil {
		t.Fatal(err)
	}
	if p, err := Present(&mounts.Tx{}, then); p != nil || err == nil || !strings.HasPrefix(err.Error(), "merging current state into the snapshot: ") {
		t.Errorf("got %v, %v", p, err)
	}
}

// A mount that is newer than the snapshot keeps its path, unless it overlaps a mount in the snapshot. One that is being disabled
// conflicts with nothing.
func TestFreePaths(t *testing.T) {
	for _, c := range []struct{ path, taken, want string }{
		{"db/", "", "db/"},
		{"db/", "dbs/ kv/ a/db/", "db/"},
		{"db/", "db/", "db-newer1/"},
		{"db/", "db/ db-newer1/ db-newer2/", "db-newer3/"},
		{"db/", "db/x/", "db-newer1/"},
		{"db/", "db/ db-newer1/x/", "db-newer2/"},
		{"db/", "!db/", "db/"},
		{"team/db/", "team/db/", "team/db-newer1/"},
		{"team/db/", "team/", "team-newer1/db/"},
		{"team/db/", "team/ team-newer1/", "team-newer2/db/"},
		{"a/b/c/", "a/b/", "a/b-newer1/c/"},
	} {
		var mounts []*storev1.Mount
		for path := range strings.FieldsSeq(c.taken) {
			path, ending := strings.CutPrefix(path, "!")
			mounts = append(mounts, &storev1.Mount{Path: path, Ending: ending})
		}
		if got := free(c.path, "newer", mounts); got != c.want {
			t.Errorf("%s beside %s: got %s, want %s", c.path, c.taken, got, c.want)
		}
	}
}
