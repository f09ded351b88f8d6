package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Many nodes can join concurrently. Raft rejects a membership change right after another, and a rejected node has already used
// its token.
func TestJoiningAtOnce(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	_, m := f.first.identityAndMember()
	for round := range 3 {
		var all sync.WaitGroup
		for i := range 10 {
			all.Go(func() {
				c := cluster.Change{Kind: cluster.ChangeAdd, ID: fmt.Sprintf("n%d-%d", round, i), Address: fmt.Sprintf("127.0.0.1:%d", 1+100*round+i)}
				if err := m.changes.applyChange(f.ctx, c); err != nil {
					t.Errorf("round %d, node %d: %v", round, i, err)
				}
			})
		}
		all.Wait()
	}
	if got := len(m.node.Members()); got != 1+3*10 {
		t.Errorf("%d members, want all 31", got)
	}
}

// A node that joins with a member's address is told which member that is, and its token stays valid for after that member's
// removal.
func TestJoinWithAddressOfAnother(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	second := f.join()
	f.join()
	testwait.For(t, "three voters", func(context.Context) error { // so that two are a quorum without the lost one
		_, m := f.first.identityAndMember()
		voters := 0
		for _, other := range m.node.Members() {
			if other.Voter {
				voters++
			}
		}
		if voters < 3 {
			return errNotYet
		}
		return nil
	})
	rooms, err := f.first.Rooms()
	if err != nil {
		t.Fatal(err)
	}
	token, err := core.Send[*conclavev1.CreateJoinTokenResponse](f.ctx, rooms.Pipeline, callerOf(f.made.RootToken), &conclavev1.CreateJoinTokenRequest{})
	if err != nil {
		t.Fatal(err)
	}
	address := second.listeners.peer.Addr().String()
	lost := second.id.NodeID
	if err := second.Close(); err != nil {
		t.Fatal(err)
	}
	again := func() error { // on the same port, with an empty directory
		cfg := Config{DataDir: t.TempDir() + "/data", Peer: ListenConfig{Address: address}, Gossip: ListenConfig{Address: "127.0.0.1:0"},
			HTTP: HTTPConfig{Address: "off"},
			API:  APIConfig{ListenConfig: ListenConfig{Address: "127.0.0.1:0"}},
			Join: JoinConfig{Addresses: []string{f.first.APIAddress()}, Token: JoinToken(token.Token)}}
		n, err := Start(f.ctx, cfg, f.first.logger)
		if err == nil {
			t.Cleanup(func() {
				if err := n.Close(); err != nil {
					t.Error(err)
				}
			})
		}
		return err
	}
	var refused *JoinError
	if err := again(); !errors.As(err, &refused) || !strings.Contains(refused.Problem, lost) ||
		!strings.Contains(refused.Hint, "conclave operator remove "+lost) {
		t.Errorf("got %v, want that member %s has the address", err, lost)
	}
	testwait.For(t, "the lost node is removed", func(context.Context) error {
		err := f.first.RemoveMember(f.ctx, callerOf(f.made.RootToken), lost)
		var e *core.Error
		if errors.As(err, &e) && e.Reason == conclavev1.Reason_REASON_NOT_FOUND {
			return nil
		}
		return err
	})
	if err := again(); err != nil {
		t.Errorf("after the removal, with the same token: %v", err)
	}
}

