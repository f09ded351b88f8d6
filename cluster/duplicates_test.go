package cluster_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/fsm"
)

// A leader that has lost its quorum appends a forwarded batch, and then steps down. The batch can still be committed, so its sender
// must not report "not done", even if a second copy of it was rejected.
func TestAppendedBatchIsNeverNotDone(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.New(t, seed, 5, nil)
			defer c.Close()
			leader := c.Leader()
			followers := followersOf(c, leader)
			sender := followers[0]
			succeeds(t, writeKey(sender, "opens a session"))
			<-time.After(time.Second)
			for _, r := range followers[1:] {
				c.Kill(r)
			}
			c.Network.SetDuplicates(float64(seed % 2))
			before := leader.Node.Stats().Last
			_, err := sender.Node.Propose(timeout(2*time.Second), put("k", "v"))
			if leader.Node.Stats().Last == before {
				t.Fatal("nothing was appended, so the test shows nothing")
			}
			if !errors.Is(err, fsm.ErrUnknown) {
				t.Errorf("seed %d: got %v, want an unknown outcome", seed, err)
			}
		})
	}
}
