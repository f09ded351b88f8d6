package evidence

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/sheet"
)

// These bounds keep the summary on one page, and the report within ten.
const (
	summaryAlerts = 3
	summaryText   = 160
	shortList     = 6 // rows
)

// Sheet formats the report: a summary, its limits, and a section for each control. It includes only the short lists.
func (r *Report) Sheet() *sheet.Sheet { return r.compose(shortList) }

func (r *Report) compose(maxRows int) *sheet.Sheet {
	s := &sheet.Sheet{Title: "Evidence for " + Find(r.For).Title}
	r.addSummary(s)
	t := s.Add("Limits of this report", "", "what was not measured")
	t.NewPage = true
	for _, limit := range r.Limits {
		t.Row(limit)
	}
	for _, c := range r.Controls {
		r.addControl(s, c, maxRows)
	}
	return s
}

func (r *Report) addSummary(s *sheet.Sheet) {
	t := s.Add("Summary", "")
	t.Say("This is evidence, not an attestation: an auditor must judge whether a control is met. The words beside a control's number " +
		"are not its official text. The report contains no secret values.")
	t.Row("cluster", cmp.Or(r.Cluster, "unknown"))
	t.Row("period from", r.Since)
	t.Row("period until", r.Until)
	if r.Summary != nil && !r.Summary.Pending {
		n := r.Summary.Kinds
		t.Row("secrets", fmt.Sprintf("%d stored, %d rotated, %d dynamic", n[engine.KindStored], n[engine.KindRotated], n[engine.KindDynamic]))
	}
	t.Row("controls with gaps", fmt.Sprintf("%d of %d", len(where(r.Controls, func(c Control) bool { return len(c.Gaps) > 0 })), len(r.Controls)))
	t.Row("coverage", r.coverage())

	t = s.Add("Open critical alerts", "Unknown: see the limits of this report.", "id", "time", "what happened")
	if r.Alerts != nil {
		open := r.Alerts.open("critical")
		t.Empty = "None."
		if len(open) > summaryAlerts {
			t.Say("These are %d of %d.", summaryAlerts, len(open))
		}
		for _, a := range open[:min(len(open), summaryAlerts)] {
			if text := []rune(a.Sentence); len(text) > summaryText {
				a.Sentence = string(text[:summaryText]) + "…"
			}
			t.Row(a.ID, a.Time, a.Sentence)
		}
	}

	t = s.Add("Controls", "", "control", "requirement", "result")
	for _, c := range r.Controls {
		t.Row(c.ID, c.Title, c.result())
	}
}

func (r *Report) coverage() sheet.Verdict {
	if r.Coverage.Result().Verdict() != assessment.Passed {
		return sheet.Verdict{Text: "INCOMPLETE: some data were not examined; see the limits", Level: sheet.Bad}
	}
	return sheet.Verdict{Text: "all available data were examined", Level: sheet.Good}
}

func (c Control) result() sheet.Verdict {
	const incomplete = "not fully measured"
	gaps := humanize.Count(len(c.Gaps), "gap")
	switch {
	case len(c.Gaps) > 0 && len(c.Unmeasured) > 0:
		return sheet.Verdict{Text: gaps + ", " + incomplete, Level: sheet.Bad}
	case len(c.Gaps) > 0:
		return sheet.Verdict{Text: gaps, Level: sheet.Bad}
	case len(c.Unmeasured) == 0 && c.Assessment.Result().Verdict() == assessment.Passed:
		return sheet.Verdict{Text: "no gap found", Level: sheet.Good}
	}
	return sheet.Verdict{Text: incomplete, Level: sheet.Warn}
}

func (r *Report) addControl(s *sheet.Sheet, c Control, maxRows int) {
	t := s.Add(c.ID+" "+c.Title, "")
	t.Note = c.Note
	for _, gap := range c.Gaps {
		t.Row(sheet.Verdict{Text: "gap", Level: sheet.Bad}, gap)
	}
	for _, unknown := range c.Unmeasured {
		t.Row(sheet.Verdict{Text: "not measured", Level: sheet.Warn}, unknown)
	}
	for _, f := range c.Evidence {
		t.Row(f.What, f.Count)
	}
	for _, name := range c.Lists {
		l := r.List(name)
		if l == nil || len(l.Rows) == 0 {
			continue
		}
		text := name + ".csv, " + humanize.Count(len(l.Rows), "row")
		t.Row("list: "+l.Title, sheet.Download{Text: text, Name: name})
		l.Minor = true
		if len(l.Rows) <= maxRows && !slices.ContainsFunc(l.Rows, isLong) {
			s.Sections = append(s.Sections, l)
		}
	}
}

// isLong reports whether a row would fill more than a few printed lines.
func isLong(row []any) bool { return len(fmt.Sprint(row...)) > 400 }
