package envcmd

import (
	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/envclient"
	"github.com/conclave-secrets/conclave/internal/access/environments"
)

func rename(inv *cli.Invocation) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "rename NAME NEW",
		Short:   "Rename a variable, with the references to it",
		Long:    "Rename a variable in each --env and in the environments that inherit from those, with all references to it.\n\n" + protectedHelp,
		Example: "  conclave env rename DB_HOST DATABASE_HOST --dry-run",
		Args:    cobra.MatchAll(cli.ExactArgs("NAME", "NEW"), variableNames(2)),
	}
	s, o := addSelector(cmd, inv), addOptions(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		names, err := s.all()
		if err != nil {
			return err
		}
		r := &environments.Rename{From: args[0], To: args[1]}
		for _, name := range names {
			r.Environments = append(r.Environments, name.Environment)
		}
		return change(inv, names[0].Project, environments.Change{Rename: r, Options: *o})
	}
	return cmd
}

func copyVariables(inv *cli.Invocation) *cobra.Command {
	var target string
	cmd := &cobra.Command{
		Use:   "copy [NAME...] --to ENVIRONMENT",
		Short: "Copy variables to another environment",
		Long: "Copy an environment's own variables to another of the same project, with their references and comments.\n" +
			"Without a NAME, it copies those that the target's applications do not get yet, including passwords.\n" +
			"It then replaces no value, not even a shared or inherited one. A NAME replaces the target's value.\n\n" + protectedHelp,
		Example: "  conclave env copy --to staging --dry-run\n  conclave env copy FEATURE_FLAGS --env staging --to production",
		Args:    variableNames(0),
	}
	s, o := addSelector(cmd, inv), addOptions(cmd)
	cmd.Flags().StringVar(&target, "to", "", "the `ENVIRONMENT` that gets them")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		from, err := s.one()
		if err != nil {
			return err
		}
		to, err := beside(from, target)
		if err != nil || to.Project != from.Project {
			return exit.UsageError(envclient.ListHint, "--to needs an environment of %s", from.Project)
		}
		return change(inv, from.Project, environments.Change{Copy: &environments.Copy{From: from.Environment, To: to.Environment, Names: args}, Options: *o})
	}
	return cmd
}
