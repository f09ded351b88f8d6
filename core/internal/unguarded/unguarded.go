// Package unguarded is the one exception to the rule that a batch guards everything that its request has read. core/DESIGN.md
// lists the uses, and what covers a concurrent change in each.
package unguarded

import (
	"github.com/conclave-secrets/conclave/core/txn"
)

// A Reason says why reads get no guards.
type Reason uint8

const (
	// TooMany means that the guards might not fit into a batch.
	TooMany Reason = iota
	// Informational means that the result is only reported, and decides nothing that is committed.
	Informational
)

// Read stops guarding the reads of a transaction until end is called. Unless they are Informational, its request commits only
// from a view that a quorum has confirmed. So it misses no change that was acknowledged before the request began.
func Read(t *txn.Tx, why Reason) (end func()) {
	t.Bare = t.Bare || why != Informational
	return setGuards(t, false)
}

// Except guards reads again within a Read, until end is called.
func Except(t *txn.Tx) (end func()) { return setGuards(t, true) }

func setGuards(t *txn.Tx, on bool) (end func()) {
	before := t.Writes
	t.Writes = on
	return func() { t.Writes = before }
}
