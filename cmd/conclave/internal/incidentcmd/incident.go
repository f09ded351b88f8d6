// Package incidentcmd holds "conclave incident".
package incidentcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/row"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/audit/incidentview"
	"github.com/conclave-secrets/conclave/internal/command/incidents"
	"github.com/conclave-secrets/conclave/internal/operator/nodestatus"
)

// Command is "conclave incident".
func Command(inv *cli.Invocation) *cobra.Command {
	return cli.Group("incident", "Respond to a leak: see who is affected, then suspend, revoke and rotate",
		"'conclave incident open' locks the attacker out, shows its plan, and runs that after one confirmation, with your\n"+
			"permissions. A step that may stop an application waits for 'conclave incident run --approve'. If a command\n"+
			"exits first, the leader continues the confirmed steps.",
		open(inv), run(inv), status(inv), list(inv), showOne(inv), report(inv), undo(inv), closeOne(inv), remove(inv))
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

func list(inv *cli.Invocation) *cobra.Command {
	return row.Command{Use: "list", Short: "List the incidents and drills", Example: "  conclave incident list", Verb: row.Read, Path: incident.Mount,
		Show: row.Decoded(func(all *incident.Lines) error {
			return inv.Render(all, all.Sheet().Text)
		})}.For(inv)
}

func status(inv *cli.Invocation) *cobra.Command {
	return incidentCommand(inv, "status", "Show on one screen what is contained, what is left, and the next command", "",
		func(_ context.Context, _ incident.Runner, i *incident.Incident) error {
			return inv.Render(i, incidentview.Of(i).Text)
		})
}

func showOne(inv *cli.Invocation) *cobra.Command {
	var steps []int
	cmd := incidentCommand(inv, "read", "Show who and what is affected, and the progress of the steps", " --step 4,5",
		func(_ context.Context, _ incident.Runner, i *incident.Incident) error {
			if steps == nil {
				return inv.Render(i, i.Sheet().Text)
			}
			if err := checkNumbers(i, steps); err != nil {
				return err
			}
			var selected []incident.Step
			for _, n := range steps {
				selected = append(selected, i.Steps[n-1])
			}
			return inv.Render(selected, func(w io.Writer) {
				for at, n := range steps {
					if at > 0 {
						fmt.Fprintln(w)
					}
					incidentview.Step(w, i, n-1)
				}
			})
		})
	cmd.Flags().IntSliceVar(&steps, "step", nil, "show only step `N`, with its changes and the commands that settle it")
	return cmd
}

func checkNumbers(i *incident.Incident, steps []int) error {
	for _, n := range steps {
		if n < 1 || n > len(i.Steps) {
			return exit.UsageError(fmt.Sprintf("'conclave incident read %d' shows the incident.", i.ID), "incident %d has no step %d", i.ID, n)
		}
	}
	return nil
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
			err := r.Undo(ctx, i)
			if refusal := incident.IsRefusal(err); refusal != nil {
				return exit.Fail(exit.Conflict, refusal, refusal.Hint)
			}
			if err != nil {
				return err
			}
			show.Tell(inv.Err, "", afterUndo(i))
			return inv.Render(i, i.Sheet().Text)
		})
}

// afterUndo says what the identities need before they can log in.
func afterUndo(i *incident.Incident) string {
	const restored = "Revoked tokens and rotated values are not restored. "
	var revoked []string
	for _, s := range i.Steps {
		if s.Kind == incident.RevokeLogin && s.State == incident.Done {
			revoked = append(revoked, s.Target)
		}
	}
	if revoked == nil {
		return restored + "A leaked password or secret id works again: change it."
	}
	return restored + "The login credentials of " + strings.Join(revoked, ", ") + " stay revoked. " + incidentview.NewCredentials
}

func closeOne(inv *cli.Invocation) *cobra.Command {
	var note string
	cmd := incidentCommand(inv, "close", "Close an incident, and keep its report", " --note 'the token was in a build log'",
		func(ctx context.Context, r incident.Runner, i *incident.Incident) error {
			if err := r.Close(ctx, i, note); err != nil {
				return err
			}
			inv.Warn(i.Warnings())
			tellSuspended(inv, i)
			return inv.Render(i, func(w io.Writer) { show.Row(w, fmt.Sprint("closed incident ", i.ID)) })
		})
	cmd.Flags().StringVar(&note, "note", "", "the conclusion, as `TEXT`; required if steps are left")
	return cmd
}

func remove(inv *cli.Invocation) *cobra.Command {
	return row.Command{Use: "delete ID", Short: "Delete a closed incident and its report", Example: "  conclave incident delete 3",
		Verb: row.Delete, Path: incident.Mount + "/{ID}", Done: "deleted incident {ID}", Offer: offer.Names(inv, numbers)}.For(inv)
}
