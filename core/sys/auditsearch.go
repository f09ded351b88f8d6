package sys

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/principal"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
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
	After     string       `json:"after" doc:"the next_after of the previous response"`
}

// auditSearchResponse gives the schema its released name.
type auditSearchResponse auditlog.Search

const (
	auditSearchLimit = 1000
	auditSearchMax   = 10_000
)

// setPeriod resolves the times of a request relative to now.
func setPeriod(f *audit.Filter, since, until string, now time.Time) (err error) {
	f.Since, err = parseTime("since", since, now)
	if err != nil {
		return err
	}
	f.Until, err = parseTime("until", until, now)
	return err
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
	log := c.AuditLog()
	if log == nil {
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
	if err := setPeriod(&f, r.Since, r.Until, c.Wall(c.Now)); err != nil {
		return nil, err
	}
	q := auditlog.SearchQuery{Filter: f, Summary: r.Summary != nil && bool(*r.Summary)}
	q.After, err = auditlog.ParseCursor(r.After)
	if err != nil {
		return nil, &engine.InvalidError{Why: err.Error()}
	}
	q.Removed, err = removedLogs(c, f.Since)
	if err != nil {
		return nil, err
	}
	asked := c.Others()
	if !r.AllNodes {
		q.Partial = asked != nil && len(asked.Others()) > 0
		asked = nil
	}
	found, err := askLogs(c, asked, auditlog.Searching, q)
	if err != nil {
		return nil, err
	}
	if why, failed := found.Missing[log.Node()]; failed { // a client without all_nodes does not expect missing
		return nil, fmt.Errorf("searching the audit log: %s", why)
	}
	found.Node = log.Node()
	return (*auditSearchResponse)(found), nil
}