// A node with a loopback address cannot join a cluster that spans several machines.
func TestNewcomerOutOfReach(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		member, peer, gossip string
		refused              string // the address that is at fault; "": none
	}{
		{"10.0.0.1:8201", "127.0.0.1:8201", "127.0.0.1:8202", "127.0.0.1:8201"},
		{"10.0.0.1:8201", "10.0.0.2:8201", "127.0.0.1:8202", "127.0.0.1:8202"},
		{"node1:8201", "[::1]:8201", "10.0.0.2:8202", "[::1]:8201"},
		{"node1:8201", "localhost:8201", "10.0.0.2:8202", "localhost:8201"},
		{"10.0.0.1:8201", "10.0.0.2:8201", "10.0.0.2:8202", ""},
		{"127.0.0.1:8201", "127.0.0.1:8301", "127.0.0.1:8302", ""},
		{"127.0.0.1:8201", "10.0.0.2:8201", "10.0.0.2:8202", ""},
	} {
		err := checkNewcomer(&conclavev1.JoinRequest{PeerAddress: c.peer, GossipAddress: c.gossip},
			[]cluster.Member{{ID: "n1", Address: c.member}})
		var e *core.Error
		switch {
		case c.refused == "" && err != nil:
			t.Errorf("%+v: %v", c, err)
		case c.refused != "" && (!errors.As(err, &e) || !strings.Contains(e.Message, "node at "+c.refused) || !strings.Contains(e.Hint, "--peer-address")):
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// A change that never succeeds returns its own error, and is not retried until a deadline.
func TestChangeEnds(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	_, m := f.first.identityAndMember()
	err := m.changes.applyChange(f.ctx, cluster.Change{Kind: 99})
	if err == nil || errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "99") {
		t.Errorf("got %v, want that the kind is not known", err)
	}
}

// A cluster rises to this release's level automatically. A node of the first release, which cannot read that level, is not
// admitted and keeps its token.
func TestNewcomerOfEarlierRelease(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	_, m := f.first.identityAndMember()
	testwait.For(t, "the feature level is that of this release", func(context.Context) error {
		if m.machine.FeatureLevel() < fsm.FeatureLevel {
			return errNotYet
		}
		return nil
	})
	err := m.members.checkRelease(&conclavev1.JoinRequest{})
	var e *core.Error
	if !errors.As(err, &e) || !strings.Contains(e.Message, "version "+Version) {
		t.Errorf("got %v, want a refusal that names version %s", err, Version)
	}
	if err := m.members.checkRelease(&conclavev1.JoinRequest{FeatureLevel: fsm.FeatureLevel}); err != nil {
		t.Errorf("a node of this release: %v", err)
	}
}

// A member can be identified by its name, even while it is down, which is when it is usually removed.
func TestMemberByName(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	second := f.joinWith(Config{NodeName: "paris"})
	_, m := f.first.identityAndMember()
	testwait.For(t, "the name is heard", func(context.Context) error {
		if m.node.NameOf(second.id.NodeID) != "paris" {
			return errNotYet
		}
		return nil
	})
	if err := second.Close(); err != nil {
		t.Fatal(err)
	}
	if id, err := m.members.find(f.ctx, "paris"); err != nil || id != second.id.NodeID {
		t.Errorf("paris is %s, %v; want %s", id, err, second.id.NodeID)
	}
	if id, err := m.members.find(f.ctx, second.id.NodeID); err != nil || id != second.id.NodeID {
		t.Errorf("by its id: %s, %v", id, err)
	}
}

// Two machines cloned from one image, in which the node once ran without a cluster, become two distinct members.
func TestJoinFromOneImage(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	image := startNode(t, Config{})
	if err := image.Close(); err != nil {
		t.Fatal(err)
	}
	ids := map[string]bool{f.first.id.NodeID: true}
	for range 2 {
		dir := t.TempDir() + "/data"
		if err := os.CopyFS(dir, os.DirFS(image.cfg.DataDir)); err != nil {
			t.Fatal(err)
		}
		// CopyFS leaves the modes to the umask, and a node rejects files that others can write.
		for path, mode := range map[string]os.FileMode{dir: privateDir, dir + "/" + identityFile: privateFile} {
			if err := os.Chmod(path, mode); err != nil {
				t.Fatal(err)
			}
		}
		ids[f.joinWith(Config{DataDir: dir}).id.NodeID] = true
	}
	_, m := f.first.identityAndMember()
	if got := m.node.Members(); len(got) != 3 || len(ids) != 3 {
		t.Errorf("the members are %v, with the ids %v; want three", got, ids)
	}
}

// A joining node with a member's identity does not replace that member.
func TestJoinAsMemberIsRefused(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	second := f.join()
	_, m := f.first.identityAndMember()
	home, _ := m.node.HomeOf(second.id.NodeID)
	err := checkNewcomer(&conclavev1.JoinRequest{NodeId: second.id.NodeID, PeerAddress: "127.0.0.1:1"}, m.node.Members())
	var e *core.Error
	if !errors.As(err, &e) || !strings.Contains(e.Hint, "empty data directory") {
		t.Errorf("got %v, want a refusal with the way to a fresh identity", err)
	}
	// Two that arrive concurrently both pass admission, and the leader adds only one.
	if err := m.changes.applyChange(f.ctx, cluster.Change{Kind: cluster.ChangeAdd, ID: second.id.NodeID, Address: "127.0.0.1:1"}); err == nil {
		t.Error("the leader moved a member's address for a second node with its identity")
	}
	if now, _ := m.node.HomeOf(second.id.NodeID); now != home {
		t.Errorf("the member is at %s now, it was at %s", now, home)
	}
}
