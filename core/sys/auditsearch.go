package sys

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/inquiry"
	"github.com/conclave-secrets/conclave/core/internal/principal"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
)

type auditSearchRequest struct {
	Path      string       `json:"path" doc:"only this path or secret, such as app/db; * matches any text, + one segment"`
	Who       string       `json:"who" doc:"only callers with this display name, or this part of it after a dash, such as bob; * matches any text"`
	Operation string       `json:"operation" doc:"only this operation: read, list, create, update, patch, delete, match"`
	Outcome   string       `json:"outcome" doc:"only this outcome: ok, denied, failed, unknown"`
	RequestID string       `json:"request_id" doc:"only the request of this id"`
	ValueHash string       `json:"value_hash" doc:"only requests that sent or received the value with this hash; see sys/audit-hash"`
	Event     string       `json:"event" doc:"only records with such an event: actions such as access.grant, categories such as login, or all; separated by commas"`
	Target    string       `json:"target" doc:"only events with this target, group or policy, such as userpass/ann or admin; * matches any text"`
	Since     string       `json:"since" doc:"start of the period: a time such as 2026-03-01T12:00:00Z, or how long ago, such as 24h"`
	Until     string       `json:"until" doc:"end of the period: a time, or how long ago"`
	Limit     *engine.Int  `json:"limit" doc:"maximum number of records; default 1000, at most 10000"`
	Summary   *engine.Bool `json:"summary" doc:"return a summary instead of the records: who did what, how often, since when and why"`
	AllNodes  engine.Bool  `json:"all_nodes" doc:"search the logs of the other nodes, too"`
}

type auditSearchResponse struct {
	Node    string            `json:"node" doc:"the responding node; each node has its own log"`
	Records []audit.Brief     `json:"records" doc:"the newest first"`
	Uses    []audit.Use       `json:"uses" doc:"with summary; the latest first"`
	Back    *time.Time        `json:"back_to" doc:"the oldest time that the search reached"`
	More    bool              `json:"more" doc:"the search stopped early, at its limit or after 10 seconds"`
	Damaged int               `json:"damaged" doc:"how many lines of the log cannot be read"`
	Begins  time.Time         `json:"begins_at,omitzero" doc:"set if records of the period before this time were archived or deleted, or are on a removed node"`
	Missing map[string]string `json:"missing,omitempty" doc:"with all_nodes: the ids of the nodes whose logs were not searched, and why"`
}

const (
	auditSearchLimit = 1000
	auditSearchMax   = 10_000
)

// An auditQuery is the input of a search. Its filter has no times, because relative times would differ each time the handler is
// rerun.
type auditQuery struct {
	filter              audit.Filter
	since, until        string
	summary, everywhere bool
}

// within returns the filter with its times resolved relative to now.
func (q auditQuery) within(now time.Time) (f audit.Filter, err error) {
	f = q.filter
	if f.Since, err = parseTime("since", q.since, now); err != nil {
		return f, err
	}
	f.Until, err = parseTime("until", q.until, now)
	return f, err
}

// parseTime parses a time, or a duration before now. "" is the zero time.
func parseTime(field, text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return t, nil
	}
	ago, err := engine.ParseDuration(text)
	if err != nil || ago < 0 {
		return time.Time{}, &engine.InvalidError{Why: field + " must be a time such as 2026-03-01T12:00:00Z, or how long ago, such as 24h"}
	}
	return now.Add(-ago), nil
}

func checkEventFilter(f audit.Filter) error {
	if len(f.Event)+len(f.Target) > maxAuditFilter {
		return engine.Invalid("event and target must have at most %d bytes together", maxAuditFilter)
	}
	if err := auditevent.Check(f.Event); err != nil {
		return &engine.InvalidError{Why: err.Error()}
	}
	return nil
}

// nameInAuditLog translates any name of an identity into the one that its records have.
func nameInAuditLog(c *core.Call, who string) (string, error) {
	if who == "" || strings.Contains(who, "*") || audit.IsHash(who) {
		return who, nil
	}
	d, err := principal.Load(&c.Tokens, "")
	if err != nil {
		return "", err
	}
	if best, _ := d.Find(who); len(best) == 1 && best[0].Exact() && len(best[0].Members) > 0 { // the audit log does not record roles
		return "", principal.Several(best[0].Members)
	}
	return d.InAuditLog(who), nil
}

func searchAudit(c *core.Call, r *auditSearchRequest) (*auditSearchResponse, error) {
	node, find := c.SearchAudit()
	if find == nil {
		return nil, engine.Invalid("this node has no audit log to search")
	}
	f := audit.Filter{Path: r.Path, Who: r.Who, Operation: r.Operation, Outcome: audit.Outcome(r.Outcome), RequestID: r.RequestID,
		Value: r.ValueHash, Limit: auditSearchLimit, Event: r.Event, Target: r.Target}
	if r.Limit != nil {
		f.Limit = int(*r.Limit)
	}
	if f.Limit < 1 || f.Limit > auditSearchMax {
		return nil, engine.Invalid("limit must be from 1 to 10000")
	}
	if f.Outcome != "" && !slices.Contains(audit.Outcomes(), f.Outcome) {
		return nil, engine.Invalid("outcome must be ok, denied, failed or unknown")
	}
	if f.Value != "" && !audit.IsHash(f.Value) {
		return nil, engine.Invalid("value_hash is not an audit hash: compute one with sys/audit-hash")
	}
	err := checkEventFilter(f)
	if err != nil {
		return nil, err
	}
	if f.Who, err = nameInAuditLog(c, f.Who); err != nil {
		return nil, err
	}
	question := auditQuery{f, r.Since, r.Until, r.Summary != nil && bool(*r.Summary), bool(r.AllNodes)}
	within, err := question.within(c.Wall(c.Now))
	if err != nil {
		return nil, err
	}
	others := c.Others()
	out, err := engine.Work(c.Call, question, func(ctx context.Context, q auditQuery) (*auditSearchResponse, error) {
		var (
			replies []inquiry.Reply[*audit.Found]
			asking  sync.WaitGroup
		)
		if q.everywhere {
			asking.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, core.AuditSearchTime+2*time.Second)
				defer cancel()
				replies = inquiry.Ask[*audit.Found](ctx, others, core.AuditTopic, core.AuditInquiry{Filter: within, Summary: q.summary})
			})
		}
		found, err := find(ctx, within, q.summary)
		asking.Wait()
		if err != nil {
			return nil, err
		}
		missing := map[string]string{}
		for _, r := range replies {
			if r.Err != nil {
				missing[r.Node] = r.Err.Error()
			} else {
				r.Answer.Records = within.WithEvents(r.Answer.Records)
				found.Join(r.Answer, within.Limit)
			}
		}
		out := &auditSearchResponse{Node: node, Records: found.Records, Uses: found.Uses, More: found.More, Damaged: found.Damaged, Missing: missing,
			Begins: found.Begins}
		if !found.Back.IsZero() {
			out.Back = &found.Back
		}
		return out, nil
	})
	if err != nil {
		return nil, err
	}
	return out, afterRemovedLogs(c, within.Since, &out.Begins)
}
