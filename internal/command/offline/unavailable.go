package offline

import (
	"errors"
	"slices"

	"github.com/conclave-secrets/conclave/client"
)

// Silence describes an error that means that the cluster is unavailable, and returns "" for any other, such as a denial. The
// offline copy may be used only while the cluster is unavailable.
func Silence(err error) string {
	switch e := client.AsError(err); {
	case errors.Is(err, client.ErrUnavailable):
		return "no node can be reached"
	case errors.Is(err, client.ErrSealed):
		return "all nodes that can be reached are sealed"
	case errors.Is(err, client.ErrNoLeader):
		return "the cluster has no quorum"
	case e != nil && slices.Contains([]client.Reason{client.ReasonEnded, client.ReasonInternal, client.ReasonOverloaded, client.ReasonIndexNotReached,
		client.ReasonDiskFull}, e.Reason):
		return "no node can serve requests now"
	}
	return ""
}
