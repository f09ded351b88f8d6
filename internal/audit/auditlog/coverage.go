package auditlog

import (
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
)

// This file has the one rule for what a search has covered. Each node's log is a subject, and counts as examined only if the node says
// that it lacks nothing.

// The subjects of omissions that a client can make up for with further requests.
const (
	// OtherLogs stands for the nodes that a search without all_nodes does not ask.
	OtherLogs = "the audit logs of the other nodes"
	// Remainder is what a search has left for the request with its next_after.
	Remainder = "the rest of the period"
)

// anyLog is the subject of an omission for which an older server names no node.
const anyLog = "the audit logs"

// LogOf returns the subject that stands for a node's log.
func LogOf(name string) string { return "the audit log of " + name }

// A RemovedLog is the log of a former member, with records of the period. No search reaches it: its newest files were never archived,
// so nothing links its anchors to those that were.
type RemovedLog struct {
	Name  string
	Until time.Time // of its last anchor
}

// An account collects what the nodes' answers cover.
type account struct {
	assessment.Result
	begins time.Time // see Records.Begins
}

func newAccount(removed []RemovedLog) *account {
	a := &account{Result: assessment.Of()}
	for _, log := range removed {
		a.Omit(LogOf(log.Name), "the node was removed, and has records until %s or later; 'conclave audit query FILE' searches a copy of its files",
			stamp(log.Until))
		a.lacksBefore(log.Until)
	}
	return a
}

// addNode expects a node's log, and reports whether the node has responded.
func (a *account) addNode(n Node) bool {
	a.Expect(LogOf(n.Name))
	if n.Error != "" {
		a.Omit(LogOf(n.Name), "the node did not respond, or could not search it: %s", n.Error)
	}
	return n.Error == ""
}

// addAnswer adds what a node says about its own log.
func (a *account) addAnswer(n Node, c audit.Coverage, begins time.Time, damaged int) {
	log := LogOf(n.Name)
	a.Examined(log)
	a.lacksBefore(begins)
	for _, gap := range c.Gaps {
		a.Omit(log, "records from before %s are missing, because %s", stamp(gap.Before), gap.Why)
	}
	if !c.Known {
		a.Omit(log, "the node runs a release before 0.7.0, which does not read archived files or notice missing ones: upgrade it")
	}
	if damaged > 0 {
		a.omitDamage(log)
	}
}

func (a *account) omitDamage(subject string) {
	a.Omit(subject, "damaged lines may hide records: run 'conclave audit status'")
}

func (a *account) lacksBefore(t time.Time) {
	if t.After(a.begins) {
		a.begins = t
	}
}

// resultOf returns a response's coverage, or derives it from the fields that servers before 0.7.0 have. It is never better than those
// fields.
func resultOf(coverage assessment.Summary, nodes Nodes, begins time.Time, damaged int) assessment.Result {
	older := coverage.Verdict == ""
	if older && len(nodes) == 0 {
		return assessment.Result{}
	}
	a := &account{Result: coverage.Result()}
	for _, n := range nodes {
		if (older || n.Error != "") && a.addNode(n) {
			a.Examined(LogOf(n.Name))
		}
	}
	if !older && a.Verdict() != assessment.Passed {
		return a.Result
	}
	if !begins.IsZero() {
		a.Omit(anyLog, "%s", NotSearched(begins))
	}
	if damaged > 0 {
		a.omitDamage(anyLog)
	}
	return a.Result
}

// Without returns a result without the omissions of some subjects, for a client that has made up for them.
func Without(r assessment.Result, subjects ...string) assessment.Result {
	out := assessment.Of()
	out.Examined(r.Covered()...)
	for _, note := range r.Omissions() {
		if !slices.Contains(subjects, note.Subject) {
			out.Omit(note.Subject, "%s", note.Text)
		}
	}
	return out
}

// NotSearched explains Records.Begins. The coverage of a response has the exact cause.
func NotSearched(begins time.Time) string {
	return "some audit records from before " + stamp(begins) +
		" were archived or deleted, or are on a removed node; 'conclave audit query FILE' searches their files"
}

func stamp(t time.Time) string { return humanize.Stamp(t.Truncate(time.Second)) }
