package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/keyshare"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
)

func operatorUnseal(inv *cli.Invocation) *cobra.Command {
	var reset, all bool
	cmd := &cobra.Command{
		Use:   "unseal",
		Short: "Submit a key share to unseal one node",
		Long: `Submit a key share to one node, the first of --address. The node is unsealed when it has
a threshold of shares.

On a terminal the command prompts for one share, without echo. Otherwise it reads
shares from standard input, one per line. A share is never accepted as an argument, because
arguments are visible in process lists and shell history.

With --all the share is sent to every node of --address, so that each key holder enters
it only once. If that is one address, it is sent to all nodes of that node's site.

--reset makes the node discard the shares submitted so far. Only a key holder may do this,
so the command prompts for a share, which becomes the first of the new attempt. It does not
prompt if a share came from this machine's address, or if the node runs on this machine.`,
		Example: `  conclave operator unseal
  conclave operator unseal --address node2.example.org:8210
  conclave operator unseal --all --address node1:8210,node2:8210,node3:8210
  age -d -i my-key.txt my-share.age | conclave operator unseal`,
		Args: noShareArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if all {
				ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
				defer stop()
				return unsealAll(ctx, inv)
			}
			return inv.WithNode(func(ctx context.Context, c *client.Client) error {
				if reset {
					return resetUnseal(ctx, inv, c.Operator)
				}
				return unseal(ctx, inv, c.Operator)
			})
		},
	}
	cmd.Flags().BoolVar(&reset, "reset", false, "discard the shares submitted so far")
	cmd.Flags().BoolVar(&all, "all", false, "submit the share to every node of --address, or with one address to all nodes of its site")
	cmd.MarkFlagsMutuallyExclusive("reset", "all")
	return cmd
}

// resetUnseal prompts for a share only if the node requires one, so that a key holder who has submitted theirs need not enter it
// again.
func resetUnseal(ctx context.Context, inv *cli.Invocation, operator client.Operator) error {
	ceremony, err := operator.ResetUnseal(ctx)
	if errors.Is(err, client.ErrDenied) {
		share, none := keyshare.Read(ctx, inv)()
		if errors.Is(none, io.EOF) {
			return err
		}
		if none != nil {
			return none
		}
		ceremony, err = operator.RestartUnseal(ctx, share)
	}
	if err != nil {
		return err
	}
	return renderCeremony(inv, ceremony)
}

// unseal submits shares until none is left or the node is unsealed, and then prints the progress. With several shares, the
// progress after all but the last goes to standard error. A rejected share fails the command if the node stays sealed, unless it
// was a duplicate.
func unseal(ctx context.Context, inv *cli.Invocation, operator client.Operator) error {
	var last *client.Ceremony
	refused, err := eachShare(inv, keyshare.Read(ctx, inv), func(share client.Share) (open bool, err error) {
		if last != nil {
			show.Tell(inv.Err, "", ceremonyText(*last))
		}
		ceremony, err := operator.Unseal(ctx, share)
		if err != nil {
			return false, err
		}
		last = &ceremony
		tellIfNotNeeded(inv, ceremony)
		return !ceremony.Sealed, nil
	})
	switch {
	case err != nil:
		return err
	case last == nil:
		if refused != nil {
			return refused
		}
		return errNoShareGiven()
	}
	if err := renderCeremony(inv, *last); err != nil || !last.Sealed || refused == nil || client.AsError(refused).Reason == client.ReasonShareRepeated {
		return err
	}
	return refused
}

// tellIfNotNeeded keeps a late key holder from taking an unsealed node as proof that their share works.
func tellIfNotNeeded(inv *cli.Invocation, c client.Ceremony) {
	if c.Problem != "" {
		show.Tell(inv.Err, "warning", "the share was not needed, but it is NOT valid: "+c.Problem)
	} else if c.NotNeeded {
		show.Tell(inv.Err, "", fmt.Sprintf("Share %d is valid, but was not needed.", c.ShareIndex))
	}
}

func errNoShareGiven() error {
	return exit.Fail(exit.Usage, keyshare.ErrNoShare, "Pipe in one share per line, or run this on a terminal.")
}

// eachShare submits shares until there are enough, or none is left. A rejected share does not stop the others: refused is the
// first rejection, or that of a duplicate if there is no other.
func eachShare(inv *cli.Invocation, next keyshare.ShareSource, give func(client.Share) (enough bool, err error)) (refused, err error) {
	for given := 1; ; given++ {
		share, err := next()
		if errors.Is(err, io.EOF) {
			return refused, nil
		}
		if err != nil {
			return refused, err
		}
		enough, err := give(share)
		if errors.Is(err, client.ErrShare) {
			show.Tell(inv.Err, "warning", fmt.Sprintf("share %d of the input was rejected: %s", given, client.AsError(err).Message))
			if refused == nil || client.AsError(refused).Reason == client.ReasonShareRepeated {
				refused = err
			}
			continue
		}
		if err != nil || enough {
			return refused, err
		}
	}
}

func ceremonyText(c client.Ceremony) string {
	if !c.Sealed {
		return "The node is unsealed."
	}
	return progress(c.ShareIndexes, c.Threshold)
}

func renderCeremony(inv *cli.Invocation, c client.Ceremony) error {
	view := struct {
		Sealed       bool     `json:"sealed"`
		Threshold    int      `json:"threshold"`
		ShareIndexes []uint32 `json:"share_indexes"`
		Problem      string   `json:"share_problem,omitempty"`
	}{c.Sealed, c.Threshold, c.ShareIndexes, c.Problem}
	if view.ShareIndexes == nil {
		view.ShareIndexes = []uint32{}
	}
	return inv.Render(view, func(out io.Writer) { show.Row(out, ceremonyText(c)) })
}
