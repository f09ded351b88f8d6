package rulecmd

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/input"
	"github.com/conclave-secrets/conclave/cli/row"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/rule"
)

const exceptionsPath = rule.Mount + "/exceptions/"

func exception(inv *cli.Invocation) *cobra.Command {
	return cli.Group("exception", "Manage temporary exceptions to compliance rules",
		"An exception has a reason, an owner and an expiry within a year. After it expires, it is kept for 400 days as evidence.",
		addException(inv), listExceptions(inv), revokeException(inv))
}

func addException(inv *cli.Invocation) *cobra.Command {
	var until input.Deadline
	var checks []string
	for _, c := range rule.Checks {
		checks = append(checks, string(c))
	}
	cmd := row.Command{Use: "create RULE PATH", Short: "Exempt the secrets at a path from a rule until a date", Offer: offerRules(inv),
		Long: "Exempt the secrets at a path from a rule until a date. PATH begins with the mount, and may contain + and * as in a rule. The\n" +
			"exception records the text of --reason.",
		Example: "  conclave audit rule exception create production secret/prod/legacy --until 30d --owner team-erp --reason 'the vendor allows 12 characters'",
		Verb:    row.Write, Path: exceptionsPath + "{RULE}",
		Fields: []row.Field{{Flag: "owner", Default: "", Help: "`WHO` is responsible for the exception", Always: true},
			{Flag: "check", Name: "checks", Default: []string{}, Help: "only this `KEY` of the rule, such as max_age; repeatable", Offer: checks}},
		Prepare: func(r *row.Request) error {
			switch {
			case until.IsZero():
				return exit.UsageError(input.DeadlineForms, "--until is required: an exception must expire")
			case row.Value[string](r, "owner") == "":
				return exit.UsageError("Name a person or a team.", "--owner is required: someone must be responsible for the exception")
			case inv.Why() == "":
				return exit.UsageError("An auditor will read it.", "--reason is required: say why the secrets cannot comply with the rule")
			}
			r.Body["path"], r.Body["until"], r.Body["reason"] = r.Args[1], until.Field(), inv.Why()
			return nil
		},
		Show: row.Decoded(func(e *rule.Exception) error {
			return inv.Render(e, func(w io.Writer) {
				show.Row(w, fmt.Sprintf("exception %d exempts %s from the rule %s until %s", e.ID, e.Path, e.Rule, show.ShortStamp(e.Until)))
			})
		})}.For(inv)
	cmd.Flags().Var(&until, "until", "expiry: a `DATE` such as 2027-01-31, or a duration such as 30d")
	return cmd
}

func listExceptions(inv *cli.Invocation) *cobra.Command {
	var ended bool
	cmd := row.Command{Use: "list", Short: "List the exceptions", Example: "  conclave audit rule exception list --all", Verb: row.Read, Path: rule.Mount,
		Show: row.Decoded(func(all *insight.Rules) error {
			all.Exceptions = slices.DeleteFunc(all.Exceptions, func(e rule.Exception) bool { return !ended && !e.Holds(all.Now) })
			return inv.Render(map[string]any{"exceptions": all.Exceptions}, all.ExceptionSheet(time.Time{}).Text)
		})}.For(inv)
	cmd.Flags().BoolVar(&ended, "all", false, "include expired and revoked exceptions")
	return cmd
}

func revokeException(inv *cli.Invocation) *cobra.Command {
	return row.Command{Use: "revoke RULE ID", Short: "Revoke an exception before it expires",
		Example: "  conclave audit rule exception revoke production 3",
		Offer:   offerRules(inv),
		Path:    exceptionsPath + "{RULE}/{ID}", Done: "revoked exception {ID}",
		Verb: row.Delete,
		Prepare: func(r *row.Request) error {
			if _, err := strconv.ParseUint(r.Args[1], 10, 31); err != nil {
				return exit.UsageError("'conclave audit rule exception list' shows the ids.", "%q is not an exception ID", r.Args[1])
			}
			return nil
		}}.For(inv)
}
