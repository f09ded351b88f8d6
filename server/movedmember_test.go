package server

import (
	"testing"

	"github.com/conclave-secrets/conclave/cluster/gossip"
)

// A member that moved and then died is listed, and dialled, at its last known address, not the one at which it joined.
func TestDeadMemberIsWhereItWasHeardLast(t *testing.T) {
	t.Parallel()
	others := []otherNode{{ID: "n1", Peer: "10.0.0.7:8201"}, {ID: "n2", Peer: "10.0.0.9:8201"}}
	book := &addressBook{identity: newIdentityStore("", &identity{Others: others}), gossip: newLateRef[gossip.Gossip]()}
	if at, ok := book.peerAddress("n2"); !ok || at != "10.0.0.9:8201" {
		t.Errorf("it is at %q, %t, want 10.0.0.9:8201", at, ok)
	}
	if at, ok := book.peerAddress("n3"); ok {
		t.Errorf("a node that nobody heard is at %q", at)
	}
}
