package client

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// TokenOptions describe a new token. The zero value gives a renewable child with all of the caller's policies.
type TokenOptions struct {
	// Policies are the token's policies, apart from the one named default. Without them it gets the role's, or else the caller's.
	Policies []string
	// Role is a token role, which may allow policies that the caller does not have.
	Role string
	// InheritIdentityPolicies also gives a child with Policies or a Role the policies of the caller's entity and groups, including
	// built-in roles such as admin. That is what Vault does. Without it, those policies can only restrict the token.
	InheritIdentityPolicies bool
	// NoDefaultPolicy leaves out the policy named default.
	NoDefaultPolicy bool

	// Orphan creates a token that has no identity, and that neither expires nor is revoked with the caller's.
	Orphan bool
	// TTL is the lifetime until the first renewal; zero: the default of the token store.
	TTL time.Duration
	// ExplicitMaxTTL is a lifetime that no renewal can exceed; zero: none.
	ExplicitMaxTTL time.Duration
	// Period is the TTL that each renewal sets, without a maximum; zero: the token is not periodic.
	Period       time.Duration
	NotRenewable bool
	// NumUses is the number of requests that the token may make; zero: unlimited.
	NumUses uint64
	// Type is service or batch; empty: that of the role, or else service.
	Type string

	// DisplayName and Metadata are shown with the token and in the audit log.
	DisplayName string
	Metadata    map[string]string
}

// Create creates a token. It is in the Answer's Auth, or behind its Wrap if the response is wrapped.
//
// Nodes before release 0.7.0 give every child the policies of the caller's entity and groups. While the cluster has such a node,
// Create fails with ErrInvalid rather than create a token that has more policies than were requested.
func (t Tokens) Create(ctx context.Context, token TokenOptions, o PathOptions) (*Answer, error) {
	path, body := token.request()
	var warnings []string
	if token.scoped() {
		status, err := t.c.Status(ctx)
		if err != nil {
			return nil, err
		}
		if status.FeatureLevel >= levels.ScopedTokens {
			body["no_identity_policies"] = true
		} else if warnings, err = t.checkInheritance(ctx, token); err != nil {
			return nil, err
		}
	}
	answer, err := t.c.Paths.Write(ctx, path, body, o)
	if err != nil {
		return nil, err
	}
	answer.Warnings = append(answer.Warnings, warnings...)
	return answer, nil
}

// scoped reports whether the token must not get the policies of the caller's identity. With a role, the role decides whether the
// token is an orphan.
func (o TokenOptions) scoped() bool {
	return !o.InheritIdentityPolicies && (o.Role != "" || len(o.Policies) > 0 && !o.Orphan)
}

// checkInheritance returns an error if a child of the client's token would get policies that were not requested.
func (t Tokens) checkInheritance(ctx context.Context, token TokenOptions) (warnings []string, _ error) {
	answer, err := t.c.Paths.Read(ctx, "auth/token/lookup-self", PathOptions{})
	if err != nil {
		return nil, err
	}
	var own struct {
		Entity   string   `json:"entity_id"`
		Policies []string `json:"identity_policies"`
	}
	if err := answer.Decode(&own); err != nil {
		return nil, err
	}
	gained := slices.DeleteFunc(own.Policies, func(name string) bool { return slices.Contains(token.Policies, name) })
	if len(gained) > 0 {
		return nil, &Error{
			Activity: "creating a token",
			Reason:   ReasonInvalid,
			Outcome:  OutcomeNotDone,
			Message:  "a node of an earlier release would also give it the policies of your entity and groups: " + strings.Join(gained, ", "),
			Hint:     "Upgrade all nodes first, or create an orphan. To accept these policies, use --inherit-identity-policies.",
		}
	}
	if own.Entity != "" {
		warnings = append(warnings, "not all nodes are upgraded, so this token will also get any policy that its entity or groups get later")
	}
	return warnings, nil
}

// request returns the path and the fields that every release understands.
func (o TokenOptions) request() (path string, body map[string]any) {
	body = map[string]any{"no_default_policy": o.NoDefaultPolicy, "renewable": !o.NotRenewable}
	for name, d := range map[string]time.Duration{"ttl": o.TTL, "period": o.Period, "explicit_max_ttl": o.ExplicitMaxTTL} {
		if d != 0 {
			body[name] = d.String()
		}
	}
	for name, text := range map[string]string{"display_name": o.DisplayName, "type": o.Type} {
		if text != "" {
			body[name] = text
		}
	}
	if len(o.Policies) > 0 {
		body["policies"] = o.Policies
	}
	if o.NumUses > 0 {
		body["num_uses"] = o.NumUses
	}
	if len(o.Metadata) > 0 {
		body["meta"] = o.Metadata
	}
	switch {
	case o.Role != "":
		body["no_parent"] = o.Orphan
		return "auth/token/create/" + o.Role, body
	case o.Orphan:
		return "auth/token/create-orphan", body
	}
	return "auth/token/create", body
}
