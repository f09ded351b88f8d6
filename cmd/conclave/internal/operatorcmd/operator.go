// Package operatorcmd holds "conclave operator", "status" and "ca".
package operatorcmd

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/snapshotcmd"
)

// Command is "conclave operator".
func Command(inv *cli.Invocation) *cobra.Command {
	cmd := cli.Group("operator", "Initialise, unseal and operate a cluster",
		"Initialise, unseal and operate a cluster. The commands init, unseal, seal and leave act\n"+
			"on ONE node: the first of --address.",
		operatorInit(inv), operatorUnseal(inv), operatorSeal(inv), operatorPeerUnseal(inv), operatorJoinToken(inv), operatorLeave(inv),
		operatorMembers(inv), operatorRemove(inv), operatorTransfer(inv), operatorSite(inv),
		snapshotcmd.AdoptCommand(inv), operatorRecover(inv), operatorSetAside(inv), operatorRewrap(inv),
		operatorGenerateRoot(inv), operatorRekey(inv), operatorRotate(inv),
		operatorRotateCA(inv))
	cmd.AddCommand(operatorClock(inv), operatorDiagnose(inv), operatorTop(inv), operatorDebug(inv))
	offer.CompleteNames(cmd, offer.Names(inv, offer.NodeNames))
	return cmd
}

func operatorInit(inv *cli.Invocation) *cobra.Command {
	var request client.InitRequest
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Initialise a new cluster on one node",
		Long: `Initialise a new cluster on one node, the first of --address: create the root key, its
Shamir key shares, the CA and the root token.

The key shares and the token are shown only ONCE and are stored nowhere. Give each share to
a different key holder. With one --age-recipient per share, each share is encrypted
to its key holder, who decrypts it with 'age -d -i my-key.txt'.`,
		Example: `  conclave operator init
  conclave operator init --shares 7 --threshold 4 --format json
  conclave operator init --shares 1 --threshold 1 --age-recipient age1qwerty`,
		Args: cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			if n := len(request.AgeRecipients); n != 0 && n != request.Shares {
				return exit.UsageError("Repeat --age-recipient once for each share, in order.",
					"%d age recipients for %d shares", n, request.Shares)
			}
			if request.Shares < 1 || request.Shares > 255 || request.Threshold < 1 || request.Threshold > request.Shares ||
				(request.Threshold == 1 && request.Shares > 1) {
				return exit.UsageError("Use 1 to 255 shares and a threshold from 2 to their number (1 only for one share).",
					"a threshold of %d with %d shares is invalid", request.Threshold, request.Shares)
			}
			return inv.WithNode(func(ctx context.Context, c *client.Client) error {
				if err := checkNoExistingCluster(ctx, inv); err != nil {
					return err
				}
				result, err := c.Operator.Init(ctx, request)
				if err != nil {
					return err
				}
				return renderInit(inv, result, len(request.AgeRecipients) > 0)
			})
		},
	}
	cmd.Flags().IntVar(&request.Shares, "shares", 5, "split the root key into `N` key shares")
	cmd.Flags().IntVar(&request.Threshold, "threshold", 3, "`N` key shares unseal a node")
	cmd.Flags().StringArrayVar(&request.AgeRecipients, "age-recipient", nil, "age `RECIPIENT` to whom a share is encrypted; once per share")
	return cli.ShowsOnce(inv, cmd, "The cluster was initialised, but its key shares and root token were lost with this output, "+
		"so it cannot be unsealed. It holds no data yet: stop the node, move its data directory aside, and start over.")
}

func renderInit(inv *cli.Invocation, r client.InitResult, encrypted bool) error {
	view := struct {
		ClusterID string   `json:"cluster_id"`
		Shares    []string `json:"shares"`
		Threshold int      `json:"threshold"`
		RootToken string   `json:"root_token"`
		CAPEM     string   `json:"ca_pem"`
	}{r.ClusterID, []string{}, r.Threshold, r.RootToken.Reveal(), string(r.CAPEM)}
	for _, s := range r.Shares {
		view.Shares = append(view.Shares, s.Reveal())
	}
	return inv.Render(view, func(out io.Writer) {
		for i, share := range view.Shares {
			if encrypted {
				show.Row(out, fmt.Sprintf("Share %d, for its key holder:", i+1))
				show.Row(out, show.Armored(share))
			} else {
				show.Row(out, fmt.Sprintf("Share %d:", i+1), share)
			}
		}
		show.Row(out)
		show.Row(out, "Root token:", view.RootToken)
		show.Row(out, "Cluster:", view.ClusterID)
		show.Row(out)
		show.Row(out, fmt.Sprintf("Any %d of the %d shares unseal a node: conclave operator unseal", r.Threshold, len(view.Shares)))
		show.Row(out, show.Block("The shares and the token are shown only once and are stored nowhere. Without enough\n"+
			"shares the secrets cannot be recovered."))
		show.Row(out, "The node's ca.pem now holds the cluster's CA: clients must reload it.")
	})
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

func operatorRemove(inv *cli.Invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "remove NODE-ID",
		Short: "Remove a node from the cluster",
		Long:  "Remove a node from the cluster, identified by its ID or its node_name.",
		Example: `  conclave operator members
  conclave operator remove n4f275002e0d6`,
		Args: cli.ExactArgs("NODE-ID"),
		RunE: inv.OnCluster(func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.Operator.RemoveMember(ctx, args[0]); err != nil {
				return err
			}
			return inv.Render(map[string]string{"removed": args[0]}, func(out io.Writer) { show.Row(out, "removed "+args[0]) })
		}),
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
