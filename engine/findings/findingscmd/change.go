package findingscmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/input"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/inventory"
)

// change updates findings, one request each, and prints their new state. It looks all of them up first, so that a mistyped id
// changes none.
func (f *FindingsCommands) change(ids []string, body map[string]any) error {
	return f.With(func(ctx context.Context, c *client.Client) error {
		var all []*inventory.Finding
		for _, id := range ids {
			v, err := f.one(ctx, c, id)
			if err != nil {
				return err
			}
			all = append(all, v)
		}
		for i, v := range all {
			answer, err := c.Paths.Write(ctx, f.Mount.In("finding", v.Source, v.ID), body, client.PathOptions{})
			if err != nil {
				if i > 0 {
					show.Tell(f.Err, "", fmt.Sprintf("%d of %d findings were changed before this.", i, len(all)))
				}
				return err
			}
			changed := &inventory.Finding{}
			if err := answer.Decode(changed); err != nil {
				return err
			}
			all[i] = changed
		}
		if len(all) == 1 {
			return f.renderFinding(all[0])
		}
		found := make([]inventory.Finding, len(all))
		for i, v := range all {
			found[i] = *v
		}
		return f.renderFindings(found, len(found))
	})
}

// body returns a state change, with the command's reason if there is one.
func (f *FindingsCommands) body(state string) map[string]any {
	return map[string]any{"state": state, "reason": f.Why()}
}

func (f *FindingsCommands) accept() *cobra.Command {
	var until input.Deadline
	cmd := &cobra.Command{
		Use:   "accept ID...",
		Short: "Accept findings until a date",
		Long: `Accept findings until a date, for example a test system's key. On that date they reopen
automatically. The findings record the text of --reason.`,
		Example: `  conclave report findings accept 3fa94c1b --until 2027-01-31 --reason 'a key of the test system'
  conclave report findings accept 3fa94c1b 9b01cc27 --until 90d --reason 'ends with the old cluster'`,
		Args: cli.AtLeastOne("ID"),
		RunE: func(_ *cobra.Command, args []string) error {
			switch {
			case until.IsZero():
				return exit.UsageError(input.DeadlineForms, "--until is required: an acceptance must expire")
			case !until.After(time.Now()):
				return exit.UsageError(input.DeadlineForms, "--until %s is in the past", until.Format(time.DateOnly))
			case f.Why() == "":
				return exit.UsageError("Others will read it in 'conclave report findings read'.", "--reason is required: say why the finding can be accepted")
			}
			body := f.body("accepted")
			body["until"] = until.String()
			return f.change(args, body)
		},
	}
	cmd.Flags().Var(&until, "until", "reopen at this `TIME`, such as 2027-01-31 or 90d")
	return cmd
}

func (f *FindingsCommands) curing() *cobra.Command {
	return &cobra.Command{
		Use:   "in-progress ID...",
		Short: "Mark findings as being remediated",
		Long: `Mark findings as being remediated (the state "curing"): someone is rotating the value and removing
it from where it was found. When a complete scan no longer finds it, its state becomes "gone".`,
		Example: `  conclave report findings in-progress 3fa94c1b
  conclave report findings in-progress 3fa94c1b --reason 'the new key is rolled out on Monday'`,
		Args: cli.AtLeastOne("ID"),
		RunE: func(_ *cobra.Command, args []string) error { return f.change(args, f.body("curing")) },
	}
}

func (f *FindingsCommands) reopen() *cobra.Command {
	return &cobra.Command{
		Use:     "reopen ID...",
		Short:   "Reopen findings that are accepted or being remediated",
		Example: `  conclave report findings reopen 3fa94c1b --reason 'the test system is public now'`,
		Args:    cli.AtLeastOne("ID"),
		RunE:    func(_ *cobra.Command, args []string) error { return f.change(args, f.body("open")) },
	}
}

func (f *FindingsCommands) assign() *cobra.Command {
	return &cobra.Command{
		Use:   "assign ID... OWNER",
		Short: "Assign findings to an owner",
		Long:  "Assign findings to an owner: a person or a team, as free text. '' removes the owner.",
		Example: `  conclave report findings assign 3fa94c1b ann
  conclave report findings assign 3fa94c1b 9b01cc27 'team shop'`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 {
				return cli.ExactArgs("ID", "OWNER")(cmd, args)
			}
			return nil
		},
		RunE: func(_ *cobra.Command, args []string) error {
			last := len(args) - 1
			return f.change(args[:last], map[string]any{"owner": args[last], "reason": f.Why()})
		},
	}
}
