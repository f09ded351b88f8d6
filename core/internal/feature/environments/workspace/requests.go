package workspace

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/parts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A change request is an approval request whose lease also owns a plan.

// A pending change is stored under the id of its approval request.
type pending struct {
	plan
	Notes []string `json:"notes,omitempty"` // without the effects, which depend on the time and on who asks
}

var pendings = txn.Table[pending]{Space: txn.SpaceApproval, Kind: 5}

// maxPendingBytes limits a change request as it is stored.
const maxPendingBytes = 1 << 20

// request stages a change request. If the caller has made the same one before, that is reported instead, or applied if it is approved.
func (c *change) request(needs []policy.Control) error {
	t := c.c.Tokens.Tx
	requester, err := approvals.Caller(&c.c.Tokens)
	if err != nil {
		return err
	}
	record, err := t.Encode(pending{*c.plan, c.out.Notes[:c.ownNotes]})
	if err != nil {
		return err
	} else if len(record) > maxPendingBytes {
		return engine.Invalid("a change request can have %d KiB at most: split it", maxPendingBytes>>10)
	}
	old, err := approvals.Same(t, requester, record)
	if err != nil {
		return err
	}
	if old != nil && old.Refusal == nil && old.Asker.Entity == requester.Entity && slices.EqualFunc(old.Needs, needs, policy.Control.Same) {
		approvers, err := approvals.Count(&c.c.Tokens, old)
		c.out.Request = old.ID
		if err != nil || !approvers.MeetAll(needs) {
			return err
		}
		return c.applyWith(old, approvers)
	} else if old != nil {
		if old.Refusal != nil && cmp.Or(t.Caller.Reason, old.Reason) == old.Reason {
			return rejected(old)
		} else if err := approvals.End(t, old); err != nil {
			return err
		}
	}
	if err := c.checkApprovers(needs); err != nil {
		return err
	}
	wait, err := approvals.Wait(t, needs)
	if err != nil {
		return err
	}
	r := &approvals.Request{Asker: *requester, Reason: t.Caller.Reason, Expires: requester.At.Add(wait), Needs: needs, Operation: environments.ChangeOperation}
	if r.Path, r.Shown, err = c.summary(); err != nil {
		return err
	}
	if err := approvals.Open(t, r, record); err != nil {
		return err
	}
	for _, p := range c.plan.Patches {
		if err := c.discloseProposed(c.table.ByID[c.plan.Mount], p); err != nil {
			return err
		}
	}
	key, err := pendings.Key(t, r.ID)
	if err != nil {
		return err
	}
	c.out.Request = r.ID
	return t.Put(key, record, r.Lease)
}

// checkApprovers rejects a request that nobody could approve.
func (c *change) checkApprovers(needs []policy.Control) error {
	groups, err := c.c.People.Groups()
	if err != nil {
		return err
	}
	for _, need := range needs {
		if need.GroupIDs == nil && !slices.ContainsFunc(need.GroupNames, func(name string) bool { return groups.ByName(name) != nil }) {
			return engine.Invalid("this change needs the approval of %s, and there is no such group: an administrator must create it, or choose other approvers",
				strings.Join(need.GroupNames, " or "))
		}
	}
	return nil
}

// summary returns the environments of a change, and the names of its first variables, for lists and notifications.
func (c *change) summary() (path string, shown engine.Object, err error) {
	const most = 20
	var names, lines []string
	for i, d := range c.out.Differences {
		if name := c.plan.Project + "/" + d.Environment; !slices.Contains(names, name) {
			names = append(names, name)
		}
		if i < most {
			lines = append(lines, fmt.Sprintf("%s: %s %s", d.Environment, cmp.Or(d.Name, "the environment"), d.Action))
		} else if i == most {
			lines = append(lines, fmt.Sprintf("and %d more", len(c.out.Differences)-most))
		}
	}
	text, err := engine.MarshalJSON(strings.Join(lines, "; "))
	return strings.Join(names, ", "), engine.Object{"variables": text}, err
}

func rejected(r *approvals.Request) error {
	e := fault.Denied("permission denied: " + r.Refusal.Who + " has rejected this change")
	e.Hint = "to request it again, give a different reason"
	if r.Refusal.Comment != "" {
		e.Message += ": " + r.Refusal.Comment
	}
	return e
}

func (c *change) applyWith(r *approvals.Request, approvers approvals.Approvers) error {
	c.out.Request, c.out.Needs = "", ""
	c.c.Tokens.Caller.Reason = cmp.Or(c.c.Tokens.Caller.Reason, r.Reason)
	if err := c.commit(approvers); err != nil {
		return err
	}
	return c.parts.UseApprovals(r, approvers)
}

type requestID struct {
	parts.Composite
	ID string `path:"id" doc:"the id of the change request"`
}

