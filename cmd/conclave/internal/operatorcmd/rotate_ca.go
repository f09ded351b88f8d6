package operatorcmd

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
)

func operatorRotateCA(inv *cli.Invocation) *cobra.Command {
	var finish bool
	cmd := &cobra.Command{
		Use:   "rotate-ca",
		Short: "Rotate the CA that signs the nodes' certificates",
		Long: `Rotate the CA that signs the nodes' certificates. Do this if someone had access to an unsealed node,
and so may have the CA key. It takes two steps, and no node has to restart.

The first run creates a new CA. From then on ca.pem, in each node's data directory, contains both CAs.
Distribute this file to all clients. Until the second step, this command prints it again.

The second run, with --finish, issues each node a certificate from the new CA. When all nodes have one,
the old CA is no longer trusted. That requires every member to be running and unsealed, or removed:
'conclave operator members' shows which are pending. Afterwards, clients with the old ca.pem cannot
connect.`,
		Example: `  conclave operator rotate-ca
  conclave operator rotate-ca --format json | jq -r .ca_pem > ca.pem
  conclave operator rotate-ca --finish`,
		Args: cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				rotate := c.Operator.BeginAuthority
				if finish {
					rotate = c.Operator.FinishAuthority
				}
				result, err := rotate(ctx)
				if err != nil {
					return err
				}
				return inv.Render(struct {
					Change string `json:"authority_change"`
					CAPEM  string `json:"ca_pem"`
				}{result.Change, string(result.CAPEM)}, func(out io.Writer) { caTable(out, result.Change) })
			})
		},
	}
	cmd.Flags().BoolVar(&finish, "finish", false, "switch to the new CA and retire the old one; all clients must have the new ca.pem first")
	return cmd
}

func caTable(out io.Writer, change string) {
	if change == client.AuthorityFinishing {
		show.Row(out, "The nodes are switching to the new CA. The old one is trusted until all members have switched: see 'conclave operator members'.")
		show.Row(out, "When 'conclave status' no longer reports a rotation, each node's ca.pem contains only the new CA.")
		return
	}
	show.Row(out, "A new CA was created, and ca.pem in each node's data directory contains both the old and the new one.")
	show.Row(out, "Distribute it to all clients, and then run 'conclave operator rotate-ca --finish'.")
}

// caRotationStatus says what a CA rotation is waiting for.
func caRotationStatus(change string) string {
	if change == client.AuthorityBegun {
		return "a new CA is also trusted; when clients have the new ca.pem: conclave operator rotate-ca --finish"
	}
	return "the nodes are switching to a new CA; 'conclave operator members' shows which are pending"
}
