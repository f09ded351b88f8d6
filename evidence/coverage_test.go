package evidence

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
	"github.com/conclave-secrets/conclave/internal/audit/sharelog"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

var reportTime = time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)

const (
	oldUsage = `"now": "2026-12-01T00:00:00Z", "uses_known_since": "2025-01-01T00:00:00Z"`
	searched = `"coverage": {"verdict": "passed", "examined": ["the audit log of n1"]}`
)

// flawless has the responses of a cluster without any gap.
var flawless = map[string]string{
	"sys/insight/summary":         `{` + oldUsage + `}`,
	"sys/insight/holders":         `{` + oldUsage + `}`,
	"sys/insight/unused":          `{` + oldUsage + `}`,
	"sys/insight/active":          `{` + oldUsage + `}`,
	"sys/insight/changed":         `{` + oldUsage + `}`,
	"sys/insight/bounds":          `{` + oldUsage + `, "rules": [{"rule": "long"}]}`,
	"sys/insight/safeguards":      `{"mfa": {}, "approvals": {"policies": [{}]}, "suspended": {}}`,
	"sys/rules":                   `{"rules": [{}]}`,
	"sys/incidents":               `{}`,
	"sys/alerts/search":           `{}`,
	"sys/access-review/grants":    `{}`,
	"sys/access-review/decisions": `{}`,
	"sys/internal/ui/mounts":      `{"secret": {"findings/": {"type": "findings"}}}`,
	"findings/summary":            `{}`,
	"sys/audit/status":            `{"nodes": [{"name": "n1", "state": "verified"}]}`,
	"sys/audit/search":            `{` + searched + `}`,
	safeguard.ReportPath:          flawlessSafeguards(),
	sharelog.HoldersPath:          `{}`,
}

func flawlessSafeguards() string {
	var all []string
	for _, name := range safeguard.Names() {
		all = append(all, fmt.Sprintf(`{"name": %q, "state": %q, "assessment": {"verdict": "passed"}}`, name, safeguard.OK))
	}
	return `{"safeguards": [` + strings.Join(all, ", ") + `]}`
}

// gatherWith returns the SOC 2 report of a flawless cluster, except for some responses. An empty one is an error. Those of a continued
// search have the cursor as their key.
func gatherWith(t *testing.T, changed map[string]string) *Report {
	t.Helper()
	answers := maps.Clone(flawless)
	maps.Copy(answers, changed)
	r, err := Gather(func(path string, query url.Values, out any) error {
		if path == auditlog.SearchPath && query.Has("after") {
			path = query.Get("after")
		}
		if answers[path] == "" {
			return errors.New("permission denied")
		}
		return json.Unmarshal([]byte(answers[path]), out)
	}, Find("soc2"), reportTime.AddDate(0, 0, -90), reportTime)
	if err != nil {
		t.Fatal(err)
	}
	r.CiteStandbys([]Standby{{Name: "dr", Responding: 1, DrilledAt: reportTime}})
	return r
}

// incomplete returns the controls that do not say "no gap found".
func incomplete(t *testing.T, r *Report) string {
	t.Helper()
	var ids []string
	for _, c := range r.Controls {
		passed := c.result().Text == "no gap found"
		if passed != (c.Assessment.Verdict == assessment.Passed) {
			t.Errorf("%s shows %q, and has the verdict %s", c.ID, c.result().Text, c.Assessment.Verdict)
		}
		if !passed {
			ids = append(ids, c.ID)
		}
	}
	return strings.Join(ids, " ")
}

// Whichever request fails, the report is incomplete, and so is a control.
func TestEachMissingPartIsNotExamined(t *testing.T) {
	if r := gatherWith(t, nil); incomplete(t, r) != "" || r.Coverage.Verdict != assessment.Passed {
		t.Fatalf("a flawless cluster has %+v, with the coverage %+v", r.Controls, r.Coverage)
	}
	for path := range flawless {
		if r := gatherWith(t, map[string]string{path: ""}); incomplete(t, r) == "" || r.Coverage.Verdict != assessment.NotExamined {
			t.Errorf("without %s: the controls %q are incomplete, and the coverage is %s", path, incomplete(t, r), r.Coverage.Verdict)
		}
	}
}

// A topic or a list cannot leave out its parts, and a report that has read nothing passes no control.
func TestUnreadPartsAreNotExamined(t *testing.T) {
	for topic := range topics {
		if len(partsOf(topic)) == 0 {
			t.Errorf("the topic %s has no parts", topics[topic].name)
		}
	}
	whole := gatherWith(t, nil)
	whole.parts = nil
	for _, l := range lists {
		if whole.ListCoverage(l.name).Verdict != assessment.NotExamined {
			t.Errorf("the list %s passes", l.name)
		}
	}
	for _, f := range Frameworks {
		whole.assess(&f)
		if i := slices.IndexFunc(whole.Controls, func(c Control) bool { return c.Assessment.Verdict == assessment.Passed }); i >= 0 {
			t.Errorf("%s %s passes", f.Name, whole.Controls[i].ID)
		}
	}
}

