package kvcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
)

// A versionsWrite changes versions of a secret: it is a method of
// client.Secrets.
type versionsWrite func(client.Secrets, context.Context, string, []uint64, client.WriteOptions) (index uint64, warnings []string, _ error)

func kvDelete(inv *cli.Invocation) *cobra.Command {
	return versionsCommand(inv, "delete", "Soft-delete versions of a secret",
		"Soft-delete the current version, or those in --versions. 'conclave kv undelete' restores them.",
		"  conclave kv delete app/db\n  conclave kv delete app/db --versions 2,3",
		"deleted", false, client.Secrets.DeleteWithWarnings)
}

func kvUndelete(inv *cli.Invocation) *cobra.Command {
	return versionsCommand(inv, "undelete", "Restore deleted versions",
		"Restore deleted versions, unless they were destroyed.",
		"  conclave kv undelete app/db --versions 3",
		"undeleted", true, client.Secrets.UndeleteWithWarnings)
}

func kvDestroy(inv *cli.Invocation) *cobra.Command {
	return versionsCommand(inv, "destroy", "Permanently delete the data of versions",
		"Permanently delete the data of versions. This cannot be undone.",
		"  conclave kv destroy app/db --versions 1,2",
		"destroyed versions of", true, client.Secrets.DestroyWithWarnings)
}

func versionsCommand(inv *cli.Invocation, name, short, long, example, done string, needVersions bool, method versionsWrite) *cobra.Command {
	var o answers.WriteFlags
	cmd := &cobra.Command{Use: name + " PATH", Short: short, Long: long, Example: example, Args: cli.ExactArgs("PATH")}
	o.Add(cmd)
	var yes bool
	if !needVersions {
		addYes(cmd, &yes)
	}
	versions := versionsFlag(cmd, "numbers of the versions, as `N,N,…`")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		numbers, err := versions()
		if err != nil {
			return err
		}
		if needVersions && len(numbers) == 0 {
			return exit.UsageError("See the versions with 'conclave kv metadata get "+show.ShellWord(args[0])+"'.", "%s needs --versions", cmd.CommandPath())
		}
		return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
			if len(numbers) == 0 {
				if err := confirmDeletion(ctx, inv, c, args[0], yes); err != nil {
					return err
				}
			}
			index, warnings, err := method(c.Secrets, ctx, args[0], numbers, o.Options())
			if err != nil {
				return err
			}
			inv.Warn(warnings)
			return answers.RenderDone(inv, done, args[0], index)
		})
	}
	return cmd
}

func kvRollback(inv *cli.Invocation) *cobra.Command {
	var o answers.WriteFlags
	var version uint64
	cmd := &cobra.Command{
		Use:     "rollback PATH --version N",
		Short:   "Restore an earlier version, as a new version",
		Example: `  conclave kv rollback app/db --version 2`,
		Args:    cli.ExactArgs("PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if version == 0 {
				return exit.UsageError("See the versions with 'conclave kv metadata get "+show.ShellWord(args[0])+"'.", "%s needs --version", cmd.CommandPath())
			}
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				written, err := c.Secrets.Rollback(ctx, args[0], version, client.PutOptions{CAS: o.Check(cmd), WriteOptions: o.Options()})
				if err != nil {
					return err
				}
				return renderWritten(inv, args[0], written)
			})
		},
	}
	o.Add(cmd)
	o.AddCAS(cmd)
	cmd.Flags().Uint64Var(&version, "version", 0, "the version `N` whose data becomes current")
	return cmd
}
