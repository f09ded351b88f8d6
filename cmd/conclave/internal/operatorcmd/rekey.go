package operatorcmd

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
)

func operatorRekey(inv *cli.Invocation) *cobra.Command {
	flags := quorumFlags{act: client.MakeShares}
	var terms client.Terms
	cmd := &cobra.Command{
		Use:   "rekey",
		Short: "Replace the shares by new ones",
		Long: `Replace the shares by new ones, for example when a custodian leaves. A threshold of
custodians show their old shares: each runs this command, on any machine, within an
hour. It needs no token.

The last of them gets the new shares, which are shown only ONCE, and hands them out.
Then the custodians run the same command with the new shares. The old shares stay valid
until enough new ones were shown, so that nothing is lost if the new ones get lost.
Unsealed nodes go on all the time.

The rekey also adds a data key, so the old shares decrypt nothing that is written later.
It takes effect only when every running node with auto-unseal has stored the new root
key. The result names the nodes that are down or sealed: they need the new shares.

On a terminal the command asks for shares, without echo, until there are enough or you
press Enter. Otherwise it reads one share per line from standard input. The first
custodian can set the number of new shares; the default is as many as now.`,
		Example: `  conclave operator rekey --shares 5 --threshold 3
  conclave operator rekey --shares 1 --threshold 1 --recipient age1qwerty
  conclave operator rekey --status
  conclave operator rekey --cancel`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if terms.NewShares < 0 || terms.NewShares > 255 || terms.NewThreshold < 0 || terms.NewShares > 0 && terms.NewThreshold > terms.NewShares ||
				terms.NewThreshold == 1 && terms.NewShares > 1 {
				return exit.UsageError("Use 1 to 255 shares and a threshold from 2 to their number (1 only for one share).",
					"%d of %d shares is no way to share a key", terms.NewThreshold, terms.NewShares)
			}
			return flags.run(inv, terms, renderRekey)
		},
	}
	cmd.Flags().IntVar(&terms.NewShares, "shares", 0, "make `N` new shares (default: as many as now)")
	cmd.Flags().IntVar(&terms.NewThreshold, "threshold", 0, "`N` of them unseal a node (default: as many as now)")
	flags.add(cmd, "encrypt a share to this `RECIPIENT`: an age recipient, or @FILE with a public key of PGP; once per new share")
	return cli.ShowsOnce(inv, cmd, "The old shares count still. Cancel what is under way with 'conclave operator rekey --cancel', and begin again.")
}

func renderRekey(inv *cli.Invocation, r quorumRun) error {
	view := struct {
		quorumView
		Verifying    bool     `json:"verifying"`
		NewShares    int      `json:"new_shares,omitempty"`
		NewThreshold int      `json:"new_threshold,omitempty"`
		Shares       []string `json:"shares,omitempty"`
		Warnings     []string `json:"warnings,omitempty"`
	}{r.view(), r.Verifying, r.NewShares, r.NewThreshold, nil, r.Warnings}
	for _, s := range r.Shares {
		view.Shares = append(view.Shares, s.Reveal())
	}
	return inv.Render(view, func(out io.Writer) {
		for i, share := range view.Shares {
			if len(r.Recipients) > 0 {
				show.Row(out, fmt.Sprintf("New share %d, for %s:", i+1, r.Recipients[i]))
				show.Row(out, show.Armored(share))
			} else {
				show.Row(out, fmt.Sprintf("New share %d:", i+1), share)
			}
		}
		switch {
		case r.Complete:
			show.Row(out, fmt.Sprintf("The new shares count now: %d of %d unseal a node. The old ones unseal none.", r.NewThreshold, r.NewShares))
			show.Row(out, "Earlier snapshots open only with the old shares: save a new snapshot before you destroy those.")
			for _, warning := range r.Warnings {
				show.Row(out, "Warning: "+warning)
			}
		case !r.Started:
			show.Row(out, "Nothing is under way. A custodian begins with: conclave operator rekey")
		case r.Verifying:
			show.Row(out)
			show.Row(out, "Progress:", r.progress()+", until "+show.ShortStamp(r.ExpiresAt))
			r.rows(out)
			show.Row(out)
			show.Row(out, "The old shares count until then. Each custodian who has a new one types: conclave operator rekey")
		default:
			show.Row(out, "Progress:", r.progress()+", until "+show.ShortStamp(r.ExpiresAt))
			r.rows(out)
			show.Row(out)
			show.Row(out, "The next custodian types: conclave operator rekey")
		}
	})
}
