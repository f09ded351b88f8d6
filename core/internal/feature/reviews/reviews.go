// Package reviews has the routes of the access review, which list each grant and store a reviewer's decision about it.
//
// Invariant: the review has no permission to change access. It revokes a grant by sending the ordinary request that removes it,
// with the reviewer's token, and stores the decision only once the grant is gone.
//
// Start at Routes.
package reviews

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/regrant"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/review"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Routes returns the routes of the system mount. They need sudo, so that no older wildcard policy gains them.
func Routes() []engine.Route {
	all := []engine.Route{core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: review.Base + "decisions", Sudo: true,
		Summary: "List the decisions of access reviews."}, listDecisions)}
	for _, scope := range [][2]string{{review.Base, "."}, {review.Base + "projects/{project}/", " of a project's role."}} {
		all = append(all,
			core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: scope[0] + "grants", Sudo: true,
				Summary: "List each grant" + scope[1]}, list),
			core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: scope[0] + "confirm", Sudo: true, Writes: true, Lane: "id",
				Summary: "Confirm a grant" + scope[1]}, confirm),
			core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: scope[0] + "revoke", Sudo: true, Writes: true, Together: review.Base,
				Summary: "Revoke a grant" + scope[1], Description: "The caller also needs the permission to remove the grant directly."}, revoke))
	}
	return all
}

type scope struct {
	Project string `path:"project" optional:"true" doc:"the project"`
}

type listRequest struct {
	scope
	Due    engine.Bool `json:"due" doc:"only the grants that nobody has confirmed within 90 days"`
	Search string      `json:"search" doc:"only the grants whose holder, policies or group contain this text"`
	Limit  engine.Int  `json:"limit" doc:"maximum number of grants; default 1000, at most 10000"`
	After  string      `json:"after" doc:"the next_after of the previous page"`
}

func list(c *core.Call, q *listRequest) (*review.Grants, error) {
	limit := int(cmp.Or(q.Limit, 1000))
	if limit < 1 || limit > review.MaxPage {
		return nil, engine.Invalid("limit must be from 1 to %d", review.MaxPage)
	}
	all, err := grantsOf(c, q.Project)
	if err != nil {
		return nil, err
	}
	out := &review.Grants{Rows: []review.Grant{}, Total: len(all)}
	afterID, afterHolder, _ := strings.Cut(q.After, ".")
	marks := map[string][]string{}
	for _, g := range all {
		if err := addConfirmation(c, &g, marks); err != nil {
			return nil, err
		}
		if g.Due {
			out.Due++
		}
		text := strings.ToLower(strings.Join(slices.Concat([]string{g.Holder, g.Policy, g.Group}, g.Gives, g.Logins), "\n"))
		switch {
		case cmp.Or(strings.Compare(g.Holder, afterHolder), strings.Compare(g.ID, afterID)) <= 0:
		case bool(q.Due) && !g.Due, !strings.Contains(text, strings.ToLower(q.Search)):
		case len(out.Rows) < limit:
			out.Rows = append(out.Rows, g.Grant)
		default:
			out.Next = out.Rows[limit-1].ID + "." + out.Rows[limit-1].Holder
		}
	}
	return out, nil
}

// addConfirmation ignores a confirmation if the grant was given again since, or gives more than the reviewer saw. marks caches regrant.Marked.
func addConfirmation(c *core.Call, g *grant, marks map[string][]string) error {
	confirmed, err := regrant.Decisions.Peek(c.Tokens.Tx, string(review.Confirmed)+g.ID)
	g.Due = true
	if err != nil || confirmed == nil {
		return err
	}
	if _, known := marks[g.key.Record]; !known {
		if marks[g.key.Record], err = regrant.Marked(c.Tokens.Tx, g.key.Record); err != nil {
			return err
		}
	}
	revoked, err := regrant.Decisions.Peek(c.Tokens.Tx, string(review.Revoked)+g.ID)
	restored := revoked != nil && revoked.At.After(confirmed.At) // a restore brings a grant back without a mark
	widened := slices.ContainsFunc(g.Gives, func(name string) bool { return !slices.Contains(confirmed.Gives, name) })
	if !restored && !widened && !slices.Contains(marks[g.key.Record], g.ID) {
		g.Confirmed, g.Due = confirmed, c.Now().Sub(confirmed.At) > review.Interval
	}
	return err
}

