package manifest

import "github.com/conclave-secrets/conclave/engine"

// StoredLogins tells an incident about the passwords or secret IDs that an auth method stores.
type StoredLogins struct {
	// Revocations returns the requests that revoke what a login can still present. manual describes what no request can revoke, or is "".
	Revocations func(c *engine.Call, name string) (all []*Request, manual string, err error)
	// Owner, if set, returns the login for which a text is a valid credential, or "". It must be fast.
	Owner func(c *engine.Call, text string) (name string, err error)
}
