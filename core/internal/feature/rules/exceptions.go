package rules

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/feature/insight/reports"
	"github.com/conclave-secrets/conclave/core/ruling"
	"github.com/conclave-secrets/conclave/core/timed"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/rule"
)

// exceptionRoutes returns the routes for exceptions to rules. They have their own paths, so that a policy can allow making exceptions
// without allowing changes to the rules.
func exceptionRoutes() []engine.Route {
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "rules/exceptions/{name}", Writes: true, Together: rulesLockKey,
			Summary: "Add a temporary exception to a compliance rule."}, addException),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: "rules/exceptions/{name}/{id}", Writes: true, Together: rulesLockKey,
			Summary: "Revoke an exception before it expires. It stays in the list as evidence."}, revokeException),
	}
}

const (
	maxExceptions    = 2000 // including expired and revoked ones
	maxHolding       = 200  // active ones per rule, because a request may check them all
	maxExceptionText = 512  // bytes
	maxExceptionTTL  = 366 * 24 * time.Hour
)

type addExceptionRequest struct {
	ruleNameRequest
	Path   engine.Text    `json:"path" doc:"path of the secrets, with the mount; + matches one segment, and a trailing * any text"`
	Checks engine.Strings `json:"checks" doc:"the checks of the rule to waive, such as max_age; default: all"`
	Reason engine.Text    `json:"reason" doc:"why the secrets cannot comply yet"`
	Owner  engine.Text    `json:"owner" doc:"who is responsible for it"`
	Until  engine.Text    `json:"until" doc:"when it expires, within a year: a time such as 2027-01-31T12:00:00Z, or a duration such as 30d"`
}

func (q *addExceptionRequest) newException(r *rule.Rule, now time.Time) (*rule.Exception, error) {
	path, err := rule.ParsePattern(string(q.Path))
	if err != nil {
		return nil, engine.Invalid("%v", err)
	}
	until, err := timed.ParseEnd("until", string(q.Until), now)
	if err != nil {
		return nil, err
	}
	e := &rule.Exception{Rule: r.Name, Path: path, Reason: strings.TrimSpace(string(q.Reason)), Owner: strings.TrimSpace(string(q.Owner)),
		Made: now, Until: until}
	for _, text := range []string{e.Reason, e.Owner} {
		if text == "" || len(text) > maxExceptionText || strings.ContainsFunc(text, unicode.IsControl) {
			return nil, engine.Invalid("an exception needs a reason and an owner, each one line of 1 to 512 bytes")
		}
	}
	for _, c := range r.Checks() {
		if slices.Contains(q.Checks, string(c)) {
			e.Checks = append(e.Checks, c)
		}
	}
	switch {
	case slices.ContainsFunc(q.Checks, func(c string) bool { return !slices.Contains(e.Checks, rule.Check(c)) }):
		return nil, engine.Invalid("the rule has no such check: it has %v", r.Checks())
	case e.Until.Sub(now) > maxExceptionTTL:
		return nil, engine.Invalid("an exception must expire within a year: choose an earlier time, and add a new exception then")
	case !slices.ContainsFunc(r.Paths, path.Overlaps):
		return nil, engine.Invalid("the rule does not apply at this path, which must begin with the mount: it applies at %v", r.Paths)
	}
	return e, nil
}

func addException(c *core.Call, q *addExceptionRequest) (*rule.Exception, error) {
	stored, r, err := findRule(c, q.Name)
	if err != nil {
		return nil, err
	}
	c.Timely()
	e, err := q.newException(r, c.Now().UTC())
	if err != nil {
		return nil, err
	}
	if denied, err := deny.For(&c.Tokens); err != nil || denied.Secret(string(e.Path)) {
		return nil, cmp.Or(err, deny.ErrSecret)
	}
	all, holding := reports.ExceptionsIn(stored), 0
	for _, other := range all {
		e.ID = other.ID
		if other.Rule == r.Name && other.Holds(e.Made) {
			holding++
		}
	}
	e.ID++
	if e.By, err = c.Tokens.CallerName(); err != nil {
		return nil, err
	}
	if holding >= maxHolding || len(all) >= maxExceptions {
		return nil, engine.Invalid("the limits are %d active exceptions per rule, and %d in total within 400 days: change the paths of the rule instead",
			maxHolding, maxExceptions)
	}
	if err := ruling.PutExceptions(c.Tokens.Tx, r.Name, append(stored.Exceptions[r.Name], *e)); err != nil {
		return e, err
	}
	return e, reports.SurveySoon(c)
}

type exceptionID struct {
	ruleNameRequest
	ID string `path:"id" doc:"the id of the exception"`
}

func revokeException(c *core.Call, q *exceptionID) (*struct{}, error) {
	stored, err := ruling.Load(c.Tokens.Tx)
	denied, failure := deny.For(&c.Tokens)
	meant := func(e rule.Exception) bool { return strconv.Itoa(e.ID) == q.ID && !denied.Secret(string(e.Path)) }
	if err := cmp.Or(err, failure); err != nil {
		return nil, err
	} else if !slices.ContainsFunc(stored.Exceptions[q.Name], meant) {
		return nil, errNotFound("the rule has no such exception", "see the exceptions: conclave audit rule exception list")
	}
	if err := revokeExceptions(c, stored, q.Name, meant); err != nil {
		return nil, err
	}
	return nil, reports.SurveySoon(c)
}

func revokeExceptions(c *core.Call, stored *ruling.Shelf, name string, meant func(rule.Exception) bool) error {
	c.Timely()
	by, err := c.Tokens.CallerName()
	if err != nil {
		return err
	}
	all := stored.Exceptions[name]
	for i, e := range all {
		if e.Holds(c.Now()) && meant(e) {
			all[i].Until, all[i].EndedBy = c.Now().UTC(), by
		}
	}
	return ruling.PutExceptions(c.Tokens.Tx, name, all)
}
