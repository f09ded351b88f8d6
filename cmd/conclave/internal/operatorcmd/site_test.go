package operatorcmd

import (
	"io"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
)

func TestSiteListPrefersALaterEpochOfTheSameCluster(t *testing.T) {
	others := []*siteNode{{err: io.EOF}, {status: client.NodeStatus{ClusterID: "a", Epoch: 1}}, {status: client.NodeStatus{ClusterID: "b", Epoch: 2}}}
	if got := latestEpoch(client.NodeStatus{ClusterID: "a"}, others); got.Epoch != 1 {
		t.Errorf("got epoch %d of cluster %q", got.Epoch, got.ClusterID)
	}
}

func TestUnknownLagIsMarkedAsALowerBound(t *testing.T) {
	for want, replicated := range map[string]time.Time{">4s": {}, "4s": time.Unix(1, 0)} {
		if got := lagOf(client.Site{Lag: 4 * time.Second, ReplicatedAt: replicated}); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
