package operatorcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

type profileChange struct {
	profile     string
	add, remove []string
	dryRun      bool
}

func operatorSecurity(inv *cli.Invocation) *cobra.Command {
	var change profileChange
	cmd := &cobra.Command{
		Use:   "security",
		Short: "Check the safeguards, and choose the security profile",
		Long: `Check each safeguard, and show what lacks it and how to fix that. The strict profile enforces
those that can be enforced. An exception accepts one risk, for everything or for one affected item.

Exit codes: 9 a safeguard is open, and no change was requested.`,
		Example: `  conclave operator security
  conclave operator security --profile strict --dry-run
  conclave operator security --except pki-wildcards:pki/roles/ingress`,
		Args: cli.ExactArgs(),
		RunE: inv.OnCluster(func(ctx context.Context, c *client.Client, _ []string) error { return change.run(ctx, inv, c) }),
	}
	cmd.Flags().StringVar(&change.profile, "profile", "", "change to the `PROFILE` strict or standard")
	cmd.Flags().StringArrayVar(&change.add, "except", nil, "add the exception `SAFEGUARD[:ITEM]`, repeatable")
	cmd.Flags().StringArrayVar(&change.remove, "remove-exception", nil, "remove the exception `SAFEGUARD[:ITEM]`, repeatable")
	cmd.Flags().BoolVar(&change.dryRun, "dry-run", false, "change nothing: show whom the strict profile affects, and fail if the change would")
	return cmd
}

func (p profileChange) run(ctx context.Context, inv *cli.Invocation, c *client.Client) (failure error) {
	changes := p.profile != "" || len(p.add)+len(p.remove) > 0
	if changes {
		if failure = p.write(ctx, c); failure != nil && !p.dryRun {
			return failure
		}
	}
	answer, err := c.Paths.Read(ctx, safeguard.ReportPath, client.PathOptions{})
	if err != nil {
		return err
	}
	inv.Warn(answer.Warnings)
	var r safeguard.Report
	if err := answer.Decode(&r); err != nil {
		return err
	}
	switch err := inv.Render(r, func(out io.Writer) { showSafeguards(out, &r, p.dryRun) }); {
	case err != nil:
		return err
	case !changes && r.Open() != nil:
		return exit.With(exitWarnings)
	case changes && p.dryRun && failure == nil:
		show.Tell(inv.Err, "", "The change is possible. Nothing was changed.")
	}
	return failure
}

func (p profileChange) write(ctx context.Context, c *client.Client) error {
	var now safeguard.Profile
	if err := answers.Read(ctx, c, safeguard.ProfilePath, nil, &now); err != nil {
		return err
	}
	for _, exception := range p.remove {
		if !slices.Contains(now.Exceptions, exception) {
			return exit.UsageError("'conclave operator security' lists them.", "there is no exception %q", exception)
		}
	}
	kept := sliceops.RemoveAll(now.Exceptions, slices.Concat(p.remove, p.add))
	body := map[string]any{"profile": cmp.Or(p.profile, now.Name), "exceptions": append(kept, p.add...), "dry_run": p.dryRun}
	_, err := c.Paths.Write(ctx, safeguard.ProfilePath, body, client.PathOptions{})
	return err
}

// showSafeguards describes the open safeguards, or with preview also all that the strict profile would begin to enforce.
func showSafeguards(out io.Writer, r *safeguard.Report, preview bool) {
	var good []string
	for _, s := range r.Safeguards {
		enforceable := s.Strict != "" && !s.Enforced
		if s.State == safeguard.OK && !(preview && enforceable) {
			good = append(good, s.Name)
			continue
		}
		if s.State == safeguard.OK {
			s.Risk = "Nothing lacks it now."
		}
		show.Row(out, s.State, s.Name+": "+s.Risk)
		if s.State == safeguard.Open {
			show.Row(out, "", "Affected: "+strings.Join(s.Affected, ", "))
			show.Row(out, "", "Fix: "+s.Fix)
		}
		if enforceable && s.State != safeguard.Accepted {
			show.Row(out, "", "The strict profile "+s.Strict+".")
		}
		show.Row(out, "", "")
	}
	for names := range slices.Chunk(good, 6) {
		show.Row(out, safeguard.OK, strings.Join(names, ", "))
	}
	for _, exception := range r.Exceptions {
		show.Row(out, "exception", exception)
	}
	show.Row(out, "profile", fmt.Sprintf("%s; %d of %d safeguards are open", r.Name, len(r.Open()), len(r.Safeguards)))
}
