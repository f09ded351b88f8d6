// Package incidentcmd holds "conclave incident".
package incidentcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/input"
	"github.com/conclave-secrets/conclave/cli/kvpath"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/row"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/command/incidents"
	"github.com/conclave-secrets/conclave/internal/operator/nodestatus"
	"github.com/conclave-secrets/conclave/internal/sites/sealedsite"
)

// Command is "conclave incident".
func Command(inv *cli.Invocation) *cobra.Command {
	return cli.Group("incident", "Respond to a leak: see who is affected, then suspend, revoke and rotate",
		"'conclave incident open' runs all steps after one confirmation, with your permissions. If the command\n"+
			"exits first, the leader continues them. 'conclave incident run' takes over an incident.",
		open(inv), run(inv), list(inv), showOne(inv), report(inv), undo(inv), closeOne(inv), remove(inv))
}

// runFlags has the flags of the commands that run steps.
type runFlags struct {
	yes    bool
	wait   time.Duration
	output string
}

func (f *runFlags) add(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.yes, "yes", false, "skip the confirmation prompt")
	cmd.Flags().DurationVar(&f.wait, "wait", 2*time.Minute, "wait up to `DURATION` for applications to read the new values")
	cmd.Flags().StringVar(&f.output, "output", "", "also write the report to `FILE`, which ends in .html or .csv")
}

func runnerOf(inv *cli.Invocation, c *client.Client) incident.Runner {
	return incident.Runner{API: incidents.API{Paths: c.Paths}, Tell: func(n int, s incident.Step) {
		show.Tell(inv.Err, "", strings.TrimSuffix(fmt.Sprintf("%d. %s: %s (%s)", n+1, s.Words(), s.State, s.Stamp.Note), " ()"))
	}}
}

// confirm shows a plan, and asks for confirmation.
func (f *runFlags) confirm(inv *cli.Invocation, i *incident.Incident) error {
	if err := answers.CheckSheetFile(f.output); err != nil {
		return err
	}
	if inv.Format == show.FormatTable {
		if err := inv.Render(i, i.Sheet().Text); err != nil {
			return err
		}
	} else if !f.yes && !i.Drill {
		show.Tell(inv.Err, "", answers.SheetText(i.Sheet()))
	}
	return inv.Confirm(f.yes || i.Drill || i.Left() == 0, "runs the "+show.Count(i.Left(), "step")+" above")
}

// execute runs the steps, and writes the report.
func (f *runFlags) execute(ctx context.Context, inv *cli.Invocation, c *client.Client, i *incident.Incident) error {
	r := runnerOf(inv, c)
	r.Pause = incident.Within(f.wait)
	next := fmt.Sprintf("'conclave incident run %d' continues, and 'conclave incident read %d' lists the remaining steps.", i.ID, i.ID)
	before := slices.Clone(i.Steps)
	if err := r.Confirm(ctx, i); err != nil {
		return exit.Fail(exit.Waiting, err, next)
	}
	for n, s := range before { // the runner reports only changes
		if !s.Settled() && s.State == i.Steps[n].State && s.Stamp.Note == i.Steps[n].Stamp.Note {
			r.Tell(n, i.Steps[n])
		}
	}
	finish := r.Gather
	if i.Drill {
		finish = func(ctx context.Context, i *incident.Incident) error { return r.Close(ctx, i, "") }
	}
	err := finish(ctx, i)
	if err == nil && f.output != "" {
		err = answers.WriteSheet(inv, f.output, i.Report())
	}
	if err == nil && inv.Format != show.FormatTable {
		err = inv.Render(i, nil)
	}
	if err == nil {
		err = checkJobsRun(ctx, c)
	}
	inv.Warn(i.Warnings())
	done := "All steps are done."
	if r := i.StillValid; r != nil {
		inv.Warn(r.Remaining())
		if len(r.Left)+r.More > 0 {
			done = fmt.Sprintf("All steps are done. Still valid: %s, listed above.", show.Count(len(r.Left)+r.More, "credential"))
		}
	}
	switch {
	case err != nil:
		return err
	case i.Drill && i.Left() > 0:
		return exit.Fail(exit.Waiting, fmt.Errorf("%s would fail", show.Count(i.Left(), "step")), "Fix that, and run the drill again.")
	case i.Drill:
		show.Tell(inv.Err, "", fmt.Sprintf("The drill changed nothing. Its report: conclave incident report %d", i.ID))
	case slices.ContainsFunc(i.Steps, incident.Step.OpenChanges):
		return exit.Fail(exit.Waiting, fmt.Errorf("incident %d has %s left, and rotates nothing until its changes are settled", i.ID, show.Count(i.Left(), "step")),
			fmt.Sprintf("'conclave incident read %[1]d' lists them. Then: conclave incident run %[1]d --confirm N --note TEXT", i.ID))
	case i.Left() > 0:
		return exit.Fail(exit.Waiting, fmt.Errorf("incident %d has %s left", i.ID, show.Count(i.Left(), "step")),
			fmt.Sprintf("%s 'conclave incident read %d' lists the remaining steps.", i.Continuation(), i.ID))
	case i.Leaks():
		show.Tell(inv.Err, "",
			fmt.Sprintf("No step is left, but leaked values are still in use. Rotate them, or record why not: conclave incident close %d --note TEXT", i.ID))
	default:
		show.Tell(inv.Err, "",
			fmt.Sprintf("%s Read 'conclave incident report %d', then close it with 'conclave incident close %d'.", done, i.ID, i.ID))
	}
	return nil
}

