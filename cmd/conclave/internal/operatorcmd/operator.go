// Package operatorcmd holds "conclave operator", "status" and "ca".
package operatorcmd

import (
	"context"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/snapshotcmd"
)

// Command is "conclave operator".
func Command(inv *cli.Invocation) *cobra.Command {
	cmd := cli.Group("operator", "Initialise, unseal and operate a cluster",
		"Initialise, unseal and operate a cluster. The commands init, unseal, seal and leave act\n"+
			"on ONE node: the first of --address, or else this machine's. Commands for the whole cluster\n"+
			"use your login if they have no address and no node runs on this machine.",
		operatorInit(inv), operatorUnseal(inv), operatorSeal(inv), operatorPeerUnseal(inv), operatorJoinToken(inv), operatorLeave(inv),
		operatorMembers(inv), operatorRemove(inv), operatorTransfer(inv), operatorSite(inv),
		snapshotcmd.AdoptCommand(inv), operatorRecover(inv), operatorSetAside(inv), operatorRewrap(inv),
		operatorGenerateRoot(inv), operatorRekey(inv), operatorRotate(inv),
		operatorRotateCA(inv))
	cmd.AddCommand(operatorClock(inv), operatorDiagnose(inv), operatorTop(inv), operatorDebug(inv),
		operatorCheckShare(inv), operatorKeyHolders(inv), operatorSecurity(inv), operatorUpgradeCheck(inv), operatorPublicURL(inv))
	offer.CompleteNames(cmd, offer.Names(inv, offer.NodeNames))
	return cmd
}

func operatorSeal(inv *cli.Invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "seal",
		Short: "Seal one node",
		Long: `Seal one node, the first of --address: it discards its keys. It still votes and
replicates, and serves requests again after 'conclave operator unseal'.`,
		Example: `  conclave operator seal --address node2.example.org:8210`,
		Args:    cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			return inv.WithNode(func(ctx context.Context, c *client.Client) error {
				if err := c.Operator.Seal(ctx); err != nil {
					return err
				}
				return inv.Render(map[string]bool{"sealed": true}, func(out io.Writer) { show.Row(out, "The node is sealed.") })
			})
		},
	}
}

func operatorTransfer(inv *cli.Invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "transfer [NODE-ID]",
		Short: "Transfer leadership to another voter (step down)",
		Long:  "Transfer leadership to a voter, identified by its ID or its node_name, or to the best candidate.",
		Example: `  conclave operator transfer
  conclave operator transfer n4f275002e0d6`,
		Args: cli.AtMostOne,
		RunE: inv.OnCluster(func(ctx context.Context, c *client.Client, args []string) error {
			leader, err := c.Operator.TransferLeadership(ctx, strings.Join(args, ""))
			if err != nil {
				return err
			}
			return inv.Render(map[string]string{"leader_id": leader}, func(out io.Writer) { show.Row(out, "leader", leader) })
		}),
	}
}
