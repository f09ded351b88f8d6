// Command jepsen tests Conclave's guarantees under faults. On simulated clusters and real processes, it records what clients see
// while networks, disks, processes and clocks fail, and checks that history. See README.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
)

// Exit codes.
const (
	exitFound   = 1 // a violation was found, or a mutant survived
	exitUsage   = 2 // the run failed to execute, or was interrupted
	exitInvalid = 3 // the run was inconclusive
)

var (
	errFound   = errors.New("something is wrong")
	errInvalid = errors.New("too little happened for this to prove anything")
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == shardCommand {
		runShard(os.Args[2:], runSeed)
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := command().ExecuteContext(ctx)
	stop()
	switch {
	case err == nil:
	case errors.Is(err, errFound):
		os.Exit(exitFound)
	case errors.Is(err, errInvalid):
		os.Exit(exitInvalid)
	default:
		fmt.Fprintln(os.Stderr, "jepsen:", err)
		os.Exit(exitUsage)
	}
}

func command() *cobra.Command {
	root := &cobra.Command{
		Use:   "jepsen",
		Short: "Test the cluster's guarantees under faults",
		Long: `Test the cluster's guarantees under faults.

The simulation (sim) runs whole clusters of the real code on virtual time; run and
soak start real processes in network namespaces. Two oracles check what the clients
saw, and each run gets an HTML report.

Exit codes: 0 passed, 1 a violation was found, 2 the run failed to execute
or was interrupted, 3 too little happened for a conclusive result.`,
		SilenceUsage: true, SilenceErrors: true,
	}
	root.AddCommand(runCommand(), soakCommand(), simCommand(), replayCommand(), checkCommand(), reportCommand(), mutantsCommand(),
		pairsCommand(), sitesCommand(), slipsCommand())
	return root
}
