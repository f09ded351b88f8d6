package check

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/jepsen/history"
)

// Thirty conditional writes with unknown outcome have more orders than a search can try. They must neither fail a correct history
// nor hide a wrong one.
func TestManyUnknownOutcomes(t *testing.T) {
	var ops []*history.Op
	for i := range 30 {
		ops = append(ops, &history.Op{Kind: history.Put, Key: "k", Called: time.Duration(i), Value: fmt.Sprint("lost ", i),
			CAS: new(uint64(i)), Outcome: history.Unknown})
	}
	done := func(at time.Duration, version uint64) *history.Op {
		return &history.Op{Kind: history.Put, Key: "k", Called: at, Returned: at + 1, Value: fmt.Sprint("kept ", version),
			Number: version, Outcome: history.Done}
	}
	if v := search(append(slices.Clone(ops), done(100, 2)), time.Second); len(v.Found) != 0 {
		t.Errorf("a history that keeps the first write: %+v", v)
	}
	ops = append(ops, done(100, 1), done(200, 2))
	if v := search(ops, 50*time.Millisecond); len(v.Found) != 0 || v.Keys != 1 {
		t.Errorf("a right history: %+v", v)
	}
	ops = append(ops, done(300, 2)) // the same version twice
	if v := search(ops, 50*time.Millisecond); len(v.Found) != 1 || v.Undecided != 1 || !strings.Contains(v.Found[0], "did not end") {
		t.Errorf("a wrong history: %+v", v)
	}
}
