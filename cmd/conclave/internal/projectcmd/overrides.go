package projectcmd

import (
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/steps"
)

func overrides(inv *cli.Invocation) *cobra.Command {
	var off bool
	cmd := &cobra.Command{
		Use:   "overrides",
		Short: "Show where roles meet other rules",
		Long: "Show the rules of other policies that match the paths of a role, and who has both. A rule holds if its deny or\n" +
			"conditions limit the role. It is extended if the role adds capabilities that it omits.\n\n" +
			"In a cluster that was upgraded from 0.4.0, a rule for a whole mount is overridden instead. --off ends that permanently.",
		Example: "  conclave project role overrides\n  conclave project role overrides --off",
		Args:    cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			return run(inv, func(api steps.Client) error {
				if off {
					if err := api.Delete(projects.OverridesPath); err != nil {
						return err
					}
				}
				var o projects.Overrides
				if err := api.Read(projects.OverridesPath, &o); err != nil {
					return err
				}
				return inv.Render(o, func(w io.Writer) { showOverrides(w, o) })
			})
		},
	}
	cmd.Flags().BoolVar(&off, "off", false, "stop roles from overriding rules for a whole mount; this cannot be undone")
	return cmd
}

func showOverrides(w io.Writer, o projects.Overrides) {
	if o.Enabled {
		show.Row(w, "Roles override rules for a whole mount, as they did before the upgrade. --off ends that.")
	} else {
		show.Row(w, "Roles only add capabilities. Each deny and condition holds.")
	}
	if len(o.Overlaps) == 0 {
		show.Row(w, "No role meets a rule of another policy.")
		return
	}
	show.Row(w, "")
	show.Row(w, "ROLE", "POLICY", "PATTERN", "THE RULE", "FOR")
	for _, x := range o.Overlaps {
		effect := string(x.Effect)
		if x.Effect != projects.Holds {
			effect = "is " + effect
		}
		show.Row(w, x.Role.String(), x.Policy, x.Pattern, effect, strings.Join(x.Holders, ", "))
	}
}
