package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/snapshotcmd"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
)

func sitePromote(inv *cli.Invocation) *cobra.Command {
	var dry, yes bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "promote SITE",
		Short: "Force a standby site to take over from a lost site",
		Long: `Make a standby site the active one, after the active site was lost. Writes and revocations that had not
reached it are lost; the command states the time of the last one that had. It reads a threshold of key
shares from prompts or from standard input, and needs no token.

Give all nodes of SITE with --address. The one with the newest data is promoted, and all are unsealed.
Add the nodes of the old site: the command refuses if one of them has a leader, or newer data.
The site then serves clients, but changes no external system until 'conclave operator adopt'.

A node of the old site that reaches the new one is fenced: it seals itself, saves a snapshot, and
becomes a standby. An old site that stays isolated with its quorum keeps serving, so stop it.`,
		Example: `  conclave operator site promote dr --dry-run --address dr1.example.org:8210
  conclave operator site promote dr --yes --address dr1.example.org:8210,dr2.example.org:8210,dr3.example.org:8210 < shares`,
		Args: cli.ExactArgs("SITE"),
		RunE: func(_ *cobra.Command, args []string) error {
			return withSiteNodes(inv, args[0], func(ctx context.Context, nodes, others []*siteNode) error {
				best, p, err := bestToPromote(ctx, nodes)
				if err == nil {
					err = checkOtherSites(best.status, others)
				}
				if err != nil {
					return err
				}
				if dry {
					return renderPromotion(inv, p, nil)
				}
				if err := inv.Confirm(yes, fmt.Sprintf("promotes site %s, and loses the writes after %s", p.Site, exactStamp(p.ReplicatedAt))); err != nil {
					return err
				}
				shares, err := readThreshold(ctx, inv, best.status.Threshold)
				if err != nil {
					return err
				}
				if p, err = best.client.Operator.PromoteSite(ctx, shares); err != nil {
					return err
				}
				show.Tell(inv.Err, "", best.address+" is promoted. Waiting until the site's nodes have its state.")
				onEach(nodes, func(_ int, n *siteNode) error { return unsealInEpoch(ctx, n.client, p.Epoch, shares, wait) })
				return renderPromotion(inv, p, nodes)
			})
		},
	}
	cmd.Flags().BoolVar(&dry, "dry-run", false, "state which writes would be lost, and change nothing")
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	cmd.Flags().DurationVar(&wait, "wait", 2*time.Minute, "wait up to this `DURATION` for the site's other nodes")
	return snapshotcmd.TakesLong(inv, cmd)
}

// bestToPromote returns a node that has the site's newest data.
func bestToPromote(ctx context.Context, nodes []*siteNode) (*siteNode, *client.Promotion, error) {
	plans := make([]*client.Promotion, len(nodes))
	onEach(nodes, func(i int, n *siteNode) (err error) {
		plans[i], err = n.client.Operator.CheckPromotion(ctx)
		return err
	})
	for _, n := range nodes { // one node that reaches the active site is enough to refuse
		if e := client.AsError(n.err); e != nil && e.Reason == client.ReasonUnsafe {
			return nil, nil, n.err
		}
	}
	best := max(0, slices.IndexFunc(nodes, func(n *siteNode) bool { return n.err == nil }))
	return nodes[best], plans[best], nodes[best].err
}

// checkOtherSites refuses the promotion of a node because of another site that this command reaches, and that node does not.
func checkOtherSites(own client.NodeStatus, others []*siteNode) error {
	if own.LeaderID != "" {
		return nil // two sites were promoted, and only another promotion ends that
	}
	for _, n := range others {
		s := n.status
		compared := slices.ContainsFunc(own.Sites, func(site client.Site) bool { return site.Name == s.Site && site.Responding > 0 })
		switch {
		case s.ClusterID != own.ClusterID || s.Epoch < own.Epoch:
		case s.LeaderID != "":
			return &client.Error{Activity: "checking the other site", Node: n.address, Reason: client.ReasonUnsafe, Outcome: client.OutcomeNotDone,
				Message: fmt.Sprintf("node %s of site %s responds and has a leader, so both sites would accept writes", s.NodeID, s.Site),
				Hint:    "Repair the link between the sites. If that site must not continue, save its data with 'conclave backup save', and stop its nodes."}
		case s.AppliedIndex > own.AppliedIndex && !compared:
			return &client.Error{Activity: "checking the other site", Node: n.address, Reason: client.ReasonUnsafe, Outcome: client.OutcomeNotDone,
				Message: fmt.Sprintf("node %s of site %s still runs, and has newer data than site %s", s.NodeID, s.Site, own.Site),
				Hint:    fmt.Sprintf("To keep its data, run 'conclave operator site promote %s --address %s'. To discard it, stop that node.", s.Site, n.address)}
		}
	}
	return nil
}

var errNotCaughtUp = errors.New("it does not have the promoted node's state yet")

// unsealInEpoch waits until a node has the state of an epoch, unseals it, and waits until it is ready.
func unsealInEpoch(ctx context.Context, c *client.Client, in uint64, shares []client.Share, wait time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, max(wait, siteStatusTimeout))
	defer cancel()
	again := pauseUntil(ctx, time.Now().Add(wait))
	s, err := c.Status(ctx)
	for ; err != nil || epoch.Of(s.AppliedIndex) < in; s, err = c.Status(ctx) {
		if !again() {
			return errors.Join(errNotCaughtUp, err)
		}
	}
	for i := 0; i < len(shares) && s.Sealed; i++ {
		_, err := c.Operator.Unseal(ctx, shares[i])
		if e := client.AsError(err); err != nil && (e == nil || e.Reason != client.ReasonShareRepeated) {
			return err
		}
	}
	_, lacks, err := awaitService(ctx, c.Status, again)
	if err == nil && lacks != "" {
		err = errors.New(lacks)
	}
	return err
}

