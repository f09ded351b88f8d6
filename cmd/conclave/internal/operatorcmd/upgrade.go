package operatorcmd

import (
	"context"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/widening"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
)

func operatorUpgradeCheck(inv *cli.Invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "upgrade-check",
		Short: "Show whose access an upgrade to this release will change",
		Long: `Run this with the new binary, against a cluster of 0.3.0 or later that is not upgraded yet. It examines
the policies of each user, role, mapping, token role, entity, group, token and approval policy, and
changes nothing. The role auditor may run it, but only an administrator can examine all of them.

Exit codes: 9 somebody's access changes, 11 no change was found but something was not examined.`,
		Example: "  conclave operator upgrade-check",
		Args:    cli.ExactArgs(),
		RunE: inv.OnCluster(func(ctx context.Context, c *client.Client, _ []string) error {
			status, err := c.Status(ctx)
			if err != nil {
				return err
			}
			if status.FeatureLevel == fsm.FeatureLevel {
				return exit.UsageError("'conclave operator security' shows what the upgrade has left to do.", "the cluster runs this release already")
			}
			report, err := widening.CheckUpgrade(cli.Client(ctx, inv, c), status.FeatureLevel, catalogue.Builtin(catalogue.Limits{}).Backend)
			if err != nil {
				return err
			}
			if err := inv.Render(report, func(out io.Writer) { showAccessChanges(out, report) }); err != nil {
				return err
			}
			return exitFor(report.Assessment.Result())
		}),
	}
}

func showAccessChanges(out io.Writer, r *widening.Report) {
	for _, one := range r.Changes {
		show.Row(out, strings.Join(one.Who, ", ")+":")
		for _, line := range one.Changes {
			show.Row(out, "", line)
		}
	}
	result := r.Assessment.Result()
	for _, sentence := range result.NotExamined() {
		show.Row(out, sentence)
	}
	const actions = " Also take the required actions in docs/operations/upgrading.md."
	switch result.Verdict() {
	case assessment.Passed:
		show.Row(out, "No change of access was found."+actions)
	case assessment.NotExamined:
		show.Row(out, "The check is incomplete. Access does not change for what it has examined."+actions)
	}
}

// exitFor returns the exit code of a check as an error, or nil if it has passed.
func exitFor(r assessment.Result) error {
	switch r.Verdict() {
	case assessment.Passed:
		return nil
	case assessment.Failed:
		return exit.With(exitWarnings)
	}
	return exit.With(exit.NotExamined)
}
