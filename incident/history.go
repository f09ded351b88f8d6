package incident

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file reads the audit logs of all nodes.

// incomplete begins each sentence about audit records that could not be examined.
const incomplete = "The list of changes is incomplete: "

const (
	maxExamined = 200_000 // records
	pageSize    = 200
)

// A history is audit records of all nodes, the oldest first.
type history struct {
	records []audit.Brief
	last    map[string]uint64 // by node
	gaps    []string          // why records are missing
}

// A filter has parameters of auditlog.RecordsPath.
type filter map[string]any

// readHistory returns the records since a time that match a filter.
func readHistory(ctx context.Context, api API, since time.Time, f filter) history {
	h := history{last: map[string]uint64{}}
	for after, more := "", true; more; more = after != "" {
		query := filter{"since": since.Format(time.RFC3339), "after": after, "limit": pageSize}
		maps.Copy(query, f)
		var page auditlog.Records
		if err := api.Do(ctx, engine.VerbRead, auditlog.RecordsPath, query, &page); err != nil {
			h.gaps = append(h.gaps, "reading "+auditlog.RecordsPath+" has failed: "+err.Error())
			break
		}
		for _, n := range page.Nodes {
			h.last[n.ID] = 0
		}
		h.gaps = append(h.gaps, sliceops.Strings(page.Result().Omissions())...)
		h.records = append(h.records, page.Records...)
		if len(h.records) > maxExamined {
			h.gaps = append(h.gaps, "the period has too many records, so choose a later --since")
			break
		}
		after = page.Next
	}
	for _, r := range h.records {
		h.last[r.Node] = max(h.last[r.Node], r.Seq)
	}
	slices.Reverse(h.records)
	h.gaps = sliceops.SortedSet(h.gaps)
	return h
}

// history is readHistory, and records its gaps as omissions.
func (p *planner) history(since time.Time, f filter) history {
	h := readHistory(p.ctx, p.api, since, f)
	for _, gap := range h.gaps {
		p.omit(subjectWrites, "%s%s.", incomplete, gap)
	}
	p.lacksRecords = p.lacksRecords || len(h.gaps) > 0
	return h
}

// A move is that of a mount. Its paths end in a slash.
type move struct {
	at       time.Time
	from, to string
}

// moves are in the order of their times.
type moves []move

func movesIn(records []audit.Brief) (all moves) {
	for _, r := range records {
		for _, e := range r.Events {
			if e.Target != "sys/remount" {
				continue
			}
			paths := map[string]string{"from": "/"}
			for _, c := range e.Changes {
				paths[c.Field] = strings.Trim(c.To, "/") + "/"
			}
			all = append(all, move{r.Time, paths["from"], paths["to"]})
		}
	}
	return all
}

// currentPath returns where an API path of some time is now.
func (all moves) currentPath(path string, at time.Time) string {
	for _, m := range all {
		if rest, moved := strings.CutPrefix(path, m.from); moved && !m.at.Before(at) {
			path = m.to + rest
		}
	}
	return path
}

// current returns the name that an identity of some time has now.
func (all moves) current(name string, at time.Time) string {
	return strings.TrimPrefix(all.currentPath("auth/"+name, at), "auth/")
}

// former returns the names that an identity had before the moves.
func (all moves) former(name string) (names []string) {
	for _, m := range slices.Backward(all) {
		if rest, moved := strings.CutPrefix("auth/"+name, strings.ToLower(m.to)); moved {
			name = strings.TrimPrefix(m.from, "auth/") + rest
			names = append(names, name)
		}
	}
	return names
}

// rename gives the identities in some records their current names.
func (all moves) rename(records []audit.Brief) {
	for n := range records {
		r := &records[n]
		r.User = all.current(r.User, r.Time)
		for i, e := range r.Events {
			for u := range e.Undo {
				e.Undo[u].Creates = all.current(e.Undo[u].Creates, r.Time)
			}
			if e.Kind == auditevent.User || e.Kind == auditevent.Role {
				r.Events[i].Target = all.current(e.Target, r.Time)
			}
		}
	}
}
