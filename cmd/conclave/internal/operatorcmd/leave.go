package operatorcmd

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// leavePause is the time between two attempts to leave.
const leavePause = time.Second

func operatorLeave(inv *cli.Invocation) *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "leave",
		Short: "Gracefully remove one node from the cluster, and stop it",
		Long: `Make one node, the first of --address, leave the cluster. It steps down if it is the leader,
a spare is promoted to voter in its place, and it discards its keys and exits with code 0.

A voter cannot leave while fewer than raft.min_quorum unsealed voters would remain. That makes
this command suitable for the hook of a tool that replaces machines: with --wait it returns
when the replacement has joined and the node has left.`,
		Example: `  conclave operator leave --address node2.example.org:8210
  conclave operator leave --address 127.0.0.1:8210 --wait 10m`,
		Args: cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			return inv.WithNode(func(ctx context.Context, c *client.Client) error {
				id, err := leaveWithin(ctx, inv, c.Operator, wait)
				if err != nil {
					return err
				}
				return inv.Render(map[string]string{"left": id}, func(out io.Writer) { show.Row(out, id+" has left the cluster, and is stopping.") })
			})
		},
	}
	cmd.Flags().DurationVar(&wait, "wait", 0, "while the cluster needs the node, keep retrying for this `DURATION`")
	return cmd
}

func leaveWithin(ctx context.Context, inv *cli.Invocation, o client.Operator, wait time.Duration) (id string, err error) {
	deadline := time.Now().Add(wait)
	for told := false; ; told = true {
		id, err = o.Leave(ctx)
		e := client.AsError(err)
		if e == nil || e.Reason != client.ReasonUnsafe && e.Reason != client.ReasonNoLeader || !time.Now().Before(deadline) {
			return id, err
		}
		if !told {
			show.Tell(inv.Err, "", "Waiting: "+e.Message+".")
		}
		if backoff.Sleep(ctx, leavePause) != nil {
			return "", err
		}
	}
}
