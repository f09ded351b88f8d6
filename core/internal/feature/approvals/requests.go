package approvals

import (
	"cmp"
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/approval"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Routes returns the system mount's routes for approvals.
func Routes() []engine.Route {
	change := func(name, summary string) engine.Route {
		return engine.Route{Verb: engine.VerbWrite, Path: core.ApprovalsPath + name, Writes: true, Filtered: true, Lane: "accessor", Summary: summary}
	}
	return slices.Concat([]engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: core.ApprovalsPath + "requests", Filtered: true,
			Summary: "List the approval requests that the caller has made or may approve."}, listRequests),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: core.ApprovalsPath + "request", Filtered: true,
			Summary: "Read an approval request."}, readRequest),
		core.NewRoute(change("authorize", "Approve a request."), voteHandler(approvals.Approve)),
		core.NewRoute(change("refuse", "Reject a request."), voteHandler(approvals.Refuse)),
		core.NewRoute(change("withdraw", "Withdraw a request, or revoke the temporary access that it granted."), withdrawRequest),
	}, temporaryAccessRoutes(), configRoutes())
}

func describeVote(p *approvals.Party) approval.Vote {
	return approval.Vote{EntityID: p.Entity, EntityName: p.Name, Who: p.Who, At: p.At, Comment: p.Comment}
}

// A requestViewer decides which approval requests the caller may see: their own, and those that they may approve.
type requestViewer struct {
	c        *core.Call
	t        *tokens.Tx
	party    *approvals.Party // nil: the token has no entity
	oversees bool
}

func newRequestViewer(c *core.Call) (v requestViewer, err error) {
	v = requestViewer{c: c, t: &c.Tokens, oversees: c.SudoAt(c.Path)}
	if v.t.Who.Token.Person != nil {
		v.party, err = approvals.Caller(v.t)
	}
	return v, err
}

func (v requestViewer) isParty(p *approvals.Party) (bool, error) {
	if v.party == nil {
		return false, nil
	}
	return v.party.Is(v.t, p)
}

// describeIfVisible returns an approval request as responses show it, or nil if the caller may not see it.
func (v requestViewer) describeIfVisible(r *approvals.Request) (*approval.Request, error) {
	own, err := v.isParty(&r.Asker)
	judges := !own && r.Concerns(v.t.Who.Token.ActsAs())
	if err != nil || !own && !judges && !v.oversees {
		return nil, err
	}
	approvers, err := approvals.Count(v.t, r)
	if err != nil {
		return nil, err
	}
	out := &approval.Request{Operation: r.Operation, Path: r.Path, Data: r.Shown,
		Entity: approval.Entity{ID: r.Asker.Entity, Name: r.Asker.Name}, Authorizations: []approval.Vote{},
		Accessor: r.ID, State: approval.Waiting, Policy: r.Policy, Who: r.Asker.Who, Reason: r.Reason, Asked: r.Asker.At, Until: r.Expires,
		Needs: approvals.Demands(r.Needs), Wrapped: r.Wrapped, Own: own}
	for _, c := range r.Needs {
		out.Factors = append(out.Factors, approval.Factor{Control: c, Has: approvers.In(c)})
	}
	votes := r.Votes // once access is granted, its approvals are no longer recounted
	if r.Given.IsZero() {
		votes = nil
		for _, a := range approvers {
			votes = append(votes, a.Party)
		}
	}
	for _, vote := range votes {
		voted, err := v.isParty(&vote)
		if err != nil {
			return nil, err
		}
		out.Authorizations, judges = append(out.Authorizations, describeVote(&vote)), judges && !voted
	}
	switch {
	case r.Refusal != nil:
		out.State, out.Refusal = approval.Refused, new(describeVote(r.Refusal))
	case !r.Given.IsZero():
		out.State, out.Approved = approval.Given, true
	case r.Policy == "" && approvers.MeetAll(r.Needs):
		out.State, out.Approved = approval.Approved, true
	default:
		out.Yours = judges
	}
	if r.Policy != "" && (!own || out.State == approval.Given) {
		out.Opens, err = rulesOfPolicy(v.c, r.Policy)
	}
	return out, err
}

func listRequests(c *core.Call, _ *struct{}) (*approval.Requests, error) {
	v, err := newRequestViewer(c)
	if err != nil {
		return nil, err
	}
	all, err := approvals.All(v.t.Tx)
	out := &approval.Requests{All: []*approval.Request{}}
	for _, r := range all {
		shown, err := v.describeIfVisible(r)
		if err != nil {
			return nil, err
		}
		if shown != nil {
			out.All = append(out.All, shown)
		}
	}
	return out, err
}

type requestID struct {
	Accessor string `json:"accessor" doc:"the id of the request; if it has a wrapping token, that token's accessor"`
}

type reasonField struct {
	Reason string `json:"reason" doc:"the reason, instead of the header X-Conclave-Reason"`
}

// setCallerReason validates the reason in the request body, and uses it in place of one from a header.
func (e reasonField) setCallerReason(c *core.Call) error {
	caller := &c.Tokens.Caller
	caller.Reason = cmp.Or(e.Reason, caller.Reason)
	return caller.CheckReason()
}

// findVisible returns the approval request with this id, both as it is stored and as responses show it. It fails if the caller may not
// see it.
func (n requestID) findVisible(c *core.Call) (*approvals.Request, *approval.Request, error) {
	c.ShowInLog("accessor", "reason", "approved", "state", "who", "request_path", "request_operation", "policy", "until")
	r, err := approvals.Find(c.Tokens.Tx, n.Accessor)
	if err != nil {
		return nil, nil, err
	}
	if r == nil {
		return nil, nil, errNoSuchRequest()
	}
	shown, err := describeForCaller(c, r)
	return r, shown, err
}

func describeForCaller(c *core.Call, r *approvals.Request) (*approval.Request, error) {
	v, err := newRequestViewer(c)
	if err != nil {
		return nil, err
	}
	shown, err := v.describeIfVisible(r)
	if err == nil && shown == nil {
		return nil, errNoSuchRequest()
	}
	return shown, err
}

func errNoSuchRequest() error {
	return fault.Refuse(conclavev1.Reason_REASON_NOT_FOUND, "no such approval request: it has expired or was completed, or you are not one of its approvers",
		"see those that concern you: conclave approval list")
}

func readRequest(c *core.Call, q *requestID) (*approval.Request, error) {
	_, shown, err := q.findVisible(c)
	return shown, err
}

type voteRequest struct {
	requestID
	reasonField
}

func voteHandler(cast func(*tokens.Tx, *approvals.Request) error) func(*core.Call, *voteRequest) (*approval.Request, error) {
	return func(c *core.Call, q *voteRequest) (*approval.Request, error) {
		r, _, err := q.findVisible(c)
		if err != nil {
			return nil, err
		}
		if err := q.setCallerReason(c); err != nil {
			return nil, err
		}
		if err := cast(&c.Tokens, r); err != nil {
			return nil, err
		}
		return describeForCaller(c, r)
	}
}

// withdrawRequest cancels an approval request. An approver may cancel it only after access was granted. Before that, the approver must
// reject it, which notifies the requester.
func withdrawRequest(c *core.Call, q *requestID) (*struct{}, error) {
	r, shown, err := q.findVisible(c)
	switch {
	case err != nil:
		return nil, err
	case !shown.Own && shown.State != approval.Given && !c.SudoAt(c.Path):
		return nil, &engine.DeniedError{Why: "permission denied: only the requester can withdraw a request; you can reject it"}
	}
	return nil, approvals.End(c.Tokens.Tx, r)
}
