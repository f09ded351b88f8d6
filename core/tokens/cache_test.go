package tokens

import (
	"strconv"
	"testing"

	"github.com/conclave-secrets/conclave/fsm"
)

// A token is cached for exactly one revision of its record, and the cache is bounded.
func TestKnownTokens(t *testing.T) {
	k := &Known{}
	for i := range maxKnown {
		k.add(fsm.Key(strconv.Itoa(i)), &knownToken{revision: 7})
	}
	for revision, known := range map[fsm.Revision]bool{6: false, 7: true, 8: false} {
		if got := k.find(fsm.Key("0"), revision) != nil; got != known {
			t.Errorf("revision %d of the first token is known: %v, want %v", revision, got, known)
		}
	}
	k.add(fsm.Key("new"), &knownToken{})
	if k.find(fsm.Key("0"), 7) != nil || k.find(fsm.Key("new"), 0) == nil {
		t.Error("after one more, the first is still known, or the new one is not")
	}
}
