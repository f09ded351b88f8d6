package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
)

// interruptedRecovery returns a cluster that has grown from one node to three. That node has lost its data, and was cut off when
// it had received only entries from its time as the sole voter.
func interruptedRecovery(t *testing.T) (c *clustertest.Cluster, first *clustertest.Replica) {
	c = clustertest.New(t, 82, 1, nil)
	first = c.Leader()
	propose(t, first.Node, put("k", "old"))
	for i := range 6 { // more than one message can carry
		propose(t, first.Node, put(fmt.Sprint("filler", i), strings.Repeat("v", 400<<10)))
	}
	alone := first.Node.Stats().Last
	for _, id := range []string{"n1", "n2"} {
		c.Start(c.Add(id, nil))
		if err := first.Node.AddNonvoter(timeout(time.Minute), cluster.Peer{ID: id, Address: id}); err != nil {
			t.Fatal(err)
		}
	}
	<-time.After(time.Minute) // both are promoted
	propose(t, first.Node, put("k", "new"))
	c.Kill(first)
	c.Leader(first)

	loseDisk(first)
	first.Config.Member = true
	c.Network.SetDrop(func(_, to string, message any) bool {
		m, appends := message.(*raft.AppendEntriesRequest)
		return appends && to == first.ID && m.PrevLogEntry > 0 && m.PrevLogEntry < alone
	})
	c.Start(first)
	<-time.After(30 * time.Second)
	if members := first.Node.Members(); len(members) != 1 || !members[0].Voter {
		t.Errorf("the recovering node knows the members %v, want only itself, as a voter", members)
	}
	if apart := first.Node.Apart(); apart < time.Minute {
		t.Errorf("the recovering node takes its state to be %v old, want more than a minute", apart)
	}
	c.Network.Isolate(first.ID)
	c.Network.SetDrop(nil)
	return c, first
}

// L20: a node that recovers its data does not elect itself, although its log ends where it was the sole voter.
func TestL20RecoveringNodeDoesNotLead(t *testing.T) {
	for name, restart := range map[string]bool{"restarted": true, "cut off": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, first := interruptedRecovery(t)
				defer c.Close()
				term := first.Node.Stats().Term
				if restart {
					c.Kill(first)
					c.Start(first)
				}
				<-time.After(time.Minute)
				if s := first.Node.Stats(); s.State != "Follower" || s.Term != term {
					t.Fatalf("the recovering node is %s in term %d, want Follower in term %d", s.State, s.Term, term)
				}
				if first.Node.Status().Follows {
					t.Error("the recovering node reports a leader that has been silent for a minute")
				}

				c.Network.Heal()
				if _, err := first.Node.ReadIndex(timeout(time.Minute)); err != nil || value(first) != "new" {
					t.Fatalf("after its recovery the node reads %q, %v; want the acknowledged value", value(first), err)
				}
				<-time.After(time.Minute) // it is promoted
				c.Network.Isolate(first.ID)
				<-time.After(10 * time.Second)
				if state := first.Node.Stats().State; state != "Candidate" {
					t.Errorf("without a leader the recovered node is %s, want Candidate", state)
				}
			})
		})
	}
}
