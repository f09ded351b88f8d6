package insight

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/sheet"
	"github.com/conclave-secrets/conclave/rule"
)

// Bounds lists the violations of compliance rules.
type Bounds struct {
	Basis
	Judgement
	Outdated bool `json:"rules_changed,omitempty" doc:"rules or exceptions have changed since the inventory scan"`
}

// A Judgement is the result of checking many secrets against the rules.
type Judgement struct {
	Rules    []Tally            `json:"rules"`
	Broken   List[rule.Verdict] `json:"violations" doc:"sorted by path"`
	Excepted List[rule.Verdict] `json:"excepted"`
	Seen     int                `json:"looked_at" doc:"the number of secrets checked"`
	Unruled  int                `json:"without_rule" doc:"secrets to which no rule applies"`
	Partial  bool               `json:"partial,omitempty" doc:"not all secrets were checked"`
}

// A Tally counts the secrets to which a rule applies. Each counts once, by its worst verdict.
type Tally struct {
	Rule     string `json:"rule"`
	Demands  string `json:"demands" doc:"what the rule requires, in words"`
	Secrets  int    `json:"secrets"`
	Broken   int    `json:"broken" doc:"the number of secrets that violate it"`
	Excepted int    `json:"excepted"`
	Unknown  int    `json:"unknown"`
}

func (a *Bounds) Sheet() *sheet.Sheet {
	s := a.sheet("Violations")
	t := s.Add("Rules", "There are no rules, so nothing was checked. 'conclave audit rule write' adds one.", "rule", "secrets",
		"out of bounds", "excepted", "not known", "demands")
	if a.Pending {
		t.Empty = "Nothing has been checked yet."
	}
	if a.Outdated {
		s.Note("Rules or exceptions have changed since that inventory scan.")
	}
	if len(a.Rules) == 0 {
		return s
	}
	for _, r := range a.Rules {
		t.Row(r.Rule, r.Secrets, r.Broken, r.Excepted, r.Unknown, r.Demands)
	}
	t.Say("Rules apply to %d of %s.", a.Seen-a.Unruled, humanize.Count(a.Seen, "secret"))
	if a.Partial {
		t.Say("Not all secrets were checked: choose a deeper path.")
	}
	a.Broken.fill(s.Add("Violations", "None.", "secret", "rule", "check", "why", "owner"), func(v rule.Verdict) []any {
		return []any{sheet.Secret(v.Path), v.Rule, string(v.Check), v.Why, v.Owner}
	})
	if a.Excepted.Total > 0 {
		a.Excepted.fill(s.Add("Allowed by an exception", "", "secret", "rule", "why", "exception", "until"), func(v rule.Verdict) []any {
			return []any{sheet.Secret(v.Path), v.Rule, v.Why, v.Exception, v.Until}
		})
	}
	return s
}

// verdicts adds a table of the verdicts on one secret.
func verdicts(s *sheet.Sheet, title, empty string, all []rule.Verdict) {
	t := s.Add(title, empty, "rule", "check", "verdict", "why")
	for _, v := range all {
		if v.Outcome == rule.Excepted {
			v.Why += fmt.Sprintf("; exception %d allows that until %s", v.Exception, humanize.ShortStamp(v.Until))
		}
		t.Row(v.Rule, string(v.Check), string(v.Outcome), v.Why)
	}
}

// A StoredRule is a rule in the cluster.
type StoredRule struct {
	Name        string         `json:"name"`
	Description string         `json:"description,omitempty"`
	Paths       []rule.Pattern `json:"paths"`
	Demands     string         `json:"demands"`
	OnWrite     rule.Action    `json:"on_write,omitempty"`
	OnRead      rule.Action    `json:"on_read,omitempty"`
	Text        string         `json:"text"`
	Written     time.Time      `json:"written"`
	By          string         `json:"by" doc:"the caller's display name in the audit log"`
}

// Rules are rules and their exceptions.
type Rules struct {
	Now        time.Time        `json:"now"`
	Rules      []StoredRule     `json:"rules"`
	Exceptions []rule.Exception `json:"exceptions" doc:"including those that expired or were revoked within 400 days"`
}

func (a *Rules) Sheet() *sheet.Sheet {
	s := &sheet.Sheet{Title: "Rules"}
	a.addRules(s, "", "There are no rules. 'conclave audit rule write' adds one.")
	return s
}

func (a *Rules) addRules(s *sheet.Sheet, title, empty string) {
	t := s.Add(title, empty, "rule", "paths", "demands", "on write", "on read", "written", "by")
	for _, r := range a.Rules {
		t.Row(r.Name, words(r.Paths), r.Demands, string(r.OnWrite), string(r.OnRead), r.Written, r.By)
	}
}

// ExceptionSheet lists the exceptions that were in effect at any time after since.
func (a *Rules) ExceptionSheet(since time.Time) *sheet.Sheet {
	s := &sheet.Sheet{Title: "Exceptions"}
	a.addExceptions(s, "", since)
	return s
}

func (a *Rules) addExceptions(s *sheet.Sheet, title string, since time.Time) {
	t := s.Add(title, "There are no exceptions.", "id", "rule", "path", "checks", "state", "until", "owner", "made by", "reason")
	for _, e := range a.Exceptions {
		state := "holds"
		if e.EndedBy != "" {
			state = "ended by " + e.EndedBy
		} else if !e.Holds(a.Now) {
			state = "ended"
		}
		if e.Holds(since) {
			t.Row(e.ID, e.Rule, string(e.Path), cmp.Or(words(e.Checks), "all"), state, e.Until, e.Owner, e.By, e.Reason)
		}
	}
}

func words[T ~string](all []T) string {
	texts := make([]string, len(all))
	for i, one := range all {
		texts[i] = string(one)
	}
	return strings.Join(texts, " ")
}

// An Explanation lists the rules that apply to one path, and their results.
type Explanation struct {
	Basis
	Path       string           `json:"path"`
	Missing    bool             `json:"missing,omitempty" doc:"no secret exists at the path"`
	Rules      []StoredRule     `json:"rules" doc:"the rules that apply"`
	Verdicts   []rule.Verdict   `json:"verdicts"`
	Exceptions []rule.Exception `json:"exceptions" doc:"for the path, including expired and revoked ones"`
	Notes      []string         `json:"notes,omitempty" doc:"conflicts between rules, and checks that do not apply to writes"`
}

func (a *Explanation) Sheet() *sheet.Sheet {
	s := a.sheet("Rules for " + a.Path)
	applying := &Rules{a.Now, a.Rules, a.Exceptions}
	applying.addRules(s, "Rules for "+a.Path, "No rule applies.")
	if len(a.Rules) > 0 {
		verdicts(s, "Verdicts", "There is no secret at this path.", a.Verdicts)
		applying.addExceptions(s, "Exceptions", time.Time{})
	}
	for _, note := range a.Notes {
		s.Note("%s.", strings.ToUpper(note[:1])+note[1:])
	}
	return s
}
