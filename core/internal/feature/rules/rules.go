package rules

import (
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/feature/insight/reports"
	"github.com/conclave-secrets/conclave/core/ruling"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/rule"
)

// rulesLockKey serializes all changes of rules and exceptions. They share one revision, so concurrent changes would conflict at
// commit.
const rulesLockKey = "rules"

// Routes returns the routes below sys/rules.
func Routes() []engine.Route {
	return append([]engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "rules", Summary: "List the compliance rules and their exceptions."}, listRules),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "rules", Writes: true, Together: rulesLockKey,
			Summary: "Write the compliance rules in a file. Each replaces the rule with the same name."}, writeRules),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "rules/rule/{name}", Summary: "Read a compliance rule."}, readRule),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: "rules/rule/{name}", Writes: true, Together: rulesLockKey,
			Summary: "Delete a compliance rule, and revoke its exceptions."}, deleteRule),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "rules/explain/{path...}",
			Summary: "Show which compliance rules apply to a secret, and the result of each."},
			explainRules),
	}, exceptionRoutes()...)
}

func listRules(c *core.Call, _ *struct{}) (*insight.Rules, error) {
	stored, err := ruling.Load(c.Tokens.Tx)
	if err != nil {
		return nil, err
	}
	denied, err := deny.For(&c.Tokens)
	return &insight.Rules{Now: c.Now().UTC(), Rules: reports.DescribeRules(stored, stored.Rules...),
		Exceptions: slices.DeleteFunc(reports.ExceptionsIn(stored), func(e rule.Exception) bool { return denied.Secret(string(e.Path)) })}, err
}

type ruleNameRequest struct {
	Name string `path:"name" doc:"the name of the rule"`
}

func errNotFound(message, hint string) error {
	return fault.Refuse(conclavev1.Reason_REASON_NOT_FOUND, message, hint)
}

// findRule returns the stored rule set, and the rule in it that is called name.
func findRule(c *core.Call, name string) (*ruling.Shelf, *rule.Rule, error) {
	stored, err := ruling.Load(c.Tokens.Tx)
	if err != nil {
		return nil, nil, err
	}
	if stored.Find(name) == nil {
		return nil, nil, errNotFound("no such rule", "see the rules: conclave audit rule list")
	}
	return stored, stored.Find(name), nil
}

func readRule(c *core.Call, q *ruleNameRequest) (*insight.StoredRule, error) {
	stored, r, err := findRule(c, q.Name)
	if err != nil {
		return nil, err
	}
	return &reports.DescribeRules(stored, r)[0], nil
}

// deleteRule also revokes the rule's exceptions, so that a later rule with the same name does not inherit them.
func deleteRule(c *core.Call, q *ruleNameRequest) (*struct{}, error) {
	stored, r, err := findRule(c, q.Name)
	if err != nil {
		return nil, err
	}
	if err := ruling.Delete(c.Tokens.Tx, r.Name); err != nil {
		return nil, err
	}
	if err := revokeExceptions(c, stored, r.Name, func(rule.Exception) bool { return true }); err != nil {
		return nil, err
	}
	return nil, reports.SurveySoon(c)
}

type writeRulesRequest struct {
	Text   engine.Text `json:"text" limit:"1MiB" doc:"one or more blocks rule \"NAME\" { … }, in HCL"`
	DryRun engine.Bool `json:"dry_run" doc:"write nothing, and only report what the rules would find"`
}

type writeRulesResponse struct {
	Rules   []insight.Tally `json:"rules" doc:"the results for the stored secrets"`
	Partial bool            `json:"partial,omitempty" doc:"not all secrets were checked; the next inventory scan checks the rest"`
	// Violations reveal the same as the report sys/insight/bounds, so the caller needs permission for that report.
	Violations []rule.Verdict `json:"violations,omitempty" doc:"with dry_run: the first 20, if the caller may read sys/insight/bounds"`
}

func writeRules(c *core.Call, q *writeRulesRequest) (*writeRulesResponse, error) {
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
		for _, found := range reports.Contradictions(r, slices.Concat(others, rules[:i])) {
			if found.LocksOut {
				return nil,
					&engine.InvalidError{Why: found.Why + ", and both deny other reads, so no client could read there: change the paths or the networks of one"}
			}
			caveats = append(caveats, found.Why)
		}
	}
	trial, err := reports.TryRules(c, fresh)
	if err != nil {
		return nil, err
	}
	out := &writeRulesResponse{Rules: trial.Rules, Partial: trial.Partial}
	if bool(q.DryRun) && c.MayAt("sys/insight/bounds", engine.VerbRead) {
		out.Violations = trial.Examples
	}
	caveats = append(caveats, trial.Warnings...)
	for _, doubt := range sliceops.First(caveats, maxWarnings) {
		c.Warn("%s", doubt)
	}
	if len(caveats) > maxWarnings {
		c.Warn("there are %d more warnings", len(caveats)-maxWarnings)
	}
	if q.DryRun {
		return out, nil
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
	return reports.SurveySoon(c)
}

type explainRulesRequest struct {
	Path string `path:"path" doc:"path of a secret or role, such as secret/app/db or database/static-creds/web"`
}

func explainRules(c *core.Call, q *explainRulesRequest) (*insight.Explanation, error) {
	return reports.ExplainRules(c, q.Path)
}