// checkJobsRun fails if the steps cannot reach external systems, because the leader removes revoked credentials there in a job.
func checkJobsRun(ctx context.Context, c *client.Client) error {
	status, err := c.Status(ctx)
	if problem := nodestatus.SealedActiveSite(status.Sites); problem != "" {
		return exit.Fail(exit.Waiting, fmt.Errorf("critical: %s", problem), sealedsite.NextStep)
	}
	return err
}

func open(inv *cli.Invocation) *cobra.Command {
	var (
		w     incident.Wish
		f     runFlags
		since = input.Moment{Now: time.Now}
		token string
	)
	cmd := &cobra.Command{Use: "open", Short: "Show who and what a leak affects, then suspend, revoke and rotate", Args: cli.ExactArgs(),
		Long: "Identify the leak with one flag; without one, the command prompts for a leaked token. It shows the plan, and asks once.\n" +
			"A rotated secret keeps its old value valid until every application has the new one. Exit code 7 means that steps remain.",
		Example: "  conclave incident open --secret database/static-creds/web\n  conclave incident open                       # paste the token\n" +
			"  conclave incident open --identity userpass/bob --since 168h --drill"}
	f.add(cmd)
	flags := cmd.Flags()
	flags.StringVar(&w.Secret, "secret", "", "the secret, role, certificate or issuer at `PATH` has leaked")
	flags.StringVar(&w.Identity, "identity", "", "the credentials of `WHO` have leaked, such as userpass/bob")
	flags.StringVar(&w.Accessor, "token-accessor", "", "the token with this `ACCESSOR` has leaked")
	flags.StringVar(&token, "leaked-token", "", "the token in `@FILE` has leaked; - for standard input")
	flags.StringVar(&w.Finding, "finding", "", "the secret in the finding `ID` has leaked; use MOUNT/ID for a mount other than findings")
	flags.Var(&since, "since", "assume that the leak began at `TIME`: a date or an age (default: 30 days)")
	flags.BoolVar(&w.Now, "now", false, "revoke old values immediately, even though applications fail until they have the new ones")
	flags.StringArrayVar(&w.Freeze, "freeze", nil, "also suspend `WHO`; may be repeated")
	flags.StringArrayVar(&w.Review, "review", nil, "only list the changes whose path or identity matches `PATTERN`, and do not revert them; may be repeated")
	flags.BoolVar(&w.Drill, "drill", false, "check each step, and change nothing")
	cmd.MarkFlagsMutuallyExclusive("secret", "identity", "token-accessor", "leaked-token", "finding")
	_ = cmd.RegisterFlagCompletionFunc("secret", func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) { // the flag exists
		return kvpath.OfferSecrets(inv)(cmd, nil, typed)
	})
	cmd.RunE = func(*cobra.Command, []string) (err error) {
		if since.Index != 0 {
			return exit.UsageError("Give a date, or an age such as 7d.", "--since does not accept an index")
		}
		w.Since, w.Why = time.Now().Add(-insight.Month), inv.Why()
		if since.Given() {
			w.Since = since.Time
		}
		if w.Secret+w.Identity+w.Accessor+w.Finding == "" {
			if w.Token, err = inv.Credential("leaked token", token); err != nil {
				return err
			}
			w.Token = strings.Trim(w.Token, " \t\"'\ufeff")
		}
		var plan *incident.Incident
		err = inv.WithCluster(func(ctx context.Context, c *client.Client) (err error) {
			plan, err = incident.Plan(ctx, incidents.API{Paths: c.Paths}, w)
			return err
		})
		if r := incident.IsRefusal(err); r != nil {
			return exit.Fail(exit.Usage, r, r.Hint)
		} else if err != nil {
			return err
		}
		if err := f.confirm(inv, plan); err != nil {
			return err
		}
		return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
			r := runnerOf(inv, c)
			i, err := r.Open(ctx, plan)
			if err != nil {
				return err
			}
			if !i.Covers(plan) {
				return exit.Fail(exit.Conflict, fmt.Errorf("incident %d is open for the same %s, and has other steps left", i.ID, i.Target.Kind),
					fmt.Sprintf("Continue it with 'conclave incident run %d'. If this is a different leak, close that incident first.", i.ID))
			}
			show.Tell(inv.Err, "", i.Title())
			return f.execute(ctx, inv, c, i)
		})
	}
	return cmd
}

