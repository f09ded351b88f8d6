// Package addresses decides which addresses of a cluster are given to people and programs: in links, CI workflows and SSO redirects.
//
// Invariant: what is given out keeps working when any one node is down, or OneNode has a warning for it.
package addresses

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/network/loopback"
)

// A Cluster is what a node reports about its cluster's addresses. The zero value knows none.
type Cluster struct {
	PublicURL string
	leaderURL string
	members   []client.MemberAddress
}

// Of returns the addresses in a status.
func Of(s client.NodeStatus) Cluster {
	return Cluster{PublicURL: s.PublicURL, leaderURL: s.LeaderHTTPURL, members: s.Members}
}

// URL returns the origin of the web UI and the HTTP API: the public URL, or else the one that the user has reached the cluster at,
// or else the leader's. used and the result may be empty.
func (c Cluster) URL(used string) string { return cmp.Or(c.PublicURL, used, c.leaderURL) }

// NodeURLs returns the URLs of the members that are up. complete is false if one is down.
func (c Cluster) NodeURLs() (all []string, complete bool) {
	complete = true
	for _, m := range c.members {
		complete = complete && m.APIAddress != ""
		if m.HTTPURL != "" {
			all = append(all, origin(m.HTTPURL))
		}
	}
	return all, complete
}

// Nodes returns gRPC addresses: those that the user has reached the cluster at, and then those of the other members that are up.
func (c Cluster) Nodes(used []string) []string {
	all := slices.Clone(used)
	for _, m := range c.members {
		if loopback.Dialable(m.APIAddress, used) && !slices.Contains(all, m.APIAddress) {
			all = append(all, m.APIAddress)
		}
	}
	return all
}

// ForCLI returns the value of CONCLAVE_ADDR for a job or a pod.
func (c Cluster) ForCLI(used []string) string {
	return cmp.Or(c.PublicURL, strings.Join(c.Nodes(used), ","))
}

// OneNode returns a warning if a link stops working when one of several nodes is down, and otherwise "".
func (c Cluster) OneNode(link string) string {
	own := origin(link)
	urls, _ := c.NodeURLs()
	others := slices.DeleteFunc(slices.Clone(urls), func(u string) bool { return u == own })
	if len(c.members) < 2 || len(urls)-len(others) != 1 {
		return ""
	}
	warning := own + " is the address of one node, so it does not work while that node is down. "
	if c.PublicURL != "" && c.PublicURL != own {
		return warning + "The cluster's public URL is " + c.PublicURL + "."
	}
	return warning + "Give the cluster an address for all nodes with 'conclave operator public-url URL'."
}

// origin returns a link's origin as browsers write it.
func origin(link string) string {
	u, err := url.Parse(strings.ToLower(link))
	if err != nil {
		return ""
	}
	if u.Scheme == "https" {
		u.Host = strings.TrimSuffix(u.Host, ":443")
	}
	return u.Scheme + "://" + u.Host
}
