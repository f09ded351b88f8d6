package evidence

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
)

// A Control is one requirement of a framework, with what the cluster shows about it.
type Control struct {
	ID       string   `json:"id"`
	Title    string   `json:"title"`
	Note     string   `json:"note,omitempty"`
	Evidence []Figure `json:"evidence"`
	Gaps     []string `json:"gaps"`
	// Unmeasured says what is unknown. So a control without gaps is not necessarily met.
	Unmeasured []string `json:"not_measured"`
	Lists      []string `json:"lists"` // see Report.List
	// Assessment has the verdict. Gaps and Unmeasured are the texts of its findings and omissions.
	Assessment assessment.Summary `json:"assessment"`
}

// A Figure is one count.
type Figure struct {
	What  string `json:"what"`
	Count int    `json:"count"`
}

// assess sets the controls, and the coverage of the parts that they are based on.
func (r *Report) assess(f *Framework) {
	r.Controls = nil
	var parts []part
	for _, c := range f.controls {
		r.Controls = append(r.Controls, r.assessControl(c))
		for _, t := range c.topics {
			parts = appendNew(parts, partsOf(t)...)
		}
	}
	r.Coverage = r.resultOf(parts).Summary()
}

func (r *Report) assessControl(c control) Control {
	out := Control{ID: c.id, Title: c.title, Evidence: []Figure{}, Gaps: []string{}, Unmeasured: []string{}, Lists: []string{}}
	var result assessment.Result
	for _, t := range c.topics {
		a := assessor{Report: r, control: &out, result: &result, topic: topics[t].name}
		for _, p := range partsOf(t) {
			a.account(p)
		}
		topics[t].assess(a)
		result.Examined(a.topic)
		out.Lists = append(out.Lists, topics[t].lists...)
	}
	for _, finding := range result.Findings() {
		out.Gaps = append(out.Gaps, finding.Text)
	}
	for _, omission := range result.Omissions() {
		out.Unmeasured = appendNew(out.Unmeasured, omission.Text)
	}
	out.Assessment = result.Summary()
	return out
}

// partsOf returns the parts behind a topic's figures and lists.
func partsOf(t topic) []part {
	parts := slices.Clone(topics[t].parts)
	for _, name := range topics[t].lists {
		parts = appendNew(parts, findList(name).parts...)
	}
	return parts
}

// An assessor adds one topic to a control.
type assessor struct {
	*Report
	control *Control
	result  *assessment.Result
	topic   string
}

// account makes the topic as incomplete as a part that it is based on.
func (a assessor) account(p part) {
	var caveats []string
	if c := a.parts[p]; c != nil {
		caveats = c.caveats
	}
	if len(caveats) == 0 && a.resultOf([]part{p}).Verdict() != assessment.Passed {
		caveats = []string{partMissing}
	}
	for _, caveat := range caveats {
		a.unknown("%s", caveat)
	}
}

func (a assessor) count(what string, n int) {
	a.control.Evidence = append(a.control.Evidence, Figure{what, n})
}

// gap adds a gap unless n is 0. The examples are names of what it concerns.
func (a assessor) gap(n int, noun, problem string, examples ...string) {
	if n == 0 {
		return
	}
	text := humanize.Count(n, noun) + " " + problem
	examples = slices.Compact(examples)
	if len(examples) > 3 {
		examples = append(examples[:3:3], "and others")
	}
	if len(examples) > 0 {
		text += ": " + strings.Join(examples, ", ")
	}
	a.fail(text + ".")
}

func (a assessor) fail(text string) { a.result.Fail(a.topic, "%s", text) }

func (a assessor) unknown(format string, args ...any) { a.result.Omit(a.topic, format, args...) }

// has returns present, and notes a missing part.
func (a assessor) has(present bool) bool {
	if !present {
		a.unknown(partMissing)
	}
	return present
}
