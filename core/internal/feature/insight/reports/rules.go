package reports

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/ruling"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/rule"
)

// This file evaluates compliance rules for the routes of the feature rules.

// A Trial is the result of a dry run: the violations that new rules would find in the stored secrets.
type Trial struct {
	insight.Judgement
	Examples []rule.Verdict // of the first violations, those that the caller may see
	Warnings []string       // where a rule may not do what its author intends
}

// maxExamples is the number of violations that a trial shows.
const maxExamples = 20

// TryRules checks the stored secrets against a set of rules, without storing those rules.
func TryRules(c *core.Call, book *rule.Book) (trial Trial, _ error) {
	err := queryInRequest(c, func(a *reportQuery) (err error) {
		trial.Judgement, err = dryRunRules(a, book)
		if err != nil {
			return err
		}
		trial.Examples = slices.DeleteFunc(trial.Broken.First(maxExamples).Rows, func(v rule.Verdict) bool { return a.denied.Secret(v.Path) })
		for _, r := range book.Rules {
			found, err := ruleWarnings(a.storeReader, r)
			if err != nil {
				return err
			}
			trial.Warnings = append(trial.Warnings, found...)
		}
		return nil
	})
	return trial, err
}

// ExplainRules returns the rules that apply to a secret, and the result of each.
func ExplainRules(c *core.Call, path string) (out *insight.Explanation, _ error) {
	err := queryInRequest(c, func(a *reportQuery) (err error) {
		out, err = explainRulesForSecret(a, path)
		return err
	})
	return out, err
}

// DescribeRules returns rules as responses show them.
func DescribeRules(stored *ruling.Shelf, rules ...*rule.Rule) []insight.StoredRule {
	all := []insight.StoredRule{}
	for _, r := range rules {
		stored := stored.Stored[r.Name]
		all = append(all,
			insight.StoredRule{Name: r.Name, Description: r.Description, Paths: r.Paths, Demands: r.Demands(), OnWrite: r.OnWrite, OnRead: r.OnRead,
				Text: r.Text, Written: stored.Written, By: stored.By})
	}
	return all
}

// SurveySoon makes the leader of a large cluster start its next survey now, at the usual throttled speed.
func SurveySoon(c *core.Call) error {
	h, err := newStoreReader(c.Context, &c.Tokens).readSurveyHeader()
	if err != nil || !h.Due.After(c.Now()) {
		return err
	}
	h.Due = c.Now()
	return heads.Put(c.Tokens.Tx, "", h)
}

// Contradictions returns the conflicts between a compliance rule and the other rules.
func Contradictions(r *rule.Rule, others []*rule.Rule) (all []rule.Contradiction) {
	for _, other := range others {
		all = append(all, r.Contradicts(other)...)
	}
	return all
}

// dryRunRules checks the stored secrets against rules that are not stored yet.
func dryRunRules(a *reportQuery, book *rule.Book) (insight.Judgement, error) {
	s, err := a.currentSurvey()
	dirs, failure := directoriesCoveredBy(a.storeReader, book.Rules)
	if err := cmp.Or(err, failure); err != nil {
		return insight.Judgement{}, err
	}
	h, err := newInRequestRuleCheck(a, book, s)
	if err == nil {
		err = h.checkDirectories(dirs...)
	}
	return h.result(), err
}

// ruleWarnings returns warnings where a rule may not do what its author intends.
func ruleWarnings(l storeReader, r *rule.Rule) (caveats []string, err error) {
	table, err := l.Mounts.Table()
	if err != nil {
		return nil, err
	}
	for _, p := range r.Paths {
		dirs, err := directoriesCoveredBy(l, []*rule.Rule{{Paths: []rule.Pattern{p}}})
		if err != nil {
			return nil, err
		}
		if len(dirs) == 0 {
			caveats = append(caveats,
				fmt.Sprintf("the path %s of the rule %s is not in the mount of a secret engine: begin it with the mount, such as secret/", p, r.Name))
		} else if m, rest := table.Find(string(p)); m != nil && m.KeepsItems() {
			if name := m.ItemAt(rest); name != "" && name != rest {
				caveats = append(caveats,
					fmt.Sprintf("the rule %s names secrets, and not paths of the API: for %s you probably mean %s", r.Name, p, m.Path+name))
			}
		}
	}
	if later := r.Unenforced(); later != "" {
		caveats = append(caveats, later)
	}
	return caveats, nil
}

func explainRulesForSecret(a *reportQuery, path string) (*insight.Explanation, error) {
	p, item, err := a.findItem(path)
	if err != nil || p.mount == nil {
		return nil, cmp.Or[error](err, errNoSecretsHere)
	}
	stored, err := ruling.Load(a.Tx)
	if err != nil {
		return nil, err
	}
	rules := stored.For(p.path())
	out := &insight.Explanation{Path: p.path(), Missing: item == nil, Rules: DescribeRules(stored, rules...), Verdicts: []rule.Verdict{},
		Exceptions: slices.DeleteFunc(ExceptionsIn(stored), func(e rule.Exception) bool { return !e.Path.Matches(p.path()) })}
	for i, r := range rules {
		for _, found := range Contradictions(r, rules[:i]) {
			out.Notes = append(out.Notes, found.Why)
		}
		if later := r.Unenforced(); later != "" {
			out.Notes = append(out.Notes, later)
		}
	}
	if item != nil && rules != nil {
		s, err := a.currentSurvey()
		h, failure := newInRequestRuleCheck(a, &stored.Book, s)
		if err := cmp.Or(err, failure); err != nil {
			return nil, err
		}
		if out.Verdicts, err = h.checkSecret(p, item); err != nil {
			return nil, err
		}
	}
	out.Basis = a.Basis
	return out, nil
}

// ExceptionsIn returns all exceptions, the oldest first.
func ExceptionsIn(stored *ruling.Shelf) []rule.Exception {
	all := []rule.Exception{}
	for _, some := range stored.Exceptions {
		all = append(all, some...)
	}
	slices.SortFunc(all, func(a, b rule.Exception) int { return cmp.Compare(a.ID, b.ID) })
	return all
}
