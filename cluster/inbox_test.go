package cluster

import (
	"testing"

	"github.com/hashicorp/raft"
)

// The node has applied entry 10 of term 3. Each message has the listed terms, beginning with that of its previous entry.
func TestEntriesAfterTheAppliedOnes(t *testing.T) {
	for name, c := range map[string]struct {
		previous uint64
		terms    []uint64
		rest     int
		matches  bool
	}{
		"it follows the last applied entry":   {10, []uint64{3, 3, 4}, 2, true},
		"it follows another entry there":      {10, []uint64{2, 4}, 1, false},
		"it contains the last applied entry":  {8, []uint64{2, 2, 3, 4}, 1, true},
		"it contains another entry there":     {8, []uint64{2, 2, 2, 4}, 1, false},
		"it ends earlier":                     {5, []uint64{2, 2, 3}, 0, true},
		"it ends earlier, with a higher term": {5, []uint64{2, 4}, 0, false},
	} {
		req := &raft.AppendEntriesRequest{Term: 4, PrevLogEntry: c.previous, PrevLogTerm: c.terms[0]}
		for i, term := range c.terms[1:] {
			req.Entries = append(req.Entries, &raft.Log{Index: c.previous + uint64(i) + 1, Term: term})
		}
		if rest, matches := entriesAfter(req, 10, 3); len(rest) != c.rest || matches != c.matches {
			t.Errorf("%s: got %d entries and %v, want %d and %v", name, len(rest), matches, c.rest, c.matches)
		}
	}
}
