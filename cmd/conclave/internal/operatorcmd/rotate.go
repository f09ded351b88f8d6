package operatorcmd

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/cli"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/show"
)

func operatorRotate(inv *cli.Invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "rotate",
		Short: "Make a new data key for new values",
		Long: `Make a new data key, with which new values are encrypted. Old values keep their key
and can still be read, until 'conclave operator rewrap' encrypts them with the new one.
'conclave status' shows the key's age.`,
		Example: "  conclave operator rotate",
		Args:    cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				if _, err := c.Paths.Write(ctx, "sys/rotate", nil, client.PathOptions{}); err != nil {
					return err
				}
				return inv.Render(map[string]bool{"rotated": true}, func(out io.Writer) { show.Row(out, "New values are sealed with a new data key.") })
			})
		},
	}
}