// find returns a change request that the caller has made, may approve or oversees. own says that they have made it.
func (q requestID) find(r *reader) (request *approvals.Request, change *pending, own bool, err error) {
	t := &r.c.Tokens
	err = r.guarded(func() (err error) {
		if request, err = approvals.Find(t.Tx, q.ID); err == nil && request != nil {
			change, err = pendings.Get(t.Tx, q.ID)
		}
		if err != nil || change == nil || t.Who.Token.Person == nil {
			return err
		}
		caller, err := approvals.Caller(t)
		if err == nil {
			own, err = caller.Is(t, &request.Asker)
		}
		return err
	})
	if err == nil && (change == nil || !own && !request.Concerns(t.Who.Token.ActsAs()) && !r.c.SudoAt("sys/"+core.ApprovalsPath+"request")) {
		err = fault.Refuse(conclavev1.Reason_REASON_NOT_FOUND, "no such change request: it has expired or was applied, or you are not one of its approvers",
			"see those that concern you: conclave approval list")
	}
	return request, change, own, err
}

type showRequest struct {
	requestID
	Values engine.Bool `json:"values" doc:"also return the values of the secrets that the caller may read, which counts as reading them"`
}

func readRequest(r *reader, q *showRequest) (*environments.Request, error) {
	request, change, _, err := q.find(r)
	if err != nil {
		return nil, err
	}
	m := r.table.ByID[change.Mount]
	out := &environments.Request{ID: q.ID, Project: change.Project, Notes: change.Notes, Outdated: m == nil || m.Row.Ending}
	for i := 0; i < len(change.Patches) && !out.Outdated; i++ {
		s, err := r.unchecked(place{m, change.Patches[i].Secret})
		if err != nil {
			return nil, err
		}
		what, err := change.Patches[i].outdated(r, s)
		if err != nil {
			return nil, err
		}
		out.Outdated = what != ""
	}
	approvers, err := approvals.Count(&r.c.Tokens, request)
	if err != nil {
		return nil, err
	}
	if out.People, err = r.people(append(approvers.Names(), request.Asker.Who)...); err != nil {
		return nil, err
	}
	if out.Differences, err = r.differences(&change.plan, bool(q.Values)); err != nil {
		return nil, err
	}
	if !out.Outdated {
		if err := r.describeRequestedEffects(out, &change.plan); err != nil {
			return nil, err
		}
	}
	if !bool(q.Values) || m == nil {
		return out, nil
	}
	for _, p := range change.Patches {
		at := place{m, p.Secret}
		if r.secrets[at].denial != nil {
			out.Notes = append(out.Notes, "The values in "+at.String()+" are not shown, because you may not read it.")
			continue
		}
		if err := r.discloseProposed(m, p); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// describeRequestedEffects adds what applications would get if a plan were applied now.
func (r *reader) describeRequestedEffects(out *environments.Request, requested *plan) error {
	all := r.unrestricted()
	drafts := map[place]*secret{}
	for _, p := range requested.Patches {
		s, err := all.secret(place{r.table.ByID[requested.Mount], p.Secret})
		if err != nil {
			return err
		}
		if drafts[s.place], err = p.apply(all, s, stamp{}); err != nil {
			return err
		}
	}
	result, err := r.comparer(drafts).compare()
	if err != nil {
		return err
	}
	out.Effects = result.effects()
	out.Notes = append(out.Notes, without(result.notes(requested.Project, out.Differences), out.Notes)...)
	return nil
}

// applyRequest applies an approved change, with the permissions that its requester has now.
func applyRequest(r *reader, q *requestID) (*environments.Result, error) {
	request, stored, own, err := q.find(r)
	switch {
	case err != nil:
		return nil, err
	case !own:
		return nil, &engine.DeniedError{Why: "permission denied: only the requester, " + request.Asker.Who + ", can apply this change"}
	case request.Refusal != nil:
		return nil, rejected(request)
	}
	r.c.Tokens.Caller.Reason = cmp.Or(r.c.Tokens.Caller.Reason, request.Reason)
	c := &change{reader: r, plan: &stored.plan, out: &environments.Result{Revisions: map[string]string{}}}
	needs, err := c.prepare()
	if err != nil {
		return nil, err
	}
	return c.out, r.guarded(func() error {
		if still, err := tokens.Still(&r.c.Tokens, request.Asker.Alias, request.Asker.At); err != nil {
			return err
		} else if still == nil {
			return fault.Denied("permission denied: you were suspended after this request was made, so make the change again")
		}
		approvers, err := approvals.Count(&r.c.Tokens, request)
		switch {
		case err != nil:
			return err
		case !approvers.MeetAll(request.Needs):
			e := fault.Denied("this change waits for the approval of " + approvals.Demands(request.Needs))
			e.Hint = "ask them to run 'conclave approval approve " + request.ID + "', or to open Approvals in the web UI"
			return e
		case !approvers.MeetAll(needs):
			e := fault.Denied("permission denied: the required approvals have changed since the request was made")
			e.Hint = "make the change again"
			return e
		}
		return c.applyWith(request, approvers)
	})
}
