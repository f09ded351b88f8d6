package snapshotcmd

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/backup/contents"
	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
)

func snapshotRecover(inv *cli.Invocation) *cobra.Command {
	var o client.RecoverOptions
	cmd := &cobra.Command{
		Use:   "recover FILE",
		Short: "List and repeat the writes that a forced promotion has lost",
		Long: `Compare the cluster with a snapshot of the previous active site, such as fenced-INDEX.snap in a fenced
node's data directory. Without flags, the command lists the lost writes and revocations, and changes
nothing. It shows no value. Use only a file that you took from the node yourself.

It reads the snapshot's key shares from a prompt or standard input, and needs the permission for a
restore. Each write is repeated as your own request, and then verified.

The exit code is 2 if a write fails, 4 if a --name selects nothing, and 7 if revocations remain after --revoke.`,
		Example: `  conclave backup recover fenced-4711.snap
  conclave backup recover fenced-4711.snap --revoke
  conclave backup recover fenced-4711.snap --name secret/app/ --name transit/keys/orders`,
		Args: cli.ExactArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withSnapshot(args[0], func(f *os.File, file contents.File) error {
				shares, err := sharesFor(cmd.Context(), inv, file.Config.Threshold())
				if err != nil {
					return err
				}
				return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
					return recoverLostWrites(ctx, inv, c, f, asShares(shares), o)
				})
			})
		},
	}
	cmd.Flags().BoolVar(&o.Revoke, "revoke", false, "repeat the lost revocations")
	cmd.Flags().StringArrayVar(&o.Names, "name", nil, "repeat the write with this `NAME`, or those below a name that ends in a slash; may be repeated")
	return offer.OfferFiles(TakesLong(inv, cmd))
}

func recoverLostWrites(ctx context.Context, inv *cli.Invocation, c *client.Client, f *os.File,
	shares []client.Share, o client.RecoverOptions) error {
	node, err := c.Status(ctx)
	if err != nil {
		return err
	}
	shown := inv.ShowProgress("sent")
	lost, err := c.Snapshots.Recover(ctx, watchedFile{f, shown}, shares, o)
	shown.End()
	if err != nil {
		return err
	}
	if o.Revoke {
		inv.Warn([]string{"revoked access has worked here since the promotion, and what was obtained with it may stay valid: " +
			"after a leak, run 'conclave incident open' again",
			"a snapshot has no list of members: if 'conclave operator members' shows a node that the old site has removed, remove it again"})
	}
	if o.Revoke && !node.CopiedAt.IsZero() {
		inv.Warn([]string{"revoked database users and other external credentials keep working until you run 'conclave operator adopt'"})
	}
	if err := inv.Render(lost, func(out io.Writer) { tableLostWrites(out, lost) }); err != nil {
		return err
	}
	return recoveryError(lost, o)
}

// nextSteps explains the statuses that need the operator.
var nextSteps = []struct{ status, text string }{
	{"lost", "repeat the revocations with --revoke, and other writes with --name NAME or --name FOLDER/."},
	{"explicit", "this may delete or replace something that is in use. To repeat it, give its whole --name."},
	{"manual", "check it, and repeat it by hand. A changed user, role or setting may have removed access too."},
}

func tableLostWrites(out io.Writer, lost client.LostWrites) {
	if len(lost.Writes) == 0 {
		show.Row(out, "No lost write was found in this snapshot.")
		return
	}
	show.Row(out, "STATUS", "TYPE", "KIND", "NAME", "CHANGE")
	for _, w := range lost.Writes {
		class := "write"
		if w.Revocation {
			class = "revocation"
		}
		show.Row(out, w.Status, class, w.Kind, w.Name, strings.TrimSuffix(w.Detail+": "+w.Error, ": "))
	}
	if lost.Omitted > 0 {
		show.Row(out, fmt.Sprintf("%d more are not listed; --revoke and --name cover them too.", lost.Omitted))
	}
	for _, step := range nextSteps {
		if slices.ContainsFunc(lost.Writes, func(w client.LostWrite) bool { return w.Status == step.status }) {
			show.Row(out, step.status+": "+step.text)
		}
	}
}

// recoveryError reports what was requested, and is not done.
func recoveryError(lost client.LostWrites, o client.RecoverOptions) error {
	failed, pending := 0, 0
	for _, w := range lost.Writes {
		if w.Status == "failed" {
			failed++
		} else if w.Revocation && w.Status != "repeated" {
			pending++
		}
	}
	switch {
	case failed > 0:
		return exit.Fail(exit.Server, fmt.Errorf("%s could not be repeated", show.Count(failed, "write")),
			"The list has the reasons. Fix them, and run the command again.")
	case len(lost.Unmatched) > 0:
		return exit.Fail(exit.NotFound, fmt.Errorf("--name %q selects nothing that is left to repeat", lost.Unmatched[0]),
			"Copy a name from the list. A folder ends in a slash, and selects only the status 'lost'.")
	case o.Revoke && pending > 0:
		return exit.Fail(exit.Waiting, fmt.Errorf("--revoke has left %s for you to decide", show.Count(pending, "revocation")),
			"They are first in the list. Repeat each with --name, or by hand.")
	}
	return nil
}
