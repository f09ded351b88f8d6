package projectcmd

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/steps"
)

func renameEnvironment(inv *cli.Invocation) *cobra.Command {
	return endEnvironment(inv, environments.RenameEffect, &cobra.Command{
		Use:     "rename-environment NAME ENVIRONMENT NEW",
		Short:   "Rename an environment, with its members and the references to it",
		Example: "  conclave project rename-environment shop qa test",
		Args:    cli.ExactArgs("NAME", "ENVIRONMENT", "NEW"),
	})
}

func deleteEnvironment(inv *cli.Invocation) *cobra.Command {
	return endEnvironment(inv, environments.DeleteEffect, &cobra.Command{
		Use:     "delete-environment NAME ENVIRONMENT",
		Short:   "Delete an environment that nothing inherits from or refers to",
		Example: "  conclave project delete-environment shop qa",
		Args:    cli.ExactArgs("NAME", "ENVIRONMENT"),
	})
}

func endEnvironment(inv *cli.Invocation, effect string, cmd *cobra.Command) *cobra.Command {
	yes := cmd.Flags().Bool("yes", false, "do not ask for confirmation")
	cmd.Long = "This " + effect + "."
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if slices.Contains(args, "") {
			return exit.UsageError("Check for an unset shell variable.", "an argument is empty")
		}
		if err := inv.Confirm(*yes, effect); err != nil {
			return err
		}
		return run(inv, func(api steps.Client) error {
			name := environments.Name{Project: args[0], Environment: args[1]}
			warn := func(warning string) { inv.Warn([]string{warning}) }
			if err := environments.Delete(api, name, strings.Join(args[2:], ""), warn); err != nil {
				return err
			}
			advice := "Change conclave.hcl, syncs and CI jobs that name " + name.String() + "."
			if renamed := len(args) > 2; renamed {
				advice += " Machines get other roles only at their next login: restart those that read it or one of its child environments."
			}
			show.Tell(inv.Err, "", advice)
			return render(inv, api, args[0])
		})
	}
	return cmd
}
