package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/keyshare"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
)

// siteStatusTimeout is how long a node of --address has to say which site it is in. Those of a lost site never do.
const siteStatusTimeout = 3 * time.Second

// A siteNode is a node of --address.
type siteNode struct {
	address string
	client  *client.Client
	status  client.NodeStatus
	err     error // of the last step
}

// withSiteNodes calls do with the nodes of --address that respond: those in site, and the others.
func withSiteNodes(inv *cli.Invocation, site string, do func(ctx context.Context, nodes, others []*siteNode) error) error {
	return inv.WithNode(func(ctx context.Context, _ *client.Client) error {
		return withEachNode(ctx, inv, func(all []*siteNode) error {
			found := slices.DeleteFunc(slices.Clone(all), func(n *siteNode) bool { return n.err != nil || n.status.Site != site })
			if len(found) == 0 {
				return exit.Fail(exit.Usage, fmt.Errorf("no node of --address that responds is in site %s", site),
					"Give the addresses of that site's nodes with --address. 'conclave operator site list' shows the sites.")
			}
			return do(ctx, found, slices.DeleteFunc(slices.Clone(all), func(n *siteNode) bool { return n.err != nil || n.status.Site == site }))
		})
	})
}

// withEachNode asks all nodes of --address for their status, and calls do with the results.
func withEachNode(ctx context.Context, inv *cli.Invocation, do func([]*siteNode) error) (err error) {
	var all []*siteNode
	defer func() {
		for _, n := range all {
			err = errors.Join(err, n.client.Close())
		}
	}()
	for _, address := range inv.Nodes() {
		c, err := inv.ConnectTo([]string{address})
		if err != nil {
			return err
		}
		all = append(all, &siteNode{address: address, client: c})
	}
	asking, cancel := context.WithTimeout(ctx, siteStatusTimeout)
	defer cancel()
	onEach(all, func(_ int, n *siteNode) (err error) {
		n.status, err = n.client.Status(asking)
		return err
	})
	for _, n := range all {
		if n.err != nil {
			show.Tell(inv.Err, "", fmt.Sprintf("Skipping %s: %v", n.address, n.err))
		}
	}
	return do(all)
}

// newestStatus returns first, or the status of a node of --address that is in a later epoch. Only a site that does not respond to
// the first node can have been promoted without its knowledge.
func newestStatus(ctx context.Context, inv *cli.Invocation, first client.NodeStatus) (client.NodeStatus, error) {
	if len(inv.Nodes()) == 1 || !slices.ContainsFunc(first.Sites, func(s client.Site) bool { return s.Responding == 0 }) {
		return first, nil
	}
	newest := first
	err := withEachNode(ctx, inv, func(all []*siteNode) error {
		newest = latestEpoch(first, all)
		return nil
	})
	if newest.Epoch > first.Epoch {
		show.Tell(inv.Err, "", fmt.Sprintf("Critical: Node %s of site %s does not know of the last promotion. Stop it, or repair the link between the sites.",
			first.NodeID, first.Site))
	}
	return newest, err
}

func latestEpoch(s client.NodeStatus, others []*siteNode) client.NodeStatus {
	for _, n := range others {
		if n.status.ClusterID == s.ClusterID && n.status.Epoch > s.Epoch {
			s = n.status
		}
	}
	return s
}

// onEach runs a step on all nodes concurrently, and stores its errors.
func onEach(all []*siteNode, step func(i int, n *siteNode) error) {
	var group sync.WaitGroup
	for i, n := range all {
		group.Go(func() { n.err = step(i, n) })
	}
	group.Wait()
}

// readThreshold reads a threshold of key shares from prompts or from standard input.
func readThreshold(ctx context.Context, inv *cli.Invocation, threshold int) (shares []client.Share, err error) {
	next := keyshare.Piped(inv.In)
	if inv.InIsTerminal {
		next = keyshare.Prompted(ctx, inv, "Key share (not shown): ", threshold)
	}
	for len(shares) < threshold {
		share, err := next()
		if errors.Is(err, io.EOF) {
			return nil, exit.UsageError("Pipe them in, one per line, or run this on a terminal.", "this needs %d key shares, and got %d", threshold, len(shares))
		}
		if err != nil {
			return nil, err
		}
		shares = append(shares, share)
	}
	return shares, nil
}
