// Package approvalroutes has the routes below sys/control-group, with which users list, approve, reject and withdraw approval
// requests, and request temporary access. Package approvals has the logic. Start at Routes.
//
// Most routes need no capability of their own: the groups in a policy rule decide who may approve. sudo on a route lets a user
// see and cancel all requests, but never approve one.
package approvalroutes

import (
	"cmp"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Routes returns the system mount's routes for approvals.
func Routes() []engine.Route {
	change := func(name, summary string) engine.Route {
		return engine.Route{Verb: engine.VerbWrite, Path: core.ApprovalsPath + name, Writes: true, Filtered: true, Lane: "accessor", Summary: summary}
	}
	return slices.Concat([]engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: core.ApprovalsPath + "requests", Filtered: true,
			Summary: "List the approval requests that the caller has made or may approve."}, list),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: core.ApprovalsPath + "request", Filtered: true,
			Summary: "Read an approval request."}, read),
		core.NewRoute(change("authorize", "Approve a request."), vote(approvals.Approve)),
		core.NewRoute(change("refuse", "Reject a request."), vote(approvals.Refuse)),
		core.NewRoute(change("withdraw", "Withdraw a request, or revoke the temporary access that it granted."), withdraw),
	}, accessRoutes(), configRoutes())
}

// The states of a request.
const (
	Waiting  = approvals.Waiting
	Approved = "approved" // it can be executed
	Refused  = approvals.Refused
	Given    = approvals.Given // the temporary access is active
)

// A Request is an approval request as responses show it. The first fields are Vault's.
type Request struct {
	Approved       bool          `json:"approved"`
	Operation      string        `json:"request_operation,omitempty"`
	Path           string        `json:"request_path,omitempty"`
	Data           engine.Object `json:"request_data,omitempty" doc:"its fields, without values that may be secrets"`
	Entity         Entity        `json:"request_entity"`
	Authorizations []Vote        `json:"authorizations" doc:"the approvals that are currently valid"`

	Accessor string    `json:"accessor"`
	State    string    `json:"state" doc:"waiting, approved, refused or given"`
	Policy   string    `json:"policy,omitempty" doc:"the requested policy, if this is a request for temporary access"`
	Who      string    `json:"who" doc:"the requester"`
	Reason   string    `json:"reason"`
	Asked    time.Time `json:"asked"`
	Until    time.Time `json:"until" doc:"when the request, or the granted access, expires"`
	Needs    string    `json:"needs" doc:"the required approvals, in words"`
	Factors  []Factor  `json:"factors"`
	Refusal  *Vote     `json:"refusal,omitempty"`
	Wrapped  bool      `json:"wrapped" doc:"true: unwrap its wrapping token to execute it; false: send it again"`
	Own      bool      `json:"own" doc:"the caller is the requester"`
	Yours    bool      `json:"waits_for_caller" doc:"it is pending, and the caller may approve it and has not"`
	Opens    []Rule    `json:"opens,omitempty" doc:"the current rules of the requested policy; the requester sees them once it is granted"`
}

// What describes what is requested, in words.
func (r Request) What() string { return approvals.Describe(r.Policy, r.Operation, r.Path) }

// An Entity is the requester.
type Entity struct {
	ID   string `json:"id"`
	Name string `json:"name"`
}

// A Vote is an approval or a rejection.
type Vote struct {
	EntityID   string    `json:"entity_id"`
	EntityName string    `json:"entity_name"`
	Who        string    `json:"who"`
	At         time.Time `json:"at"`
	Comment    string    `json:"comment,omitempty"`
}

func voteOf(p *approvals.Party) Vote { return Vote{p.Entity, p.Name, p.Who, p.At, p.Comment} }

// A Factor is a control group factor with its approvals so far.
type Factor struct {
	policy.Control
	Has int `json:"has"`
}

// Requests is the response that lists approval requests.
type Requests struct {
	All []*Request `json:"requests"`
}

// A viewer is the caller, who sees their own requests and those that they may approve.
type viewer struct {
	c        *core.Call
	t        *tokens.Tx
	party    *approvals.Party // nil: the token has no entity
	oversees bool
}

func viewerOf(c *core.Call) (v viewer, err error) {
	v = viewer{c: c, t: &c.Tokens, oversees: c.SudoAt(c.Path)}
	if v.t.Who.Token.Person != nil {
		v.party, err = approvals.Caller(v.t)
	}
	return v, err
}

func (v viewer) is(p *approvals.Party) (bool, error) {
	if v.party == nil {
		return false, nil
	}
	return v.party.Is(v.t, p)
}

