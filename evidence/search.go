package evidence

import (
	"net/url"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
)

// A Search is a summary of the audit logs of all nodes.
type Search struct {
	Uses    []audit.Use       `json:"uses"`
	Back    time.Time         `json:"back_to,omitzero"`
	Begins  time.Time         `json:"begins_at,omitzero"`
	More    bool              `json:"more"`
	Damaged int               `json:"damaged"`
	Missing map[string]string `json:"missing,omitempty"`
}

// maxFound bounds the memory for the records or uses of one search.
const maxFound = 200_000

// searchLogs searches the whole period in the logs of all nodes, with as many requests as that takes.
func (g *collector) searchLogs(p part, what string, query url.Values) *auditlog.Search {
	query.Set("all_nodes", "true")
	query.Set("since", g.Since.Format(time.RFC3339))
	s := read[auditlog.Search](g, auditlog.SearchPath, what, query, p)
	if s == nil {
		return nil
	}
	s.Continue(func(query url.Values, out *auditlog.Search) error { return g.ask(auditlog.SearchPath, query, out) }, query, maxFound)
	g.include(p, s.Result(), recordsMissing)
	return s
}

func (g *collector) search(p part, operation string, outcome audit.Outcome) *Search {
	s := g.searchLogs(p, "the audit logs", url.Values{"summary": {"true"}, "operation": {operation}, "outcome": {string(outcome)}})
	if s == nil {
		return nil
	}
	return &Search{Uses: s.Uses, Back: s.BackTo(), Begins: s.Begins, More: s.More, Damaged: s.Damaged, Missing: s.Missing}
}