// The controls show every limit. The coverage, which decides the exit code, has only data that could have been examined.
func TestLimitsReachTheirControls(t *testing.T) {
	const audited = "CC6.1 CC6.2 CC6.3 CC7.1 CC7.2 CC8.1"
	for name, c := range map[string]struct {
		path, answer string
		controls     string
		covered      bool
		limit        string
	}{
		"archived by an older server": {"sys/audit/search", `{"node": "n1", "begins_at": "2026-11-01T00:00:00Z"}`, audited, false, "from before 2026-11-01"},
		"an unreadable archive": {"sys/audit/search", `{"coverage": {"verdict": "not-examined", "not_examined": [{"subject": "n1", "text": "it rains"}]}}`,
			audited, false, "Not examined: n1: it rains"},
		"a search that cannot go on": {"sys/audit/search", `{"more": true, "next_after": "9.n1", ` + searched + `}`, audited, false, "continuing the search has failed"},
		"a log that is not verified": {"sys/audit/status", `{"nodes": [{"name": "n1", "state": "pending"}]}`, "CC7.2", false, "still being verified"},
		"a state of a later release": {"sys/audit/status", `{"nodes": [{"name": "n1", "state": "new"}]}`, "CC7.2", false, "could not be verified"},
		"truncated holders":          {"sys/insight/holders", `{"holders": {"total": 9}}`, "CC6.1", false, "holders is truncated"},
		"denied secrets":             {"sys/insight/summary", `{` + oldUsage + `, "withheld": true}`, "CC6.1 CC6.2 CC6.3 CC7.1", false, "policies deny"},
		"changed rules":              {"sys/insight/bounds", `{"rules": [{}], "rules_changed": true}`, "CC7.1", false, "have changed since"},
		"MFA is withheld":            {"sys/insight/safeguards", `{"approvals": {"policies": [{}]}, "suspended": {}}`, "CC6.1", false, "lacks the users"},

		"a truncated list":   {"sys/insight/active", `{"identities": {"total": 1001}}`, "CC7.2", true, "active identities is truncated"},
		"evicted alerts":     {"sys/alerts/search", `{"alerts": [{}` + strings.Repeat(", {}", alertsKept) + `]}`, "CC6.2 CC7.3", true, "keeps only 1000"},
		"a young cluster":    {"sys/insight/unused", `{"now": "2026-12-01T00:00:00Z", "uses_known_since": "2026-11-30T00:00:00Z"}`, "CC6.2 CC6.3", true, "less than 90"},
		"an unknown verdict": {"sys/insight/bounds", `{"rules": [{"rule": "old", "unknown": 2}]}`, "CC7.1", true, ""},
		"no scanning":        {"sys/internal/ui/mounts", `{}`, "CC6.1", true, ""},
	} {
		r := gatherWith(t, map[string]string{c.path: c.answer})
		if got := incomplete(t, r); got != c.controls || (r.Coverage.Verdict == assessment.Passed) != c.covered {
			t.Errorf("%s: %q are incomplete, want %q; the coverage is %+v", name, got, c.controls, r.Coverage)
		}
		var text, page strings.Builder
		r.Sheet().Text(&text)
		if err := r.Sheet().HTML(&page); err != nil {
			t.Fatal(err)
		}
		for _, shown := range []string{text.String(), page.String()} {
			if !strings.Contains(shown, c.limit) || strings.Contains(shown, "INCOMPLETE") == c.covered {
				t.Errorf("%s: want %q in\n%s", name, c.limit, shown)
			}
		}
	}
}

// A search that stops early is continued, and the report has the sum.
func TestSearchesAreContinued(t *testing.T) {
	const found = `"uses": [{"operation": "read", "path": "secret/data/a", "times": 2}], "records": [{"type": "response", "outcome": "ok",
		"events": [{"action": "access.grant", "policies": ["roles/admin"]}]}]`
	const stopped = `"more": true, "next_after": "9.n1",
		"coverage": {"verdict": "not-examined", "not_examined": [{"subject": "` + auditlog.Remainder + `", "text": "it stopped"}]}`
	r := gatherWith(t, map[string]string{"sys/audit/search": `{` + found + `, ` + stopped + `}`, "9.n1": `{` + found + `, ` + searched + `}`})
	figures := fmt.Sprint(r.Controls)
	if !strings.Contains(figures, "{secret reads 4}") || !strings.Contains(figures, "{of which admin or root 2}") || incomplete(t, r) != "" {
		t.Errorf("the controls are %s", figures)
	}
	if r.Coverage.Verdict != assessment.Passed || r.Reads.More {
		t.Errorf("the coverage is %+v", r.Coverage)
	}
}

func TestListHasTheCoverageOfItsOwnData(t *testing.T) {
	r := gatherWith(t, map[string]string{"sys/audit/search": `{"node": "n1", "missing": {"n2": "down"}}`})
	if r.ListCoverage("mfa").Verdict != assessment.Passed || r.ListCoverage("denials").Verdict != assessment.NotExamined {
		t.Errorf("got %+v and %+v", r.ListCoverage("mfa"), r.ListCoverage("denials"))
	}
	if empty := r.List("denials").Empty; empty == "None." {
		t.Errorf("an incomplete list says %q", empty)
	}
}
