package envcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/input"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/environments"
)

func history(inv *cli.Invocation) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "history [NAME]",
		Short: "Show who changed which variables, and when",
		Long: "Show the changes of an environment or of one variable, the newest first, without values.\n" +
			"'conclave env rollback --to' with the time of a change returns to the state just after it.",
		Example: "  conclave env history\n  conclave env history DATABASE_URL --env production",
		Args:    cobra.MatchAll(cli.AtMostOne, variableNames(0)),
	}
	s := addSelector(cmd, inv)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		name, err := s.one()
		if err != nil {
			return err
		}
		var h environments.History
		if err := withCluster(inv, func(ctx context.Context, c *client.Client) error {
			var o client.PathOptions
			if len(args) > 0 {
				o.Parameters = url.Values{"variable": args}
			}
			answer, err := c.Paths.Read(ctx, name.Path()+"/history", o)
			if err != nil {
				return orUnknown(err)
			}
			return answer.Decode(&h)
		}); err != nil {
			return err
		}
		defer warnOfGone(inv, h.Gone)
		return inv.Render(h, func(w io.Writer) {
			show.Row(w, "TIME", "AUTHOR", "SECRET", "VERSION", "CHANGES", "REASON")
			for _, e := range h.Events { // a rounded time would be before the event
				show.Row(w, e.Time.UTC().Format(time.RFC3339Nano), show.Cell(e.Author), e.Secret, e.Version, changesOf(e), reasonOf(e))
			}
		})
	}
	return cmd
}

func reasonOf(e environments.Event) string {
	if e.Approvers != nil {
		e.Reason = strings.TrimSpace(e.Reason + " (approved by " + strings.Join(e.Approvers, ", ") + ")")
	}
	return show.Cell(e.Reason)
}

func changesOf(e environments.Event) string {
	if e.Incomplete {
		return "unknown, because the previous version is gone"
	}
	var parts []string
	for _, d := range e.Differences {
		if d.Action == environments.Inherits {
			parts = append(parts, "inheritance changed")
		} else {
			parts = append(parts, d.Name+" "+string(d.Action))
		}
	}
	for _, effect := range e.Effects {
		parts = append(parts, strings.TrimSuffix(effect, "."))
	}
	if e.Inherited != "" {
		parts = append(parts, "inherited from "+e.Inherited)
	}
	return show.Cell(strings.Join(parts, ", "))
}

func warnOfGone(inv *cli.Invocation, all []environments.Gone) {
	for _, g := range all {
		show.Tell(inv.Err, "gone", show.Printable(fmt.Sprintf("%s, version %s: %s", g.Secret, g.Versions, g.Why)))
	}
}

func rollback(inv *cli.Invocation) *cobra.Command {
	var (
		r   environments.Rollback
		yes bool
	)
	to := input.Moment{Now: time.Now}
	cmd := &cobra.Command{
		Use:   "rollback --to TIME",
		Short: "Return an environment to an earlier state",
		Long: `Return the variables of an environment to their state at a time, as a new change. It first shows the
differences, the variables that it keeps, and the versions that are gone, and asks for confirmation.

A password or key that has been replaced is kept, because the old one has probably been revoked;
--credential restores it anyway. A key that a rotator manages, or that has leaked, never returns.

` + protectedHelp,
		Example: "  conclave env rollback --to 2h --dry-run\n  conclave env rollback --env staging --to 2026-12-20T10:00:00Z",
		Args:    cli.ExactArgs(),
	}
	s, o := addSelector(cmd, inv), addOptions(cmd)
	cmd.Flags().Var(&to, "to", "the `TIME`: one from 'conclave env history', such as 2026-12-20T10:00:00Z, or 2h for two hours ago")
	cmd.Flags().BoolVar(&r.Partial, "partial", false, "if versions are gone, roll back the other secrets")
	cmd.Flags().StringSliceVar(&r.Credentials, "credential", nil, "also restore the earlier passwords or keys `NAMES`, or all of them for '*'")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	cmd.RunE = func(*cobra.Command, []string) error {
		if to.IsZero() {
			return exit.UsageError("Take one from 'conclave env history', or write an age such as 2h.", "--to needs a time")
		}
		name, err := s.one()
		if err != nil {
			return err
		}
		r.To, r.Options = to.Time, environments.Options{DryRun: true, Values: o.Values, Reason: inv.Why()}
		var plan, done environments.RollbackResult
		if err := write(inv, name.Path()+"/rollback", r, &plan); err != nil {
			return err
		}
		for _, k := range plan.Kept {
			why := k.Name + ": " + k.Why
			if k.Optional {
				why += " (--credential " + k.Name + " restores it)"
			}
			show.Tell(inv.Err, "kept", show.Printable(why))
		}
		warnOfGone(inv, plan.Gone)
		switch {
		case !o.DryRun && len(plan.Gone) > 0 && !r.Partial:
			return exit.Fail(exit.NotFound, errors.New("versions that the rollback needs are gone, so nothing has changed"),
				"Choose a later time, or add --partial to roll back the other secrets.")
		case o.DryRun || len(plan.Differences) == 0:
			return report(inv, plan, plan.Result, o.DryRun, true)
		}
		if err := confirm(inv, name, plan.Result, yes); err != nil {
			return err
		}
		r.DryRun, r.Revision = false, plan.Revisions[name.Environment]
		if err := write(inv, name.Path()+"/rollback", r, &done); err != nil {
			return err
		}
		return report(inv, done, done.Result, false, false)
	}
	return cmd
}
