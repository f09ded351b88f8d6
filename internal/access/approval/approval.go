// Package approval has the responses of sys/control-group, for the server, the CLI and the UI.
package approval

import (
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/policy"
)

// The states of a request.
const (
	Waiting  = "waiting"
	Approved = "approved" // it can be executed
	Refused  = "refused"
	Given    = "given" // the temporary access is active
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
func (r Request) What() string { return Describe(r.Policy, r.Operation, r.Path) }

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

// A Factor is a control group factor with its approvals so far.
type Factor struct {
	policy.Control
	Has int `json:"has"`
}

// Requests is the response that lists approval requests.
type Requests struct {
	All []*Request `json:"requests"`
}

// A Rule is one path of a requested policy.
type Rule struct {
	Path         string   `json:"path"`
	Capabilities []string `json:"capabilities"`
}

// An Offer is an approval policy: a policy that users may request temporarily.
type Offer struct {
	Policy string `json:"policy"`
	OfferTerms
	Open bool `json:"open_to_caller"`
}

// OfferTerms are the settings of an Offer.
type OfferTerms struct {
	Askers    engine.Strings  `json:"askers" doc:"groups whose members may request it; empty: every logged-in user"`
	Approvers engine.Strings  `json:"approvers" doc:"groups whose members approve"`
	Approvals *engine.Int     `json:"approvals" doc:"number of approvals required; default 2"`
	Longest   engine.Duration `json:"longest" doc:"maximum duration of the access; default 7 days"`
}

// Offers is the response that lists the offers.
type Offers struct {
	All  []Offer `json:"offers"`
	Path string  `json:"path,omitempty" doc:"the filter that was applied"`
}

// Describe says in words what a request is for. It is temporary access if there is a policy.
func Describe(policy, operation, path string) string {
	switch {
	case policy == "":
		return operation + " " + path
	case path == "":
		return "policy " + policy
	}
	return "policy " + policy + ", to read " + path
}
