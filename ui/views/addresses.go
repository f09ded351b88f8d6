package views

import (
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/addresses"
	"github.com/conclave-secrets/conclave/ui"
)

func clusterAddresses(v *ui.Visit) (addresses.Cluster, error) {
	status, err := v.Node().Status(v.Context())
	return addresses.Of(client.NodeStatusFromProto(status)), err
}

// sharedOrigin returns the origin for a link that is sent to someone else. It warns if the link depends on one node.
func sharedOrigin(v *ui.Visit, cluster addresses.Cluster) string {
	origin := cluster.URL(v.Origin())
	if warning := cluster.OneNode(origin); warning != "" {
		v.Warn(warning)
	}
	return origin
}