// incidentCommand builds a command that first reads an incident.
func incidentCommand(inv *cli.Invocation, use, short, example string, do func(context.Context, incident.Runner, *incident.Incident) error) *cobra.Command {
	return &cobra.Command{Use: use + " ID", Short: short, Args: cli.ExactArgs("ID"), Example: "  conclave incident " + use + " 3" + example,
		ValidArgsFunction: offer.Names(inv, numbers),
		RunE: inv.OnCluster(func(ctx context.Context, c *client.Client, args []string) error {
			r := runnerOf(inv, c)
			i, err := r.Load(ctx, args[0])
			if err != nil {
				return err
			}
			if i.Open() && use != "run" { // run fails with that problem, after its steps
				inv.Warn(nodestatus.StoppedJobs(ctx, c))
			}
			return do(ctx, r, i)
		})}
}

func numbers(ctx context.Context, c *client.Client, _ string) (ids []string, err error) {
	var all incident.Lines
	err = incidents.API{Paths: c.Paths}.Do(ctx, engine.VerbRead, incident.Mount, nil, &all)
	for _, l := range all.Incidents {
		ids = append(ids, strconv.Itoa(l.ID))
	}
	return ids, err
}

func run(inv *cli.Invocation) *cobra.Command {
	var (
		f                     runFlags
		repeat, skip, confirm []int
		note                  string
		i                     *incident.Incident
	)
	cmd := incidentCommand(inv, "run", "Continue the steps of an incident", " --skip 2",
		func(_ context.Context, _ incident.Runner, loaded *incident.Incident) error {
			i = loaded
			return nil
		})
	f.add(cmd)
	cmd.Flags().IntSliceVar(&repeat, "repeat", nil, "repeat step `N` and the steps that depend on it")
	cmd.Flags().IntSliceVar(&skip, "skip", nil, "skip step `N`, such as the wait for an application that no longer exists")
	cmd.Flags().IntSliceVar(&confirm, "confirm", nil,
		"confirm that the changes of step `N` may stay or are reverted, or that its remaining values are not secret")
	cmd.Flags().StringVar(&note, "note", "", "the reason for --confirm, as `TEXT`")
	load := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := load(cmd, args); err != nil {
			return err
		}
		changed, err := i.With(repeat, slices.Concat(skip, confirm))
		if err != nil {
			return exit.UsageError("'conclave incident read "+args[0]+"' shows the incident.", "%w", err)
		}
		for _, n := range confirm {
			s := &changed.Steps[n-1]
			if s.Changes == nil && s.Kind != incident.Replace || strings.TrimSpace(note) == "" {
				return exit.UsageError("--skip skips any other step.",
					"--confirm needs a step that reverts or reviews changes or replaces values, and a reason in --note")
			}
			s.State, s.Stamp.Note = incident.Done, "confirmed: "+note
		}
		if err := f.confirm(inv, changed); err != nil {
			return err
		}
		return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
			r := runnerOf(inv, c)
			if err := r.Adopt(ctx, i, changed); err != nil {
				return err
			}
			return f.execute(ctx, inv, c, i)
		})
	}
	return cmd
}

