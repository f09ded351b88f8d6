package auditlog

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/internal/format/sheet"
)

// Status says whether the hash chain of each node's log verifies.
type Status struct {
	Chains []Chain `json:"nodes"`
}

// Running reports whether a node is still verifying its log.
func (s *Status) Running() bool {
	return slices.ContainsFunc(s.Chains, func(c Chain) bool { return c.Running })
}

// Oldest returns when the oldest of the results was checked, or zero.
func (s *Status) Oldest() (oldest time.Time) {
	for _, c := range s.Chains {
		if !c.Checked.IsZero() && (oldest.IsZero() || c.Checked.Before(oldest)) {
			oldest = c.Checked
		}
	}
	return oldest
}

// Sheet has one row for each node.
func (s *Status) Sheet() *sheet.Sheet {
	out := &sheet.Sheet{Title: "Audit logs"}
	t := out.Add("", "", "node", "hash chain", "records", "anchors matched", "checked", "problem")
	for _, c := range s.Chains {
		t.Row(c.Name, string(c.State), c.Records, c.Anchored, c.Checked, cmp.Or(c.Fault, c.Error))
	}
	return out
}

// A ChainState is the result of a verification.
type ChainState string

// The states.
const (
	Verified ChainState = "verified"
	Broken   ChainState = "broken"
	Pending  ChainState = "pending" // the first verification is in progress
	Unknown  ChainState = "unknown" // the node did not respond, or could not read its log
)

// A Chain is the hash chain of one node's log.
type Chain struct {
	Node
	State    ChainState `json:"state" doc:"verified, broken, pending, or unknown with an error"`
	Checked  time.Time  `json:"checked_at,omitzero" doc:"when the verification began"`
	Running  bool       `json:"running,omitempty" doc:"a newer verification is in progress"`
	Records  uint64     `json:"records" doc:"intact ones"`
	Anchored int        `json:"anchors_matched"`
	Faults   int        `json:"faults"`
	Fault    string     `json:"first_fault,omitempty"`
}

// A VerifyQuery asks each node to verify its log.
type VerifyQuery struct {
	Anchors map[string][]audit.Head // by node id
	Fresh   bool
}

// Verifying waits just long enough for a small log.
var Verifying = Topic[VerifyQuery, audit.Verification]{"audit-verify", 100 * time.Millisecond,
	func(ctx context.Context, l *audit.Log, q VerifyQuery) (audit.Verification, error) {
		return l.Verification(ctx, q.Anchors[l.Node()], q.Fresh), nil
	}}

// Merge lists the nodes' results.
func (VerifyQuery) Merge(replies []Reply[audit.Verification]) *Status {
	out := &Status{}
	for _, r := range replies {
		v := r.Answer
		c := Chain{Node: r.Node, State: Verified, Checked: v.Began, Running: v.Running, Records: v.Report.Records, Anchored: v.Report.Anchored,
			Faults: v.Report.FaultCount}
		switch {
		case r.Error != "":
			c.State = Unknown
		case len(v.Report.Faults) > 0:
			c.State, c.Fault = Broken, v.Report.Faults[0].Error()
		case v.Failure != "":
			c.State, c.Error = Unknown, v.Failure
		case v.Began.IsZero():
			c.State = Pending
		}
		out.Chains = append(out.Chains, c)
	}
	return out
}
