package oversight

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/ruling"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/rule"
)

// rulesLockKey is the write lock that serializes all changes of rules and exceptions, because one guard covers them.
const rulesLockKey = "rules"

func ruleRoutes() []engine.Route {
	return append([]engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "rules", Summary: "List the compliance rules and their exceptions."}, listRules),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "rules", Writes: true, Together: rulesLockKey,
			Summary: "Write the compliance rules in a file. Each replaces the rule with the same name."}, writeRules),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "rules/rule/{name}", Summary: "Read a compliance rule."}, readRule),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: "rules/rule/{name}", Writes: true, Together: rulesLockKey,
			Summary: "Delete a compliance rule, and revoke its exceptions."}, deleteRule),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "rules/explain/{path...}",
			Summary: "Show which compliance rules apply to a secret, and the result of each."},
			func(c *core.Call, q *secretPath) (out *insight.Explanation, err error) {
				err = queryInRequest(c, func(a *query) (err error) {
					out, err = explain(a, q.Path)
					return err
				})
				return out, err
			}),
	}, exceptionRoutes()...)
}

func describeRules(stored *ruling.Shelf, rules ...*rule.Rule) []insight.StoredRule {
	all := []insight.StoredRule{}
	for _, r := range rules {
		stored := stored.Stored[r.Name]
		all = append(all,
			insight.StoredRule{Name: r.Name, Description: r.Description, Paths: r.Paths, Demands: r.Demands(), OnWrite: r.OnWrite, OnRead: r.OnRead,
				Text: r.Text, Written: stored.Written, By: stored.By})
	}
	return all
}

func listRules(c *core.Call, _ *struct{}) (*insight.Rules, error) {
	stored, err := ruling.Load(c.Tokens.Tx)
	if err != nil {
		return nil, err
	}
	denied, err := deny.For(&c.Tokens)
	return &insight.Rules{Now: c.Now().UTC(), Rules: describeRules(stored, stored.Rules...),
		Exceptions: slices.DeleteFunc(exceptionsIn(stored), func(e rule.Exception) bool { return denied.Secret(string(e.Path)) })}, err
}

type ruleName struct {
	Name string `path:"name" doc:"the name of the rule"`
}

func missing(message, hint string) error {
	return fault.Refuse(conclavev1.Reason_REASON_NOT_FOUND, message, hint)
}

// ruleNamed returns all rules, and the one with a name.
func ruleNamed(c *core.Call, name string) (*ruling.Shelf, *rule.Rule, error) {
	stored, err := ruling.Load(c.Tokens.Tx)
	if err != nil {
		return nil, nil, err
	}
	if stored.Find(name) == nil {
		return nil, nil, missing("no such rule", "see the rules: conclave audit rule list")
	}
	return stored, stored.Find(name), nil
}

func readRule(c *core.Call, q *ruleName) (*insight.StoredRule, error) {
	stored, r, err := ruleNamed(c, q.Name)
	if err != nil {
		return nil, err
	}
	return &describeRules(stored, r)[0], nil
}

// deleteRule also revokes the rule's exceptions, so that a later rule with the same name does not inherit them.
func deleteRule(c *core.Call, q *ruleName) (*struct{}, error) {
	stored, r, err := ruleNamed(c, q.Name)
	if err != nil {
		return nil, err
	}
	if err := ruling.Delete(c.Tokens.Tx, r.Name); err != nil {
		return nil, err
	}
	if err := revokeExceptions(c, stored, r.Name, func(rule.Exception) bool { return true }); err != nil {
		return nil, err
	}
	return nil, surveySoon(c)
}

type rulesWrite struct {
	Text   engine.Text `json:"text" limit:"1MiB" doc:"one or more blocks rule \"NAME\" { … }, in HCL"`
	DryRun engine.Bool `json:"dry_run" doc:"write nothing, and only report what the rules would find"`
}

type rulesWritten struct {
	Rules   []insight.Tally `json:"rules" doc:"the results for the stored secrets"`
	Partial bool            `json:"partial,omitempty" doc:"not all secrets were checked; the next inventory scan checks the rest"`
	// Violations say the same as sys/insight/bounds, so they need its permission.
	Violations []rule.Verdict `json:"violations,omitempty" doc:"with dry_run: the first 20, if the caller may read sys/insight/bounds"`
}