func list(inv *cli.Invocation) *cobra.Command {
	return row.Command{Use: "list", Short: "List the incidents and drills", Example: "  conclave incident list", Verb: row.Read, Path: incident.Mount,
		Show: row.Decoded(func(all *incident.Lines) error {
			return inv.Render(all, all.Sheet().Text)
		})}.For(inv)
}

func showOne(inv *cli.Invocation) *cobra.Command {
	return incidentCommand(inv, "read", "Show who and what is affected, and the progress of the steps", "",
		func(_ context.Context, _ incident.Runner, i *incident.Incident) error {
			return inv.Render(i, i.Sheet().Text)
		})
}

func report(inv *cli.Invocation) *cobra.Command {
	var output string
	cmd := incidentCommand(inv, "report", "Write the report, with a timeline from the audit logs", " --output incident-3.html",
		func(ctx context.Context, r incident.Runner, i *incident.Incident) error {
			if err := r.Gather(ctx, i); errors.Is(err, client.ErrDenied) {
				inv.Warn([]string{"you lack permission to update the incident, so this is the last stored timeline"})
			} else if err != nil {
				return err
			}
			if output != "" {
				return answers.WriteSheet(inv, output, i.Report())
			}
			return inv.Render(i, i.Report().Text)
		})
	cmd.Flags().StringVar(&output, "output", "", "write it to `FILE`, which ends in .html or .csv")
	return cmd
}

func undo(inv *cli.Invocation) *cobra.Command {
	return incidentCommand(inv, "undo", "Lift the suspensions that an incident imposed", "",
		func(ctx context.Context, r incident.Runner, i *incident.Incident) error {
			if err := r.Undo(ctx, i); err != nil {
				return err
			}
			show.Tell(inv.Err, "", "Revoked tokens and rotated values are not restored. A leaked password or secret id works again: change it.")
			return inv.Render(i, i.Sheet().Text)
		})
}

func closeOne(inv *cli.Invocation) *cobra.Command {
	var note string
	cmd := incidentCommand(inv, "close", "Close an incident, and keep its report", " --note 'the token was in a build log'",
		func(ctx context.Context, r incident.Runner, i *incident.Incident) error {
			if err := r.Close(ctx, i, note); err != nil {
				return err
			}
			return inv.Render(i, func(w io.Writer) { show.Row(w, fmt.Sprint("closed incident ", i.ID)) })
		})
	cmd.Flags().StringVar(&note, "note", "", "the conclusion, as `TEXT`; required if steps are left")
	return cmd
}

func remove(inv *cli.Invocation) *cobra.Command {
	return row.Command{Use: "delete ID", Short: "Delete a closed incident and its report", Example: "  conclave incident delete 3",
		Verb: row.Delete, Path: incident.Mount + "/{ID}", Done: "deleted incident {ID}", Offer: offer.Names(inv, numbers)}.For(inv)
}