// show returns nil for a request that the viewer may not see.
func (v viewer) show(r *approvals.Request) (*Request, error) {
	own, err := v.is(&r.Asker)
	judges := !own && r.Concerns(v.t.Who.Token.ActsAs())
	if err != nil || !own && !judges && !v.oversees {
		return nil, err
	}
	approvers, err := approvals.Count(v.t, r)
	if err != nil {
		return nil, err
	}
	out := &Request{Operation: r.Operation, Path: r.Path, Data: r.Shown, Entity: Entity{r.Asker.Entity, r.Asker.Name}, Authorizations: []Vote{},
		Accessor: r.ID, State: Waiting, Policy: r.Policy, Who: r.Asker.Who, Reason: r.Reason, Asked: r.Asker.At, Until: r.Expires,
		Needs: approvals.Demands(r.Needs), Wrapped: r.Wrapped, Own: own}
	for _, c := range r.Needs {
		out.Factors = append(out.Factors, Factor{c, approvers.In(c)})
	}
	votes := r.Votes // once access is granted, its approvals are no longer recounted
	if r.Given.IsZero() {
		votes = nil
		for _, a := range approvers {
			votes = append(votes, a.Party)
		}
	}
	for _, vote := range votes {
		voted, err := v.is(&vote)
		if err != nil {
			return nil, err
		}
		out.Authorizations, judges = append(out.Authorizations, voteOf(&vote)), judges && !voted
	}
	switch {
	case r.Refusal != nil:
		out.State, out.Refusal = Refused, new(voteOf(r.Refusal))
	case !r.Given.IsZero():
		out.State, out.Approved = Given, true
	case r.Policy == "" && approvers.MeetAll(r.Needs):
		out.State, out.Approved = Approved, true
	default:
		out.Yours = judges
	}
	if r.Policy != "" && (!own || out.State == Given) {
		out.Opens, err = rulesOf(v.c, r.Policy)
	}
	return out, err
}

func list(c *core.Call, _ *struct{}) (*Requests, error) {
	v, err := viewerOf(c)
	if err != nil {
		return nil, err
	}
	all, err := approvals.All(v.t.Tx)
	out := &Requests{All: []*Request{}}
	for _, r := range all {
		shown, err := v.show(r)
		if err != nil {
			return nil, err
		}
		if shown != nil {
			out.All = append(out.All, shown)
		}
	}
	return out, err
}

type named struct {
	Accessor string `json:"accessor" doc:"the id of the request; if it has a wrapping token, that token's accessor"`
}

type explained struct {
	Reason string `json:"reason" doc:"the reason, instead of the header X-Conclave-Reason"`
}

// take uses the field as the request's reason.
func (e explained) take(c *core.Call) error {
	caller := &c.Tokens.Caller
	caller.Reason = cmp.Or(e.Reason, caller.Reason)
	return caller.CheckReason()
}

// find returns a request that the caller may see, and its response form.
func (n named) find(c *core.Call) (*approvals.Request, *Request, error) {
	c.ShowInLog("accessor", "reason", "approved", "state", "who", "request_path", "request_operation", "policy", "until")
	r, err := approvals.Find(c.Tokens.Tx, n.Accessor)
	if err != nil {
		return nil, nil, err
	}
	if r == nil {
		return nil, nil, errUnknown()
	}
	shown, err := showOne(c, r)
	return r, shown, err
}

func showOne(c *core.Call, r *approvals.Request) (*Request, error) {
	v, err := viewerOf(c)
	if err != nil {
		return nil, err
	}
	shown, err := v.show(r)
	if err == nil && shown == nil {
		return nil, errUnknown()
	}
	return shown, err
}

func errUnknown() error {
	return fault.Refuse(conclavev1.Reason_REASON_NOT_FOUND, "no such approval request: it has expired or was completed, or you are not one of its approvers",
		"see those that concern you: conclave approval list")
}

func read(c *core.Call, q *named) (*Request, error) {
	_, shown, err := q.find(c)
	return shown, err
}

type voteRequest struct {
	named
	explained
}

func vote(cast func(*tokens.Tx, *approvals.Request) error) func(*core.Call, *voteRequest) (*Request, error) {
	return func(c *core.Call, q *voteRequest) (*Request, error) {
		r, _, err := q.find(c)
		if err != nil {
			return nil, err
		}
		if err := q.take(c); err != nil {
			return nil, err
		}
		if err := cast(&c.Tokens, r); err != nil {
			return nil, err
		}
		return showOne(c, r)
	}
}

// withdraw cancels a request. Approvers may use it too, once access is granted. Before that they reject the request instead, so
// that the requester is told.
func withdraw(c *core.Call, q *named) (*struct{}, error) {
	r, shown, err := q.find(c)
	switch {
	case err != nil:
		return nil, err
	case !shown.Own && shown.State != Given && !c.SudoAt(c.Path):
		return nil, &engine.DeniedError{Why: "permission denied: only the requester can withdraw a request; you can reject it"}
	}
	return nil, approvals.End(c.Tokens.Tx, r)
}
