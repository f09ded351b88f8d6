package scancmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/engine/findings/findingscmd"
	"github.com/conclave-secrets/conclave/internal/secret/secretloc"
	"github.com/conclave-secrets/conclave/scan"
)

// A sourceReport holds the findings of one source in the inventory. It includes those that a baseline suppresses, because the inventory
// has its own triage state. It omits those whose value is revoked, so the inventory closes them.
type sourceReport struct {
	source   string
	findings []client.Finding
	complete bool // the whole source was scanned
}

// reports returns one report, or one for each part of an account.
func (r *scanRequest) reports(result *scan.Result) (all []sourceReport) {
	add := func(source string, complete bool, has func(*scan.Finding) bool) {
		report := sourceReport{source: source, complete: complete && result.Omitted == 0}
		for _, f := range result.All {
			if has(f) && !f.Store.Revoked {
				report.findings = append(report.findings, reported(f))
			}
		}
		all = append(all, report)
	}
	if r.live == nil {
		add(result.Source, !r.part, func(*scan.Finding) bool { return true })
		return all
	}
	for _, p := range r.live.Parts() {
		add(p.Source, len(p.Unread) == 0, p.Has)
	}
	return all
}

// reportFindings sends reports to the cluster's inventory.
func reportFindings(inv *cli.Invocation, reports []sourceReport, began time.Time) error {
	var told client.Reported
	count := 0
	inventory := &findingscmd.FindingsCommands{Invocation: inv, Mount: offer.MountFlag{Path: "findings"}}
	if err := inventory.With(func(ctx context.Context, c *client.Client) error {
		for _, r := range reports {
			one, err := c.Findings.Report(ctx, r.source, r.findings, client.ReportOptions{Complete: r.complete, Began: began})
			if err != nil {
				return err
			}
			told.New, told.Back, told.Accepted = append(told.New, one.New...), append(told.Back, one.Back...), append(told.Accepted, one.Accepted...)
			told.Gone, count = told.Gone+one.Gone, count+len(r.findings)
		}
		return nil
	}); err != nil {
		return err
	}
	parts := []string{fmt.Sprintf("Reported %s to the cluster", show.Count(count, "finding"))}
	for _, n := range []struct {
		count int
		what  string
	}{{len(told.New), "new"}, {len(told.Back), "reopened"}, {len(told.Accepted), "temporarily accepted"}, {told.Gone, "gone"}} {
		if n.count > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n.count, n.what))
		}
	}
	show.Tell(inv.Err, "", strings.Join(parts, ", ")+". 'conclave report findings list' shows them.")
	return nil
}

func reported(f *scan.Finding) client.Finding {
	out := client.Finding{
		ID: f.PublicID(), Rule: f.Rule, Title: f.Title, Kind: string(f.Kind), Masked: f.Masked,
		Fingerprint: f.Store.Name, Confidence: string(f.Sure), Times: f.Times,
		Place: client.FindingPlace{Path: f.Place.Name(), Line: f.Place.Line, Layer: f.Place.Layer, Origin: f.Place.Origin, Past: f.Place.Gone},
		Risk:  client.FindingRisk{Score: f.Risk.Score, Word: f.Risk.Word, Why: f.Risk.Why},
		Store: client.FindingStore(secretloc.NoteOf(f.Store.State, f.Store.Path)),
	}
	if c := f.Place.Commit; c != nil {
		out.Place.Commit, out.Place.Author, out.Place.Date = c.ID, c.Author, c.Date
	}
	return out
}
