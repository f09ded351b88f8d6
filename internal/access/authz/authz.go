// Package authz lets an engine apply the caller's policies for other paths than that of the request. A route needs this to omit parts
// of a response, or if any of several permissions will do. For all else it declares a manifest.Shortcut. Package core implements Checker.
package authz

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// A Checker is a transaction that knows the caller's policies. Its paths include the mount.
type Checker interface {
	// Denied reports whether a rule with deny decides a request. A missing rule or capability is no deny.
	Denied(path string, v engine.Verb) bool
	// HidesSecret reports whether a deny hides a secret, such as secret/app/db.
	HidesSecret(path string) (bool, error)
	// MayWrite reports whether the policies would allow a write to another path, with this request's parameters modified by changes.
	// A nil value removes a parameter.
	MayWrite(path string, creates bool, changes map[string]any) bool
	// CheckWrite returns the error that the policies would give an update of another path with exactly these parameters, followed by
	// why. The update has this request's reason, MFA and approvals. matched is false if no rule matches the path.
	CheckWrite(path string, parameters map[string]any, why string) (matched bool, err error)
	// CheckConditions is CheckWrite for a caller who needs no permission at the path: it fails only for a condition that is not met.
	CheckConditions(path string, parameters map[string]any, why string) error
	// Rule returns the pattern of the rule that has allowed the request. It is empty for root.
	Rule() string
}

// A Caller is a transaction that knows who sent the request.
type Caller interface {
	// IsOwnLogin reports whether the caller's token comes from this name at the auth method with this accessor.
	IsOwnLogin(accessor, name string) bool
	// Holds reports whether the caller has a policy, through the token or its identity.
	Holds(policy string) bool
}

// Denied is Checker.Denied for a path in the mount of a call.
func Denied(c *engine.Call, path string, v engine.Verb) bool {
	k, ok := services.Of[Checker](c)
	return ok && k.Denied(c.Mount.Path+path, v)
}

// Named is implemented by transactions that know the name of their caller.
type Named interface {
	CallerName() (string, error)
}
