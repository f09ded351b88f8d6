// Package uicmd holds "conclave ui".
package uicmd

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
)

// linkTTL leaves time to accept a certificate, or to carry the link to another machine.
const linkTTL = 2 * time.Minute

// Command is "conclave ui".
func Command(inv *cli.Invocation) *cobra.Command {
	var (
		origin string
		only   bool
	)
	cmd := &cobra.Command{
		Use:   "ui",
		Short: "Open the web UI in a browser, signed in as you",
		Long: `Open the web UI in a browser, signed in as you. The link works once, within two minutes, and
does not contain your token. Signing out there does not log you out here.

Set BROWSER to use a browser other than the system default.`,
		Example: `  conclave ui
  conclave ui --print --url https://secrets.example.com`,
		Args: cli.ExactArgs(),
		RunE: inv.OnCluster(func(ctx context.Context, c *client.Client, _ []string) error {
			origin, err := cli.PageOrigin(ctx, inv, c, origin)
			if err != nil {
				return err
			}
			token, err := inv.Token()
			if err != nil {
				return err
			}
			link, err := cli.SignInLink(ctx, c, origin, token, linkTTL)
			if err != nil {
				return err
			}
			if only {
				return inv.Render(map[string]string{"link": link}, func(w io.Writer) { show.Row(w, link) })
			}
			if err := inv.Browse(link); err != nil {
				return exit.Fail(exit.Usage, fmt.Errorf("opening a browser: %w", err), "Use 'conclave ui --print', and open the link yourself.")
			}
			show.Tell(inv.Err, "", "Your browser was asked to open "+origin+". If it shows nothing, use 'conclave ui --print'.")
			return nil
		}),
	}
	cmd.Flags().StringVar(&origin, "url", "", "`URL` at which browsers reach the cluster (env CONCLAVE_UI; default: your login's, the public URL, or the leader's)")
	cmd.Flags().BoolVar(&only, "print", false, "print the link instead of opening a browser")
	return cmd
}
