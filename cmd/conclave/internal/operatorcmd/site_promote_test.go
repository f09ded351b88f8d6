package operatorcmd

import (
	"testing"

	"github.com/conclave-secrets/conclave/client"
)

func TestPromotionHeedsOtherSites(t *testing.T) {
	type status = client.NodeStatus
	for name, c := range map[string]struct {
		own, other status
		refused    bool
	}{
		"the active site has a leader":  {other: status{LeaderID: "n1"}, refused: true},
		"a survivor has newer data":     {other: status{AppliedIndex: 1}, refused: true},
		"a survivor has the same data":  {},
		"the nodes have compared logs":  {own: status{Sites: []client.Site{{Responding: 1}}}, other: status{AppliedIndex: 1}},
		"the other epoch has ended":     {own: status{Epoch: 1}, other: status{LeaderID: "n1"}},
		"both sites were promoted":      {own: status{LeaderID: "s1"}, other: status{LeaderID: "n1"}},
		"it belongs to another cluster": {other: status{ClusterID: "other", LeaderID: "n1"}},
	} {
		if err := checkOtherSites(c.own, []*siteNode{{status: c.other}}); (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}
