// Package devcmd holds "conclave dev", which runs a cluster of child processes on this machine.
package devcmd

import (
	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/devcluster"
)

// Command is "conclave dev".
func Command(inv *cli.Invocation) *cobra.Command {
	var r devcluster.Request
	cmd := &cobra.Command{
		Use:   "dev [-- COMMAND ARG...]",
		Short: "Run a local development cluster",
		Long: `Run a development cluster on this machine: real processes with TLS on
loopback, initialised and unsealed. Ctrl-C stops it. If you kill a node, the
others keep serving, and the node is restarted.

Without --dir all data is removed on exit; if 'conclave dev' was killed, the
next one removes it. With --dir the data stays, and the next 'conclave dev --dir
DIR' unseals it again. For that, DIR/dev.json holds the key shares and the root token,
so never keep real secrets there.

With '-- COMMAND' the command runs with CONCLAVE_ADDR, CONCLAVE_CACERT and
CONCLAVE_TOKEN set. When it exits, the cluster stops, and 'conclave dev' exits
with the same code. Nodes that the command kills are not restarted.

Node i (from 0) listens on port+100*i+10 (gRPC), +1 (peers) and +2 (gossip). Port +99 is only
held to reserve the range against other dev clusters. The web UI is on port+80.`,
		Example: `  conclave dev
  conclave dev --sample
  conclave dev --demo
  conclave dev --nodes 1 --dir ./dev-data
  conclave dev --port 0 -- ./integration-test.sh`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && cmd.ArgsLenAtDash() != 0 {
				return exit.UsageError("Write the command after '--': conclave dev -- "+args[0], "%s takes no argument before '--'", cmd.CommandPath())
			}
			r.Command = args
			r.NodesSet, r.PortSet = cmd.Flags().Changed("nodes"), cmd.Flags().Changed("port")
			return devcluster.Run(inv, r)
		},
	}
	cmd.Flags().IntVar(&r.Nodes, "nodes", 3, "`N` nodes: 1, 3 or 5")
	cmd.Flags().IntVar(&r.Port, "port", 8200, "first `PORT`; 0 picks free ones")
	cmd.Flags().StringVar(&r.Dir, "dir", "", "keep the data in `DIR`")
	cmd.Flags().BoolVar(&r.Verbose, "verbose", false, "show the logs of the nodes on standard error too")
	cmd.Flags().BoolVar(&r.Demo, "demo", false, "write a secret, kill the leader, read the secret from another node, and stop")
	cmd.Flags().BoolVar(&r.Sample, "sample", false, "load a sample organisation, with projects, users, alerts and requests")
	cli.Complete(cmd, "nodes", "1", "3", "5")
	return cmd
}
