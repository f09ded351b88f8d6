package operatorcmd

import (
	"context"
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
)

func operatorRemove(inv *cli.Invocation) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "remove NODE-ID",
		Short: "Remove a node from the cluster",
		Long: `Remove a node from the cluster, identified by its ID or its node_name. The removal is
rejected unless a quorum of the remaining voters can commit. If no other node is unsealed,
the command warns, and on a terminal it asks first.`,
		Example: `  conclave operator members
  conclave operator remove n4f275002e0d6`,
		Args: cli.ExactArgs("NODE-ID"),
		RunE: func(_ *cobra.Command, args []string) error {
			if err := warnOfLastUnsealed(inv, args[0], yes); err != nil {
				return err
			}
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				if err := c.Operator.RemoveMember(ctx, args[0]); err != nil {
					return err
				}
				return inv.Render(map[string]string{"removed": args[0]}, func(out io.Writer) { show.Row(out, "removed "+args[0]) })
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask before removing the last unsealed node")
	return cmd
}

// warnOfLastUnsealed warns if no node would serve after the removal. It asks only on a terminal, so that scripts keep working.
func warnOfLastUnsealed(inv *cli.Invocation, node string, yes bool) error {
	var members []client.Member
	err := inv.WithCluster(func(ctx context.Context, c *client.Client) (err error) {
		members, _, err = c.Operator.Members(ctx)
		return err
	})
	if errors.Is(err, client.ErrDenied) { // a token may remove members without being allowed to list them
		inv.Warn([]string{"This token may not list the members, so it is unknown whether another node is unsealed."})
		return nil
	}
	if err != nil {
		return err
	}
	if !isLastUnsealed(members, node) {
		return nil
	}
	inv.Warn([]string{"No other node is unsealed, so the cluster will serve no request until you unseal one with 'conclave operator unseal --all'."})
	return inv.Confirm(yes || !inv.InIsTerminal, "removes the last unsealed node")
}

// isLastUnsealed reports whether the member with an id or name is unsealed, and has other members that are all sealed or down.
func isLastUnsealed(members []client.Member, node string) bool {
	found := false
	for _, m := range members {
		if !m.Alive || m.Sealed {
			continue
		}
		if m.ID != node && m.Name != node {
			return false
		}
		found = true
	}
	return found && len(members) > 1
}
