package projectcmd

import (
	"context"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/envclient"
	"github.com/conclave-secrets/conclave/internal/access/environments"
)

func protect(inv *cli.Invocation) *cobra.Command {
	var p environments.Protection
	cmd := &cobra.Command{
		Use:   "protect PROJECT/ENVIRONMENT --approvers GROUP",
		Short: "Require approval for the changes of an environment",
		Long: "Protect an environment. Each change then becomes a change request, which members of the groups approve with\n" +
			"'conclave approval approve', and which its author applies with 'conclave env apply'.",
		Example: "  conclave project protect shop/production --approvers leads\n" +
			"  conclave project protect shop/production --approvers leads,security --approvals 2",
		Args:              cli.ExactArgs("PROJECT/ENVIRONMENT"),
		ValidArgsFunction: envclient.Complete(inv),
		RunE: func(_ *cobra.Command, args []string) error {
			switch {
			case len(p.Approvers) == 0:
				return exit.UsageError("List the groups with 'conclave group summary'.", "a protected environment needs --approvers")
			case p.Approvals < 1:
				return exit.UsageError("To require none, use 'conclave project unprotect'.", "--approvals must be at least 1")
			}
			return setProtection(inv, args[0], &p)
		},
	}
	cmd.Flags().StringSliceVar(&p.Approvers, "approvers", nil, "`GROUPS` whose members may approve a change")
	cmd.Flags().IntVar(&p.Approvals, "approvals", 1, "the number `N` of approvals that a change needs")
	return cmd
}

func unprotect(inv *cli.Invocation) *cobra.Command {
	return &cobra.Command{
		Use:               "unprotect PROJECT/ENVIRONMENT",
		Short:             "Let the changes of an environment apply without approval",
		Example:           "  conclave project unprotect shop/production",
		Args:              cli.ExactArgs("PROJECT/ENVIRONMENT"),
		ValidArgsFunction: envclient.Complete(inv),
		RunE:              func(_ *cobra.Command, args []string) error { return setProtection(inv, args[0], nil) },
	}
}

// setProtection removes the protection if p is nil.
func setProtection(inv *cli.Invocation, environment string, p *environments.Protection) error {
	name, err := environments.ParseName(environment)
	if err != nil {
		return exit.Fail(exit.Usage, err, envclient.ListHint)
	}
	return inv.WithCluster(func(ctx context.Context, c *client.Client) (err error) {
		var answer *client.Answer
		if p == nil {
			answer, err = c.Paths.Delete(ctx, name.ProtectionPath(), client.PathOptions{})
		} else {
			answer, err = c.Paths.Write(ctx, name.ProtectionPath(), p, client.PathOptions{})
		}
		if err != nil {
			return err
		}
		inv.Warn(answer.Warnings)
		return inv.Render(map[string]any{"environment": name.String(), "protection": p}, func(w io.Writer) {
			if p == nil {
				show.Row(w, "Changes of "+name.String()+" need no approval.")
				return
			}
			show.Row(w, "Changes of "+name.String()+" need "+show.Count(p.Approvals, "approval")+" from "+strings.Join(p.Approvers, ", ")+".")
		})
	})
}
