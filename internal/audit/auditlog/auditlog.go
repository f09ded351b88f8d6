// Package auditlog presents the audit logs of all nodes as one. It has the responses of the routes below sys/audit that cover the
// cluster, the queries that a node sends to the others for them, and the export formats.
//
// Invariant: a response's coverage names each node's log, and passes only if each node has said that it lacks no record of the period.
//
// Start at Records.
package auditlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conclave-secrets/conclave/audit"
)

// The API paths.
const (
	RecordsPath  = "sys/audit/records"
	SearchPath   = "sys/audit/search"
	ActivityPath = "sys/audit/activity"
	StatusPath   = "sys/audit/status"
)

// A Node is a member of the cluster.
type Node struct {
	ID    string `json:"id"`
	Name  string `json:"name" doc:"its id, if the name is unknown"`
	Error string `json:"error,omitempty" doc:"why its log is missing"`
}

// Nodes are all members.
type Nodes []Node

// Missing returns those whose logs are missing.
func (all Nodes) Missing() (missing Nodes) {
	for _, n := range all {
		if n.Error != "" {
			missing = append(missing, n)
		}
	}
	return missing
}

// NameOf returns the name of the node with an id.
func (all Nodes) NameOf(id string) string {
	for _, n := range all {
		if n.ID == id {
			return n.Name
		}
	}
	return id
}

// Warnings describes what is missing.
func (all Nodes) Warnings() (lines []string) {
	for _, n := range all.Missing() {
		lines = append(lines, fmt.Sprintf("the audit log of %s is missing: %s", n.Name, n.Error))
	}
	return lines
}

// A Reply is one node's answer to a query. Answer is not valid if the node has an Error.
type Reply[A any] struct {
	Node
	Answer A
}

// A Topic is a query that each node answers from its own log.
type Topic[Q, A any] struct {
	Name string
	// Wait is how long a node works on a query before it returns what it has.
	Wait   time.Duration
	answer func(context.Context, *audit.Log, Q) (A, error)
}

// At returns the handler of a node. log returns nil if it has no audit log.
func (t Topic[Q, A]) At(log func() *audit.Log) func(context.Context, Q) (A, error) {
	return func(ctx context.Context, q Q) (none A, _ error) {
		l := log()
		if l == nil {
			return none, errors.New("it has no audit log")
		}
		ctx, cancel := context.WithTimeout(ctx, t.Wait)
		defer cancel()
		return t.answer(ctx, l, q)
	}
}
