package cluster_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
)

// Three nodes take one address in turn, each after the previous one has moved.
func TestL29JoinAtAFormerAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const address = "10.0.0.1:8201"
		var moved sync.Map
		c := clustertest.New(t, 1, 3, func(cfg *cluster.Config) {
			cfg.NoPromotion = true
			cfg.Addresses = func(id string) (string, bool) {
				_, ok := moved.Load(id)
				return id, ok
			}
		})
		defer c.Close()
		leader := c.Leader().Node
		add := func(id string) error {
			return leader.Change(timeout(time.Minute), cluster.Change{Kind: cluster.ChangeAdd, ID: id, Address: address})
		}
		for _, id := range []string{"a", "b", "c"} {
			succeeds(t, add(id))
			succeeds(t, add(id)) // as after a lost response
			if home, _ := leader.HomeOf(id); home != address {
				t.Errorf("%s is at %s", id, home)
			}
			if add("other") == nil {
				t.Fatalf("a node was added at the current address of %s", id)
			}
			moved.Store(id, true)
		}
	})
}
