package workload

import (
	"fmt"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/jepsen/history"
)

// Bounds returns the range of cluster time in which an op's entry was applied. applied is false if no node applied it.
type Bounds func(o *history.Op) (least, most time.Time, applied bool)

// Judge runs the checks that depend on these workloads, and so are not in package check.
func Judge(ops []*history.Op, at Bounds) []string {
	return slices.Concat(judgeLists(ops), judgeGates(ops), judgeBanks(ops), judgeTerms(ops, at), judgeNames(ops), judgePasswords(ops))
}

// WithoutCrossedLists omits the lists that were in use during a promotion. A client may have read one in one epoch and replaced
// it in the other, where the same version number has other elements. Package check still checks them as secrets.
func WithoutCrossedLists(ops []*history.Op, promotions []history.Promotion) []*history.Op {
	crossed := map[string]bool{}
	for _, p := range promotions {
		for _, o := range ops {
			if isList(o) && o.Returned >= p.Cut && o.Called <= p.Fenced {
				crossed[o.Key] = true
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(ops), func(o *history.Op) bool { return crossed[o.Key] })
}

// judgeTerms checks that each lease expires its requested TTL after the cluster time of its entry.
func judgeTerms(ops []*history.Op, at Bounds) (found []string) {
	for _, o := range ops {
		if o.Kind != history.Grant || o.Outcome != history.Done {
			continue
		}
		least, most, applied := at(o)
		if at := grantTime(o); !applied || at.Before(least) || at.After(most) {
			found = append(found,
				fmt.Sprintf("not for the time that was asked for: %v: granted between log time %d and %d", o, least.UnixNano(), most.UnixNano()))
		}
	}
	return found
}