// nodeResult is the outcome at one node, in JSON and YAML.
type nodeResult struct {
	Address string `json:"address"`
	NodeID  string `json:"node_id"`
	Error   string `json:"error,omitempty"`
}

func viewResults(nodes []*siteNode) (all []nodeResult, failed bool) {
	for _, n := range nodes {
		r := nodeResult{Address: n.address, NodeID: n.status.NodeID}
		if n.err != nil {
			r.Error, failed = n.err.Error(), true
		}
		all = append(all, r)
	}
	return all, failed
}

// renderPromotion shows a promotion, or a dry run if there are no nodes.
func renderPromotion(inv *cli.Invocation, p *client.Promotion, nodes []*siteNode) error {
	results, failed := viewResults(nodes)
	view := struct {
		*promotionView
		DryRun bool         `json:"dry_run"`
		Nodes  []nodeResult `json:"nodes,omitempty"`
	}{viewPromotion(p), nodes == nil, results}
	err := inv.Render(view, func(out io.Writer) {
		show.Row(out, "site", p.Site)
		show.Row(out, "node", p.NodeID)
		show.Row(out, "epoch", p.Epoch)
		show.Row(out, "last replicated", view.ReplicatedAt+"; later writes and revocations may be lost")
		for _, r := range results {
			if r.Error == "" {
				show.Row(out, r.Address, "ready")
			} else {
				show.Row(out, r.Address, "not ready: "+r.Error)
			}
		}
		if view.DryRun {
			show.Row(out, show.Block("\nThis was a dry run, and nothing has changed."))
			return
		}
		show.Row(out, show.Block("\nThe site is active. Make sure that the old site is stopped or fenced, and then let this one\n"+
			"manage external systems: conclave operator adopt\n"+
			"A node that was removed after the last replicated time is a member again: check conclave operator members"))
	})
	if err == nil && failed {
		return exit.Fail(exit.Waiting, errors.New("the site is active, but some of its nodes are not ready"),
			"Do not promote again. Unseal them when they have caught up: conclave operator unseal --all")
	}
	return err
}

func siteDrill(inv *cli.Invocation) *cobra.Command {
	return snapshotcmd.TakesLong(inv, &cobra.Command{
		Use:   "drill SITE",
		Short: "Prove that a standby site can be unsealed and has the data",
		Long: `Prove, without promoting it, that a standby site could take over. Each of its nodes in --address must have
all writes from before the drill, unseal its own data with the key shares, and decrypt every stored value.
A sealed node stays sealed. The cluster records the drill for its reports.

The command reads a threshold of key shares from prompts or from standard input, and needs no token.`,
		Example: `  conclave operator site drill dr --address dr1.example.org:8210,dr2.example.org:8210,dr3.example.org:8210 < shares`,
		Args:    cli.ExactArgs("SITE"),
		RunE: func(_ *cobra.Command, args []string) error {
			return withSiteNodes(inv, args[0], func(ctx context.Context, nodes, _ []*siteNode) error {
				shares, err := readThreshold(ctx, inv, max(1, nodes[0].status.Threshold))
				if err != nil {
					return err
				}
				drills := make([]client.Drill, len(nodes))
				onEach(nodes, func(i int, n *siteNode) (err error) {
					drills[i], err = n.client.Operator.DrillSite(ctx, shares)
					return err
				})
				return renderDrills(inv, nodes, drills)
			})
		},
	})
}

func renderDrills(inv *cli.Invocation, nodes []*siteNode, drills []client.Drill) error {
	if !slices.ContainsFunc(nodes, func(n *siteNode) bool { return n.err == nil }) {
		return nodes[0].err
	}
	type drillView struct {
		nodeResult
		Values       uint64 `json:"values"`
		ReplicatedAt string `json:"replicated_at,omitempty"`
	}
	results, failed := viewResults(nodes)
	var views []drillView
	for i, d := range drills {
		views = append(views, drillView{results[i], d.Values, exactStamp(d.ReplicatedAt)})
	}
	own := nodes[0].status
	members := len(nodes)
	if i := slices.IndexFunc(own.Sites, func(s client.Site) bool { return s.Name == own.Site }); i >= 0 {
		members = own.Sites[i].Members
	}
	err := inv.Render(views, func(out io.Writer) {
		for _, v := range views {
			if v.Error == "" {
				show.Row(out, v.Address, fmt.Sprintf("passed: it has all writes up to %s, and decrypted %d values", v.ReplicatedAt, v.Values))
			} else {
				show.Row(out, v.Address, "failed: "+v.Error)
			}
		}
	})
	if err == nil && failed {
		return errors.New("some nodes have failed the drill")
	}
	if err == nil && len(nodes) < members {
		return exit.Fail(exit.Waiting, fmt.Errorf("the drill has covered only %d of the site's %d nodes", len(nodes), members),
			"Start the others, and give all their addresses with --address.")
	}
	return err
}
