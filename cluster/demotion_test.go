package cluster

import (
	"testing"

	"github.com/hashicorp/raft"
)

// A leader of term 5 has committed nothing yet, and sends a member a configuration in which it has no vote. If that member has got one
// since, the commit may need it, and would never come.
func TestL23NewLeaderDoesNotHoldBackEntriesFromAVoter(t *testing.T) {
	withoutVote := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "n1"}, {ID: "n2", Suffrage: raft.Nonvoter}}})
	for _, c := range []struct {
		term        uint64
		votes, held bool
	}{{4, true, false}, {4, false, true}, {5, true, true}, {5, false, true}} {
		w := &trackedTransport{
			voters:      func(string) map[string]bool { return map[string]bool{"n2": c.votes} },
			awaitCommit: func(logPosition) error { return errDeposed },
		}
		req := &raft.AppendEntriesRequest{Term: 5, Entries: []*raft.Log{{Index: 7, Term: c.term, Type: raft.LogConfiguration, Data: withoutVote}}}
		if held := w.awaitDemotion("n2", req) != nil; held != c.held {
			t.Errorf("%+v: held back: %v", c, held)
		}
	}
}
