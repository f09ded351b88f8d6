package snapshot

import (
	"testing"

	"github.com/conclave-secrets/conclave/storage/vfs"
)

// An idle leader sends the same snapshot again if it misses the response.
func TestRepeatedSnapshotIsTheNewest(t *testing.T) {
	s := open(t, vfs.NewMem(), 2)
	for range 6 {
		id := mustTake(t, s, 5, body(5, 10))
		if list, err := s.List(); err != nil || list[0].ID != id {
			t.Fatalf("%s is not the newest snapshot: %v", id, err)
		}
	}
}
