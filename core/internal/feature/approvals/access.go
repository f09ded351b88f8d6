package approvals

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/timed"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/approval"
	"github.com/conclave-secrets/conclave/policy"
)

// temporaryAccessRoutes are the routes for temporary access. An offer makes a policy available on request, so creating one requires
// sudo.
func temporaryAccessRoutes() []engine.Route {
	const offers = core.ApprovalsPath + "offers"
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: core.ApprovalsPath + "access", Writes: true, Filtered: true, Parallel: true,
			Summary: "Request temporary (just-in-time) access to a policy."}, requestAccess),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: offers, Filtered: true, Summary: "List the policies that the caller may request."}, listOffers),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: offers + "/{policy...}", Writes: true, Sudo: true, AnyCase: true,
			Summary: "Allow users to request a policy temporarily."}, putOffer),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: offers + "/{policy...}", Writes: true, Sudo: true, AnyCase: true,
			Summary: "Stop accepting requests for a policy. Existing grants last until they expire."}, deleteOffer),
	}
}

type temporaryAccessRequest struct {
	Policy string      `json:"policy" doc:"name of the policy"`
	Until  engine.Text `json:"until" doc:"when the access expires: an RFC 3339 time, or a duration from now"`
	Path   string      `json:"path" doc:"optional: the API path that the caller wants to read, which the policy must allow; approvers see it"`
	reasonField
}

func requestAccess(c *core.Call, q *temporaryAccessRequest) (*approval.Request, error) {
	c.ShowInLog("accessor", "reason", "policy", "until", "path")
	name, err := auth.FoldPolicy(q.Policy)
	if err != nil {
		return nil, err
	}
	if err := q.setCallerReason(c); err != nil {
		return nil, err
	}
	until, err := timed.ParseEnd("until", string(q.Until), c.Now())
	if err != nil {
		return nil, err
	}
	if q.Path != "" {
		covering, err := offersThatAllowReading(c, q.Path)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(covering, func(o *approvals.Offer) bool { return o.Policy == name }) {
			return nil, engine.Invalid("you cannot request this policy for this path: list those that you can with conclave approval policy list")
		}
	}
	r, err := approvals.AskToRead(&c.Tokens, name, q.Path, until)
	if err != nil {
		return nil, err
	}
	return describeForCaller(c, r)
}

type listOffersRequest struct {
	Path string `json:"path" doc:"only the policies that the caller may request and that allow reading this API path, the least privileged first"`
}

func listOffers(c *core.Call, q *listOffersRequest) (_ *approval.Offers, err error) {
	var all []*approvals.Offer
	if q.Path != "" {
		all, err = offersThatAllowReading(c, q.Path)
	} else {
		all, err = approvals.Offers.All(c.Tokens.Tx)
		slices.SortFunc(all, func(a, b *approvals.Offer) int { return strings.Compare(a.Policy, b.Policy) })
	}
	out, oversees := &approval.Offers{All: []approval.Offer{}, Path: q.Path}, c.SudoAt(c.Path)
	for _, o := range all {
		if open := o.OpenTo(c.Tokens.Who.Token.ActsAs()); open || oversees {
			terms := approval.OfferTerms{
				Askers:    o.Askers,
				Approvers: o.Approvers,
				Approvals: new(engine.Int(o.Approvals)),
				Longest:   engine.Duration(o.Longest),
			}
			out.All = append(out.All, approval.Offer{Policy: o.Policy, OfferTerms: terms, Open: open})
		}
	}
	return out, err
}

type offerNameRequest struct {
	Policy string `path:"policy" doc:"the policy"`
}

type putOfferRequest struct {
	offerNameRequest
	approval.OfferTerms
}

func putOffer(c *core.Call, q *putOfferRequest) (_ *struct{}, err error) {
	c.ShowInLog("askers", "approvers", "approvals", "longest")
	needed := *cmp.Or(q.Approvals, new(engine.Int(2)))
	o := &approvals.Offer{Askers: q.Askers, Approvers: q.Approvers, Approvals: int(needed), Longest: cmp.Or(time.Duration(q.Longest), 7*24*time.Hour)}
	if o.Policy, err = auth.FoldPolicy(q.Policy); err != nil {
		return nil, err
	}
	_, exists, err := c.Rights.PolicyText(o.Policy)
	switch {
	case err != nil:
		return nil, err
	case !exists: // root is not stored
		return nil, engine.Invalid("no policy with this name can be offered: write it first")
	case needed < 1 || needed > policy.MaxApprovals:
		return nil, engine.Invalid("approvals must be a number from 1 to %d", policy.MaxApprovals)
	case len(o.Approvers) == 0 || len(o.Approvers) > policy.MaxGroups || len(o.Askers) > policy.MaxGroups:
		return nil, engine.Invalid("approvers must name 1 to %d groups, and askers at most that many", policy.MaxGroups)
	}
	groups, err := c.People.Groups()
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Concat(o.Askers, o.Approvers) {
		if groups.ByName(name) == nil {
			return nil, engine.Invalid("there is no group %.80q: create it with conclave group write", name)
		}
	}
	return nil, approvals.Offers.Put(c.Tokens.Tx, o.Policy, o)
}

func deleteOffer(c *core.Call, q *offerNameRequest) (*struct{}, error) {
	name, err := auth.FoldPolicy(q.Policy)
	if err != nil {
		return nil, err
	}
	return nil, approvals.Offers.Delete(c.Tokens.Tx, name)
}