func writeRules(c *core.Call, q *rulesWrite) (*rulesWritten, error) {
	rules, err := rule.Parse([]byte(q.Text))
	if err != nil {
		return nil, &engine.InvalidError{Why: err.Error()}
	}
	stored, err := ruling.Load(c.Tokens.Tx)
	if err != nil {
		return nil, err
	}
	fresh := &rule.Book{Rules: rules, Exceptions: stored.Exceptions}
	others := stored.Where(func(r *rule.Rule) bool { return fresh.Find(r.Name) == nil }).Rules
	if len(others)+len(rules) > rule.MaxRules {
		return nil, engine.Invalid("there would be more than %d rules: delete some, or give one rule several paths", rule.MaxRules)
	}
	var caveats []string
	for i, r := range rules {
		for _, check := range r.Checks() { // a node that cannot parse a stored rule fails all requests for secrets
			if err := c.Rights.CheckKeywords(levels.Rule, string(check)); err != nil {
				return nil, err
			}
		}
		for _, found := range contradictions(r, slices.Concat(others, rules[:i])) {
			if found.LocksOut {
				return nil,
					&engine.InvalidError{Why: found.Why + ", and both deny other reads, so no client could read there: change the paths or the networks of one"}
			}
			caveats = append(caveats, found.Why)
		}
	}
	out := &rulesWritten{}
	err = queryInRequest(c, func(a *query) error {
		j, err := dryRun(a, fresh)
		out.Rules, out.Partial = j.Rules, j.Partial
		if bool(q.DryRun) && c.MayAt("sys/insight/bounds", engine.VerbRead) {
			out.Violations = slices.DeleteFunc(j.Broken.First(20).Rows, func(v rule.Verdict) bool { return a.denied.Secret(v.Path) })
		}
		for _, r := range rules {
			found, failure := ruleWarnings(a.reader, r)
			caveats, err = append(caveats, found...), cmp.Or(err, failure)
		}
		return err
	})
	for _, doubt := range sliceops.First(caveats, maxWarnings) {
		c.Warn("%s", doubt)
	}
	if len(caveats) > maxWarnings {
		c.Warn("there are %d more warnings", len(caveats)-maxWarnings)
	}
	if err != nil || q.DryRun {
		return out, err
	}
	return out, putRules(c, stored, rules)
}

const maxWarnings = 50

// putRules skips unchanged rules, so that CI/CD can write the same file on each run.
func putRules(c *core.Call, stored *ruling.Shelf, rules []*rule.Rule) error {
	by, err := c.Tokens.CallerName()
	if err != nil {
		return err
	}
	changed := false
	for _, r := range rules {
		if old := stored.Find(r.Name); old == nil || old.Text != r.Text {
			if err := ruling.Put(c.Tokens.Tx, r, by); err != nil {
				return err
			}
			changed = true
		}
	}
	if !changed {
		return nil
	}
	c.Timely()
	return surveySoon(c)
}

// surveySoon makes the leader of a large cluster start its next survey now, at the usual throttled speed.
func surveySoon(c *core.Call) error {
	h, err := newReader(c.Context, &c.Tokens).head()
	if err != nil || !h.Due.After(c.Now()) {
		return err
	}
	h.Due = c.Now()
	return heads.Put(c.Tokens.Tx, "", h)
}

func contradictions(r *rule.Rule, others []*rule.Rule) (all []rule.Contradiction) {
	for _, other := range others {
		all = append(all, r.Contradicts(other)...)
	}
	return all
}

// dryRun checks the stored secrets against rules that are not stored yet.
func dryRun(a *query, book *rule.Book) (insight.Judgement, error) {
	s, err := a.survey()
	dirs, failure := directoriesOf(a.reader, book.Rules)
	if err := cmp.Or(err, failure); err != nil {
		return insight.Judgement{}, err
	}
	h, err := newLiveCheck(a, book, s)
	if err == nil {
		err = h.walk(dirs...)
	}
	return h.result(), err
}

// ruleWarnings returns warnings where a rule may not do what its author intends.
func ruleWarnings(l reader, r *rule.Rule) (caveats []string, err error) {
	table, err := l.Mounts.Table()
	if err != nil {
		return nil, err
	}
	for _, p := range r.Paths {
		dirs, err := directoriesOf(l, []*rule.Rule{{Paths: []rule.Pattern{p}}})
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

func explain(a *query, path string) (*insight.Explanation, error) {
	p, item, err := a.find(path)
	if err != nil || p.mount == nil {
		return nil, cmp.Or[error](err, errNoSecretsHere)
	}
	stored, err := ruling.Load(a.Tx)
	if err != nil {
		return nil, err
	}
	rules := stored.For(p.path())
	out := &insight.Explanation{Path: p.path(), Missing: item == nil, Rules: describeRules(stored, rules...), Verdicts: []rule.Verdict{},
		Exceptions: slices.DeleteFunc(exceptionsIn(stored), func(e rule.Exception) bool { return !e.Path.Matches(p.path()) })}
	for i, r := range rules {
		for _, found := range contradictions(r, rules[:i]) {
			out.Notes = append(out.Notes, found.Why)
		}
		if later := r.Unenforced(); later != "" {
			out.Notes = append(out.Notes, later)
		}
	}
	if item != nil && rules != nil {
		s, err := a.survey()
		h, failure := newLiveCheck(a, &stored.Book, s)
		if err := cmp.Or(err, failure); err != nil {
			return nil, err
		}
		if out.Verdicts, err = h.of(p, item); err != nil {
			return nil, err
		}
	}
	out.Basis = a.Basis
	return out, nil
}
