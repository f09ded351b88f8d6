package sys

import (
	"github.com/conclave-secrets/conclave/core/internal/secretsync"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/connection"
)

// Wake implements engine.Waker: a sync has work to do.
func (Backend) Wake(c *engine.Call, reason string) error { return secretsync.Wake(c, reason) }

// WakeFailed implements engine.Waker.
func (Backend) WakeFailed(c *engine.Call, reason, why string) error {
	return secretsync.WakeFailed(c, reason, why)
}

// Outward implements engine.Outward. A restore rolls back neither other services' credentials nor what syncs have delivered.
func (Backend) Outward() []engine.Staying {
	return []engine.Staying{{Dir: engine.Path{connection.Records.Dir}, Deleted: true}, {Dir: engine.Path{secretsync.Dir}, Wake: true}}
}

// EachIssued implements issued.Lister.
func (Backend) EachIssued(c *engine.Call, visit func(issued.Credential) error) error {
	return secretsync.EachIssued(c, visit)
}
