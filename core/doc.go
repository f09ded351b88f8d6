// Package core is the request path. It authenticates the caller and runs the engine's handler in a transaction on a consistent view.
// Then it encrypts what the handler wrote, turns what it read into guards (preconditions), and commits the batch.
//
// Every unsealed node does this itself; Raft only orders the resulting batches. Core reaches the cluster through the Ledger interface,
// and knows nothing of transports. Start at pipeline.go. Gate holds the keys, approval.go checks the approvals that a request needs,
// and rules.go applies compliance rules. DESIGN.md follows one read and one write from end to end.
package core

import (
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
)

// Aliases for the types of core's subpackages that its users need.
type (
	Caller  = txn.Caller
	Catalog = mounts.Catalog
	Error   = fault.Error
	Ledger  = txn.Ledger
	Clock   = txn.Clock
)
