package ssh

import (
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/unstored"
	"github.com/conclave-secrets/conclave/internal/access/issued"
)

const kindUnstored issued.Kind = "unstored SSH certificate"

// unstoredRoles has reports name the roles with no_store, because nothing connects their certificates to a requester.
var unstoredRoles = unstored.Roles[role]{Records: roles, Kind: kindUnstored, Until: func(c *engine.Call, r *role) time.Time {
	if !r.NoStore {
		return time.Time{}
	}
	return c.Wall(c.Now).Add(r.longestTTL(c))
}}
