package setupcmd

import (
	"context"
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/checklist"
)

func checklistCommand(inv *cli.Invocation) *cobra.Command {
	return &cobra.Command{Use: "checklist", Short: "Show what a new cluster still needs", Example: "  conclave setup checklist", Args: cli.ExactArgs(),
		RunE: inv.OnCluster(func(ctx context.Context, c *client.Client, _ []string) error {
			list, err := checklist.Read(cli.API(ctx, inv, c), func(err error) bool {
				return errors.Is(err, client.ErrDenied) && !errors.Is(err, client.ErrUnauthenticated)
			})
			if err != nil {
				return err
			}
			return inv.Render(map[string][]checklist.Step{"steps": list}, func(out io.Writer) {
				show.Row(out, "STEP", "STATE", "FOUND", "NEXT")
				for _, s := range list {
					state, next := "open", s.Command
					if s.Done {
						state, next = "done", ""
					} else if s.Denied {
						state = "permission denied"
					}
					show.Row(out, s.Title, state, show.Cell(s.Detail), show.Cell(next))
				}
			})
		})}
}
