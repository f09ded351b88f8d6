package check

import (
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/jepsen/history"
)

// All runs Witness and Linearizable on the ops of one epoch.
//
// Deprecated: use Run, which also checks forced promotions.
func All(ops []*history.Op, at func(index uint64) (time.Time, bool)) []string {
	return slices.Concat(Witness(ops, at), Linearizable(ops))
}
