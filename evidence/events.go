package evidence

import (
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/sheet"
)

// eventLog has the audit records with events that change access, from all nodes.
type eventLog struct {
	Records []audit.Brief     `json:"records"` // newest first
	Back    time.Time         `json:"back_to,omitzero"`
	Begins  time.Time         `json:"begins_at,omitzero"`
	More    bool              `json:"more"`
	Damaged int               `json:"damaged"`
	Missing map[string]string `json:"missing,omitempty"`
}

// reportedEvents leaves out logins and credentials, which are too many to list.
const reportedEvents = "access,approval,policy,review," + string(auditevent.ClusterRestore)

func (g *collector) events() {
	actions := reportedEvents
	if g.KeyHolders != nil { // an earlier release rejects this category
		actions += "," + auditevent.SealOpen.Category()
	}
	s := g.searchLogs(eventsPart, string(eventsPart), url.Values{"event": {actions}, "limit": {"10000"}})
	if s == nil {
		return
	}
	l := &eventLog{Records: s.Records, Back: s.BackTo(), Begins: s.Begins, More: s.More, Damaged: s.Damaged, Missing: s.Missing}
	g.Events = l
	answered := map[string]bool{}
	for _, r := range l.Records {
		answered[r.RequestID] = answered[r.RequestID] || r.Type == string(audit.TypeResponse)
	}
	// A request record announces events, and its response confirms them. So one that remains has failed, or its node has crashed.
	l.Records = where(l.Records, func(r audit.Brief) bool {
		return len(r.Events) > 0 && (r.Type != string(audit.TypeRequest) || !answered[r.RequestID])
	})
}

// eachEvent visits the events of some actions or categories.
func (l *eventLog) eachEvent(actions string, visit func(audit.Brief, auditevent.Event)) {
	for _, r := range l.Records {
		for _, e := range r.Events {
			if e.Match(actions, "") {
				visit(r, e)
			}
		}
	}
}

func (r *Report) eventList(actions string) *sheet.Section {
	if r.Events == nil {
		return nil
	}
	t := &sheet.Section{Columns: []string{"time", "who", "action", "target", "what happened", "outcome"}}
	r.Events.eachEvent(actions, func(record audit.Brief, e auditevent.Event) {
		if record.Outcome == "" {
			record.Outcome = "not confirmed"
		}
		t.Row(record.Time, e.Actor, string(e.Action), e.Target, e.String(), record.Outcome)
	})
	return t
}

// accessChanges counts who got access, and says where the audit logs cannot tell.
func (a assessor) accessChanges() {
	a.noteUntyped()
	if !a.has(a.Events != nil) {
		return
	}
	count := func(actions string, wanted func(auditevent.Event) bool) (n int) {
		a.Events.eachEvent(actions, func(r audit.Brief, e auditevent.Event) {
			if r.Outcome != "" && (wanted == nil || wanted(e)) {
				n++
			}
		})
		return n
	}
	a.count("roles and policies granted", count(string(auditevent.AccessGrant), nil))
	a.count("of which admin or root", count(string(auditevent.AccessGrant), func(e auditevent.Event) bool {
		return slices.Contains(e.Policies, projects.AdminPolicy) || slices.Contains(e.Policies, "root")
	}))
	a.count("roles and policies removed", count(string(auditevent.AccessRemove), nil))
	a.count("changes to policies", count("policy", nil))
	if n := count(string(auditevent.ClusterRestore), nil); n > 0 {
		a.unknown("The period has %s of a snapshot, which can change access without an event for each user.", humanize.Count(n, "restore"))
	}
}

// noteUntyped notes the changes whose records have no events. Those records also lack the caller's display name.
func (a assessor) noteUntyped() {
	if !a.has(a.Writes != nil && a.Deletions != nil) {
		return
	}
	untyped := 0
	for _, u := range usesOf(func(path string) bool { return administers(path) || approving(path) }, a.Writes, a.Deletions) {
		if u.Who != "" && u.User == "" && !strings.HasPrefix(u.Path, "auth/token/revoke") {
			untyped += u.Times
		}
	}
	if untyped > 0 {
		a.unknown("A release before 0.5.0 recorded %s. Its records do not say who got access.", humanize.Count(untyped, "administrative change"))
	}
}
