// Package assessment has the result that incidents, security checks, compliance reports and dry runs share. A result begins with
// everything that must be accounted for, and says which of that was examined.
//
// Invariant: the verdict is Passed only if each expected subject was examined, and none has a finding. It is always derived, so neither a
// caller nor a response can set it.
//
// Start at Of.
package assessment

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// A Verdict sums up a Result.
type Verdict string

const (
	Passed Verdict = "passed"
	// Failed means that something has a finding. Other subjects may not have been examined.
	Failed Verdict = "failed"
	// NotExamined means that nothing has a finding, but something was not examined.
	NotExamined Verdict = "not-examined"
)

// A Note is a finding, or the reason why a subject was not examined.
type Note struct {
	Subject string `json:"subject" doc:"what it is about"`
	Text    string `json:"text" doc:"what is wrong, or why it was not examined; with the next step"`
}

func (n Note) String() string { return n.Subject + ": " + n.Text }

// A Result records what has been examined. Its zero value has examined nothing, like the response of a server that lacks the check.
// A copy must not be changed while the original is in use.
type Result struct {
	begun     bool
	expected  []string
	examined  []string
	findings  []Note
	omissions []Note
}

// Of begins a result that must account for some subjects. Without any, there is nothing to examine, and it has passed.
func Of(subjects ...string) Result {
	r := Result{}
	r.Expect(subjects...)
	return r
}

// Expect adds subjects that must be accounted for.
func (r *Result) Expect(subjects ...string) {
	r.begun = true
	r.expected = appendNew(r.expected, subjects...)
}

// Examined records that subjects were examined. That does not take back a finding or an omission.
func (r *Result) Examined(subjects ...string) {
	r.begun = true
	r.examined = appendNew(r.examined, subjects...)
}

// Fail records a finding about a subject that was examined.
func (r *Result) Fail(subject, format string, args ...any) {
	r.Examined(subject)
	r.findings = appendNew(r.findings, Note{subject, fmt.Sprintf(format, args...)})
}

// Omit records why a subject, or a part of it, was not examined.
func (r *Result) Omit(subject, format string, args ...any) {
	r.begun = true
	r.omissions = appendNew(r.omissions, Note{subject, fmt.Sprintf(format, args...)})
}

// Include adds another result. If that is the zero value, name counts as not examined.
func (r *Result) Include(name string, other Result) {
	if !other.begun {
		r.Expect(name)
		return
	}
	r.Examined(other.examined...)
	r.findings = appendNew(r.findings, other.findings...)
	r.omissions = appendNew(r.omissions, other.Omissions()...)
}

// Verdict sums up the result.
func (r Result) Verdict() Verdict {
	switch {
	case len(r.findings) > 0:
		return Failed
	case len(r.Omissions()) > 0:
		return NotExamined
	}
	return Passed
}

// Covered returns the subjects that were examined completely.
func (r Result) Covered() []string {
	return slices.DeleteFunc(slices.Clone(r.examined), r.omits)
}

// Findings returns what is wrong.
func (r Result) Findings() []Note { return slices.Clone(r.findings) }

// Omissions returns what was not examined, including the expected subjects that nobody has accounted for.
func (r Result) Omissions() []Note {
	if !r.begun {
		return []Note{{"everything", "the check did not run, or the server is too old to say what it has examined"}}
	}
	all := slices.Clone(r.omissions)
	for _, subject := range r.expected {
		if !slices.Contains(r.examined, subject) && !r.omits(subject) {
			all = append(all, Note{subject, "no check has examined it"})
		}
	}
	return all
}

func (r Result) omits(subject string) bool {
	return slices.ContainsFunc(r.omissions, func(n Note) bool { return n.Subject == subject })
}

// NotExamined returns one sentence for each omission.
func (r Result) NotExamined() (sentences []string) {
	for _, n := range r.Omissions() {
		sentences = append(sentences, "Not examined: "+strings.TrimSuffix(n.String(), ".")+".")
	}
	return sentences
}

// Summary is the form of a Result in responses and in the output of commands. Summary.Result restores it.
type Summary struct {
	Verdict     Verdict  `json:"verdict" doc:"passed, failed, or not-examined if nothing has failed but something was not examined"`
	Examined    []string `json:"examined" doc:"what was examined completely"`
	Findings    []Note   `json:"findings,omitempty" doc:"what is wrong"`
	NotExamined []Note   `json:"not_examined" doc:"what was not examined, and why"`
}

// Summary returns the form for a response.
func (r Result) Summary() Summary {
	return Summary{
		Verdict:     r.Verdict(),
		Examined:    append([]string{}, r.Covered()...),
		Findings:    r.Findings(),
		NotExamined: append([]Note{}, r.Omissions()...),
	}
}

// Result derives the result from the lists. A verdict that is missing, or is worse than the lists explain, makes it NotExamined.
func (s Summary) Result() Result {
	if s.Verdict == "" {
		return Result{}
	}
	r := Result{begun: true, examined: slices.Clone(s.Examined), findings: slices.Clone(s.Findings), omissions: slices.Clone(s.NotExamined)}
	if s.Verdict != Passed && r.Verdict() == Passed {
		r.Omit("the response", "it has the verdict %q, and no reason for that", s.Verdict)
	}
	return r
}

// MarshalJSON encodes the Summary.
func (r Result) MarshalJSON() ([]byte, error) { return json.Marshal(r.Summary()) }

// UnmarshalJSON decodes a Summary.
func (r *Result) UnmarshalJSON(text []byte) error {
	var s Summary
	if err := json.Unmarshal(text, &s); err != nil {
		return err
	}
	*r = s.Result()
	return nil
}

func appendNew[T comparable](all []T, more ...T) []T {
	for _, one := range more {
		if !slices.Contains(all, one) {
			all = append(all, one)
		}
	}
	return all
}