type decisionRequest struct {
	scope
	ID   string `json:"id" doc:"of the grant"`
	Note string `json:"note" doc:"why; one line of at most 512 bytes"`
}

// find returns the grant that a request names, or nil.
func (q *decisionRequest) find(c *core.Call) (*grant, error) {
	if c.View.FeatureLevel() < levels.Requesters {
		return nil, engine.Invalid("a node of an earlier release cannot store the decision: upgrade all nodes first")
	}
	if (txn.Caller{Reason: q.Note}).CheckReason() != nil {
		return nil, engine.Invalid("the note must be one line of at most 512 bytes")
	}
	all, err := grantsOf(c, q.Project)
	if i := slices.IndexFunc(all, func(g grant) bool { return g.ID == q.ID }); i >= 0 && err == nil {
		if all[i].record != nil {
			_, err = c.Row(all[i].record)
		}
		return &all[i], err
	}
	return nil, err
}

func errUnknown() error {
	return fault.Refuse(conclavev1.Reason_REASON_NOT_FOUND, "no grant in this review has this id: it may have been removed",
		"see the grants and their ids: conclave audit review list")
}

func confirm(c *core.Call, q *decisionRequest) (*review.Decision, error) {
	g, err := q.find(c)
	switch {
	case err != nil:
		return nil, err
	case g == nil:
		return nil, errUnknown()
	case g.Own:
		return nil, &engine.DeniedError{Why: "permission denied: this is your own access, so another reviewer must confirm it"}
	}
	if err := regrant.Clear(c.Tokens.Tx, g.key.Record, g.ID); err != nil {
		return nil, err
	}
	return q.store(c, g.Grant, review.Confirmed)
}

// A removal is a grant that the request has removed.
type removal struct {
	review.Grant
	keptByTokens bool
}

func revoke(c *core.Call, q *decisionRequest) (*review.Decision, error) {
	removed := engine.Memory[removal](c.Call)
	g, err := q.find(c)
	switch {
	case err != nil:
		return nil, err
	case g == nil && removed.ID == "":
		return nil, errUnknown()
	case g == nil:
		if removed.keptByTokens {
			c.Warn("tokens from earlier logins keep the policy until they expire; to revoke them now, suspend the identity")
		}
		if len(removed.Restricts) > 0 {
			c.Warn("this also lifted restrictions (%s), so %s may have more access than before: apply them again if they are still needed",
				strings.Join(removed.Restricts, "; "), removed.Holder)
		}
		return q.store(c, removed.Grant, review.Revoked)
	case g.Own:
		return nil, &engine.DeniedError{Why: "permission denied: this is your own access, so another reviewer must revoke it"}
	case removed.ID != "":
		return nil, fault.Refuse(conclavev1.Reason_REASON_CONFLICT, "the grant exists again after its removal", "see who granted it: conclave audit query --event access")
	}
	path, fields := g.removal()
	body, err := json.Marshal(fields)
	if err != nil {
		return nil, err
	}
	return nil, c.WriteAsCaller(core.Write{Path: path, Body: body}, func() { *removed = removal{g.Grant, g.record != nil} })
}

func (q *decisionRequest) store(c *core.Call, g review.Grant, v review.Verdict) (*review.Decision, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	c.Dated = true
	d := &review.Decision{Subject: g.Subject, Gives: g.Gives, Verdict: v, By: reviewerName(c, table), At: c.Now().UTC(),
		Note: cmp.Or(q.Note, c.Tokens.Caller.Reason)}
	return d, regrant.Decisions.Put(c.Tokens.Tx, string(v)+g.ID, d)
}

func listDecisions(c *core.Call, _ *struct{}) (*review.Decisions, error) {
	denied, err := filterOf(c)
	if err != nil {
		return nil, err
	}
	out := &review.Decisions{Rows: []review.Decision{}}
	err = regrant.Decisions.Each(c.Tokens.Tx, func(d *review.Decision) error {
		hidden := denied.Account(d.Holder) || denied.Read("auth/"+d.Holder) ||
			d.Kind != auditevent.User && denied.Read("identity/"+string(d.Kind)+"/name/"+d.Holder)
		if !hidden {
			out.Rows = append(out.Rows, *d)
		}
		return nil
	})
	slices.SortFunc(out.Rows, func(a, b review.Decision) int { return cmp.Or(b.At.Compare(a.At), strings.Compare(a.ID, b.ID)) })
	return out, err
}
