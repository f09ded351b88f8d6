package check

import (
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/jepsen/history"
)

// Witness orders the ops by the log indexes in their responses, and checks that every response fits that order and the clients'
// clocks. It is a second oracle, independent of Linearizable. It costs only a sort, so it handles millions of ops and many
// unknown outcomes. ops are in order of return. at returns the cluster time at an index, and may be nil.
func Witness(ops []*history.Op, at func(index uint64) (time.Time, bool)) []string {
	found := slices.Concat(RealTime(ops), Levels(ops), Prefix(ops), Numbers(ops), Once(ops), Flags(ops), Generations(ops))
	if at != nil {
		found = append(found, LeaseTimes(ops, at)...)
	}
	return found
}

// Run runs every check on each epoch of a run. It returns porcupine's result apart from the other violations.
func Run(run *history.Run) (found []string, search Verdict) {
	at := run.TimeAt
	if len(run.Times) == 0 {
		at = nil
	}
	found = Promotions(run.Ops, run.Promotions)
	for _, ops := range Epochs(run.Ops, run.Promotions) {
		found = append(found, Witness(ops, at)...)
		v := Search(ops)
		search = Verdict{search.Keys + v.Keys, search.Ops + v.Ops, search.Undecided + v.Undecided,
			append(search.Bad, v.Bad...), append(search.Found, v.Found...)}
	}
	return found, search
}
