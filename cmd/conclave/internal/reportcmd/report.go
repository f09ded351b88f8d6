// Package reportcmd holds "conclave report".
package reportcmd

import (
	"context"
	"errors"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/input"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/evidence"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
	"github.com/conclave-secrets/conclave/internal/command/dashboard"
	"github.com/conclave-secrets/conclave/internal/format/sheet"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// Command is "conclave report".
func Command(inv *cli.Invocation) *cobra.Command {
	var name, file, list string
	since, names := input.Moment{Now: time.Now}, strings.Join(evidence.Names(), ", ")
	cmd := &cobra.Command{Use: "report --for FRAMEWORK", Short: "Write a compliance report: SOC 2, GDPR, HIPAA or PCI DSS", Args: cli.ExactArgs(),
		Long: `Each subcommand prints one report, without secret values. Start with 'conclave report summary'.

With --for, write a compliance report: a one-page summary, and each control's evidence and gaps. Long lists are separate
CSV files: FILE.zip has them all, and --list selects one. The report is evidence, not an attestation: it says
what was not measured. It covers archived audit files too, which can take a while.

The report is always written. The command then exits with 11 if audit records of the period or other data could not be
examined, as when a node is down, an archived file is missing, or your token may not read a part. Gaps, and what a
cluster cannot measure at all, do not change the exit code.`,
		Example: "  conclave report --for soc2 --output soc2.zip\n  conclave report --for pci --since 2026-07-01 --output pci.html\n" +
			"  conclave report --for pci --list denials --output denials.csv",
		RunE: func(cmd *cobra.Command, _ []string) error {
			now, framework := time.Now(), evidence.Find(strings.ToLower(name))
			if !since.Given() {
				since.Time = now.Add(-insight.Quarter)
			}
			switch {
			case framework == nil:
				return exit.UsageError("Set --for to one of "+names+".", "--for is missing, or is not a known framework")
			case since.IsZero() || since.After(now):
				return exit.UsageError("Write a date such as 2026-07-01, or an age such as 180d.", "--since is not a time in the past")
			}
			if err := checkOutput(file, list); err != nil {
				return err
			}
			report, err := evidence.Gather(reader(cmd.Context(), inv), framework, since.Time, now)
			if err != nil {
				return err
			}
			if err := addStatus(inv, report); err != nil {
				return err
			}
			if err := write(inv, report, file, list); err != nil {
				return err
			}
			return checkCoverage(inv, report, list)
		}}
	cmd.Flags().StringVar(&name, "for", "", "the `FRAMEWORK`: "+names)
	cmd.Flags().Var(&since, "since", "the period begins at `TIME`, such as 2026-07-01 or 180d (default 90d)")
	cmd.Flags().StringVar(&file, "output", "", "write a printable page to `FILE`.html, that page and all lists to FILE.zip, or one table to FILE.csv")
	cmd.Flags().StringVar(&list, "list", "", "only the list with this `NAME`, such as access-review or denials")
	cli.Complete(cmd, "list", evidence.ListNames()...)
	cli.Complete(cmd, "for", evidence.Names()...)
	return cmd
}

func hasEnding(file, ending string) bool { return strings.EqualFold(filepath.Ext(file), ending) }

func checkOutput(file, list string) error {
	switch {
	case list != "" && !slices.Contains(evidence.ListNames(), list):
		return exit.UsageError("Use one of "+strings.Join(evidence.ListNames(), ", ")+".", "--list is not a list of the report")
	case list != "" && file != "" && !hasEnding(file, ".csv"):
		return exit.UsageError("Use a file name that ends in .csv.", "a list is written as CSV")
	case file != "" && !hasEnding(file, ".zip") && answers.CheckSheetFile(file) != nil:
		return exit.UsageError("Use a file name that ends in .zip, .html or .csv.", "cannot determine the output format from the name %s", file)
	}
	return nil
}

// addStatus adds what only a node's status has: the cluster's id and its standby sites.
func addStatus(inv *cli.Invocation, r *evidence.Report) error {
	return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
		status, err := c.Status(ctx)
		if err == nil {
			r.Cluster = status.ClusterID + " at " + inv.Nodes()[0]
			r.CiteStandbys(dashboard.Standbys(status))
		}
		return err
	})
}

func write(inv *cli.Invocation, r *evidence.Report, file, list string) error {
	t := r.List(list)
	switch {
	case list != "" && t == nil:
		return exit.Fail(exit.NotFound, errors.New("the report lacks that list"), "Run the command without --list: the report's limits say why.")
	case list != "" && file != "":
		return answers.WriteFile(inv, file, t.CSV)
	case list != "":
		return inv.Render(t.Objects(), (&sheet.Sheet{Sections: []*sheet.Section{t}}).Text)
	case hasEnding(file, ".zip"):
		return answers.WriteFile(inv, file, r.Archive)
	case hasEnding(file, ".csv"):
		return answers.WriteSheet(inv, file, r.WithLists())
	case file != "":
		return answers.WriteSheet(inv, file, r.Sheet())
	}
	return inv.Render(r, r.Sheet().Text)
}

// checkCoverage fails if data of the report, or of the list that was asked for, could not be examined.
func checkCoverage(inv *cli.Invocation, r *evidence.Report, list string) error {
	coverage := r.Coverage
	if list != "" {
		coverage = r.ListCoverage(list)
	}
	result := coverage.Result()
	if result.Verdict() == assessment.Passed {
		return nil
	}
	inv.Warn(result.NotExamined())
	return exit.Fail(exit.NotExamined, errors.New("the report is incomplete, because some data were not examined"),
		"Fix the causes above, or choose a later --since if audit records are gone.")
}

// reader returns a function that gives each query its own timeout. If no node is reachable for the first, the others fail without
// waiting. It waits for the first verification of each audit log.
func reader(ctx context.Context, inv *cli.Invocation) evidence.Ask {
	var answered bool
	var hopeless error
	return func(path string, query url.Values, out any) error {
		if hopeless != nil {
			return hopeless
		}
		err := answers.Fetch(inv, path, query, out)
		answered = answered || err == nil
		if !answered && exit.Code(err) != exit.Denied {
			hopeless = err
		}
		if status, is := out.(*auditlog.Status); is && err == nil {
			return awaitVerification(ctx, inv, status)
		}
		return err
	}
}

func awaitVerification(ctx context.Context, inv *cli.Invocation, s *auditlog.Status) error {
	for slices.ContainsFunc(s.Chains, func(c auditlog.Chain) bool { return c.State == auditlog.Pending }) {
		if err := backoff.Sleep(ctx, time.Second); err != nil {
			return err
		}
		*s = auditlog.Status{}
		if err := answers.Fetch(inv, auditlog.StatusPath, nil, s); err != nil {
			return err
		}
	}
	return nil
}
