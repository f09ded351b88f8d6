package nodestatus

import (
	"context"
	"slices"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/sites/sealedsite"
)

// Standby reports whether the node is a non-voter outside the active site. It may stay sealed, and no quorum depends on it.
func (n Node) Standby() bool {
	if m := n.Member; m != nil {
		return m.Standby && !m.Voter && !m.Reader
	}
	s := n.Status
	return s != nil && s.Role == "non-voter" && slices.ContainsFunc(s.Sites, func(site client.Site) bool { return site.Active && site.Name != s.Site })
}

// Isolated reports whether the node is a standby that knows no leader. It cannot tell whether the active site is down or cut off
// from it.
func (n Node) Isolated() bool { return n.Standby() && n.Status != nil && n.Status.LeaderID == "" }

// Fenced reports whether the node says that it waits for the data of a promoted site.
func (n Node) Fenced() bool { return n.Status != nil && n.Status.Hindrance == client.HindranceFenced }

// Epoch returns the highest epoch that a node reported.
func (c *Cluster) Epoch() (epoch uint64) {
	for _, n := range c.Nodes {
		if n.Status != nil {
			epoch = max(epoch, n.Status.Epoch)
		}
	}
	return epoch
}

// Outdated reports whether what a node says about the cluster is out of date, because it does not follow the active site.
func (c *Cluster) Outdated(n Node) bool {
	return n.Status != nil && (n.Isolated() || n.Fenced() || n.Status.Epoch < c.Epoch())
}

// Sites returns the sites as the best informed node sees them: the leader, or else a node of the active site, or else a standby.
func (c *Cluster) Sites() []client.Site {
	for _, informed := range []func(Node) bool{
		func(n Node) bool { return n.Status.Role == "leader" },
		func(n Node) bool { return !n.Standby() && n.Status.LeaderID != "" },
		func(n Node) bool { return n.Status.LeaderID != "" },
		func(Node) bool { return true },
	} {
		if n := c.find(func(n Node) bool {
			return n.Status != nil && n.Status.Initialized && n.Status.Epoch == c.Epoch() && !n.Removed() && !n.Fenced() && informed(n)
		}); n != nil {
			return n.Status.Sites
		}
	}
	return nil
}

// Unadopted reports whether a node's site was promoted by force and not adopted since. CopiedAt is then the time of the promotion.
func Unadopted(s *client.NodeStatus) bool {
	return !s.CopiedAt.IsZero() && s.Promotion != nil && s.CopiedAt.Equal(s.Promotion.PromotedAt)
}

// SealedActiveSite describes the problem of an active site that is sealed while a standby serves requests, or returns "". Only an
// unsealed leader runs background jobs.
func SealedActiveSite(sites []client.Site) string {
	active := slices.IndexFunc(sites, func(s client.Site) bool { return s.Active && sealedsite.Sealed(s.Responding, s.Unsealed) })
	if active < 0 || !slices.ContainsFunc(sites, func(s client.Site) bool { return s.Unsealed > 0 }) {
		return ""
	}
	return sealedsite.Problem(sites[active].Name)
}

// StoppedJobs returns the warning of a command whose work needs a background job, if SealedActiveSite applies. Call it after the
// command's own request has succeeded, so that it asks the node that served it, and not a sealed or unresponsive one.
func StoppedJobs(ctx context.Context, c *client.Client) []string {
	status, err := c.Status(ctx)
	if err != nil {
		return []string{"could not check whether background jobs run: " + err.Error()}
	}
	if problem := SealedActiveSite(status.Sites); problem != "" {
		return []string{sealedsite.Warning(problem)}
	}
	return nil
}
