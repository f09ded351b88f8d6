// Package peers has unsealed members unseal one that was restarted, where custodians have allowed it. DESIGN.md has the protocol.
// Start at Opener.Run for the sealed member, and at Grant for the unsealed one.
package peers

import (
	"context"
	"io"
	"log/slog"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/seal/auto"
)

// A Node is what this package needs of the node that it runs on.
type Node struct {
	ID       string
	Gate     *core.Gate
	Pipeline *core.Pipeline
	View     func() (*fsm.View, error) // of what the node has applied
	Cluster  Cluster
	Disk     Disk
	Keeper   auto.Keeper // guards the ticket on the disk; nil: nobody does
	Rand     io.Reader
	Logger   *slog.Logger
}

// A Cluster is the other members. cluster.Node is one.
type Cluster interface {
	// ReadIndex returns when this node has applied all that was committed before the call.
	ReadIndex(ctx context.Context) (uint64, error)
	// Now is the cluster's time. That of a view stands still while nobody writes.
	Now() fsm.LogTime
	// UnsealedMembers are those that could answer RequestKeys.
	UnsealedMembers(ctx context.Context) []string
	// RequestKeys has Grant answer a request on another member. Both have proved who they are.
	RequestKeys(ctx context.Context, to string, request []byte) ([]byte, error)
	// Belongs tells whether a node is a member. It knows of all removals before the last entry that this node has applied.
	Belongs(id string) bool
	// SealedAtHome returns nil if a member answers at its address, and is sealed.
	SealedAtHome(ctx context.Context, id string) error
}

// A Disk keeps one private file. What Write and Remove have done survives a power cut.
type Disk interface {
	// Read returns nil if there is no file.
	Read() ([]byte, error)
	// Write replaces the file at once.
	Write([]byte) error
	// Remove succeeds if there is no file.
	Remove() error
}

// Paths in the audit log. The id of the node follows.
const (
	grantPath    = "sys/peer-unseal/grant/"
	ticketPath   = "sys/peer-unseal/ticket/"
	withdrawPath = "sys/peer-unseal/withdraw/"
)
